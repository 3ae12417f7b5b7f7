//! Selects the labels and variables that the options of a log driver attach to each line.

use std::collections::BTreeMap;

use proto::convert::Error;
use regex::{Regex, RegexBuilder};

/// The largest compiled expression.
const PATTERN_BYTES: usize = 1 << 20;

/// Applies the options `labels`, `labels-regex`, `env` and `env-regex`. A variable takes precedence over a label of the
/// same name, and an invalid expression selects nothing. `env` has entries of the form `NAME=value`.
pub fn attributes(
    options: &BTreeMap<String, String>,
    labels: &BTreeMap<String, String>,
    env: &[String],
) -> BTreeMap<String, String> {
    let (wants_label, wants_variable) = (selector(options, "labels"), selector(options, "env"));
    let labels = labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let variables = env.iter().filter_map(|entry| entry.split_once('='));
    let selected = labels
        .filter(|(name, _)| wants_label(name))
        .chain(variables.filter(|(name, _)| wants_variable(name)));
    selected.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

pub(super) fn check(options: &BTreeMap<String, String>) -> Result<(), Error> {
    ["labels", "env"].into_iter().try_for_each(|kind| pattern(options, kind).map(drop))
}

fn selector<'a>(options: &'a BTreeMap<String, String>, kind: &'static str) -> impl Fn(&str) -> bool + 'a {
    let (names, pattern) =
        (options.get(kind).map_or("", String::as_str), pattern(options, kind).ok().flatten());
    move |name| {
        let is_named = !name.is_empty() && names.split(',').any(|named| named.trim() == name);
        is_named || pattern.as_ref().is_some_and(|pattern| pattern.is_match(name))
    }
}

fn pattern(options: &BTreeMap<String, String>, kind: &str) -> Result<Option<Regex>, Error> {
    let name = format!("{kind}-regex");
    let Some(text) = options.get(&name).filter(|text| !text.is_empty()) else { return Ok(None) };
    let invalid = |_| Error::invalid(format!("options.{name}"), text, "a regular expression such as ^APP_");
    RegexBuilder::new(text).size_limit(PATTERN_BYTES).build().map(Some).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn names_and_patterns_select() {
        let labels = map(&[("tier", "front"), ("com.a", "1"), ("other", "2")]);
        let env = ["tier=env", "APP_A=b=c", "APP_UNSET", "PATH=/bin"].map(str::to_owned);
        let select = |options: &[(&str, &str)]| attributes(&map(options), &labels, &env);
        assert!(select(&[("env-regex", ""), ("labels", "")]).is_empty());
        assert_eq!(
            select(&[("labels", "no, tier"), ("labels-regex", r"^com\.")]),
            map(&[("tier", "front"), ("com.a", "1")])
        );
        assert_eq!(
            select(&[("labels", "tier"), ("env", "tier"), ("env-regex", "PP_")]),
            map(&[("tier", "env"), ("APP_A", "b=c")])
        );
        assert_eq!(check(&map(&[("env-regex", "(")])).unwrap_err().field(), "options.env-regex");
    }
}
