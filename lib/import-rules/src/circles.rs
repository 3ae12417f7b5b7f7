//! The rule that files do not import each other in a circle.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::modules::Import;
use crate::source::Segments;

/// The swarm's objects refer to each other, such as a task and the data that it keeps in volumes.
const EXEMPT_DIRECTORY: &str = "proto/src/model";

const REMEDY: &str = "Move what these files share into a file that imports none of them.";

type ImportsByModule<'a> = BTreeMap<&'a Segments, Vec<&'a Import<'a>>>;

pub fn check(imports: &[Import<'_>]) -> Vec<String> {
    let mut by_module = ImportsByModule::new();
    for import in imports.iter().filter(|import| !is_exempt(import)) {
        by_module.entry(&import.from.name).or_default().push(import);
    }

    let mut circles = Vec::from_iter(by_module.keys().filter_map(|start| shortest_circle(&by_module, start)));
    circles.sort_by_key(Vec::len);

    // One wrong import may close many circles, and the shortest one shows it best.
    let mut reported = BTreeSet::new();
    let mut messages = Vec::new();
    for circle in circles {
        let members = BTreeSet::from_iter(circle.iter().map(|import| &import.from.name));
        if reported.is_disjoint(&members) {
            reported.extend(members);
            let steps = Vec::from_iter(circle.iter().map(ToString::to_string)).join("\n  ");
            messages.push(format!("Files import each other in a circle:\n  {steps}\n{REMEDY}"));
        }
    }
    messages
}

fn is_exempt(import: &Import<'_>) -> bool {
    import.from.file.starts_with(EXEMPT_DIRECTORY) && import.to.file.starts_with(EXEMPT_DIRECTORY)
}

/// Searches breadth first for a chain of imports that leads back to `start`.
fn shortest_circle<'a>(by_module: &ImportsByModule<'a>, start: &'a Segments) -> Option<Vec<&'a Import<'a>>> {
    let mut reached = BTreeSet::new();
    let mut queue = VecDeque::from([(start, Vec::new())]);

    while let Some((module, chain)) = queue.pop_front() {
        for &import in by_module.get(module).into_iter().flatten() {
            let next = &import.to.name;
            if !reached.insert(next) {
                continue;
            }

            let chain = [chain.as_slice(), &[import]].concat();
            if next == start {
                return Some(chain);
            }
            queue.push_back((next, chain));
        }
    }
    None
}
