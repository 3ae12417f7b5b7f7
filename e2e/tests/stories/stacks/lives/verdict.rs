//! Decides which differences between the facts of the two sides are faults. Pure.

use std::collections::BTreeSet;
use std::fmt;

use super::life::Expected;
use super::view::{ABSENT, Facts};

/// A fact, with its value on each side.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mismatch {
    fact: String,
    compose: String,
    stack: String,
}

pub type Mismatches = BTreeSet<Mismatch>;

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?} under Compose, {:?} in the stack", self.fact, self.compose, self.stack)
    }
}

impl From<&Expected> for Mismatch {
    fn from(expected: &Expected) -> Self {
        Self {
            fact: expected.fact.to_owned(),
            compose: expected.compose.to_owned(),
            stack: expected.stack.to_owned(),
        }
    }
}

pub fn mismatches(compose: &Facts, stack: &Facts) -> Mismatches {
    let value = |facts: &Facts, fact: &str| facts.get(fact).map_or(ABSENT, String::as_str).to_owned();

    let facts = compose.keys().chain(stack.keys());
    facts
        .map(|fact| Mismatch { fact: fact.clone(), compose: value(compose, fact), stack: value(stack, fact) })
        .filter(|mismatch| mismatch.compose != mismatch.stack)
        .collect()
}

/// Returns a line for each mismatch that is not expected, and for each expected one that was not found.
///
/// A mismatch that is `inherited` from the step before has been judged there.
pub fn faults(found: &Mismatches, expected: &Mismatches, inherited: &Mismatches) -> Vec<String> {
    let unexpected = found.difference(expected).filter(|mismatch| !inherited.contains(mismatch));
    let missing = expected.difference(found);

    unexpected
        .map(Mismatch::to_string)
        .chain(missing.map(|mismatch| format!("expected {mismatch}")))
        .collect()
}
