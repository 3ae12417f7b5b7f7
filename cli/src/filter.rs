//! The option `--filter`. The Engine API evaluates it for the objects of a machine, and [`Conditions`] for those of the
//! swarm.
//!
//! An object must match one value of each key, and all labels. A second `=`, as in `name==web`, asks for the whole name.

use std::collections::BTreeMap;
use std::time::SystemTime;

use anyhow::{Result, anyhow, bail};
use clap::Args;
use serde_json::json;

use crate::input::time;

#[derive(Debug, Args)]
pub struct Filters {
    /// Only show what meets a condition, such as label=stage=test, name=web, or name==web for exactly this name
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = condition)]
    filter: Vec<(String, String)>,
}

impl Filters {
    pub fn parameter(&self) -> Option<String> {
        parameter(&self.filter)
    }

    pub fn has(&self, key: &str) -> bool {
        self.filter.iter().any(|(given, _)| given == key)
    }

    /// Refuses keys other than `known`.
    pub fn conditions(&self, known: &[&str]) -> Result<Conditions<'_>> {
        Conditions::new(&self.filter, known)
    }
}

pub fn condition(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("{text:?}: expected <name>=<value>"))?;
    Ok((name.trim().to_ascii_lowercase(), value.trim().to_owned()))
}

/// The value of the parameter `filters`, if there are conditions.
pub fn parameter(conditions: &[(String, String)]) -> Option<String> {
    let mut filters: BTreeMap<&str, BTreeMap<&str, bool>> = BTreeMap::new();
    for (name, value) in conditions {
        filters.entry(name).or_default().insert(value, true);
    }
    (!filters.is_empty()).then(|| json!(filters).to_string())
}

/// Conditions whose keys are known. Each test passes if its key is not given.
#[derive(Clone, Copy, Debug)]
pub struct Conditions<'a>(&'a [(String, String)]);

impl<'a> Conditions<'a> {
    pub fn new(given: &'a [(String, String)], known: &[&str]) -> Result<Self> {
        match given.iter().find(|(key, _)| !known.contains(&key.as_str())) {
            Some((key, value)) => bail!("--filter {key}={value}: the known keys are {}", known.join(", ")),
            None => Ok(Self(given)),
        }
    }

    pub fn values(self, key: &str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(given, _)| given == key).map(|(_, value)| value.as_str())
    }

    pub fn any(self, key: &str, fits: impl FnMut(&str) -> bool) -> bool {
        let mut values = self.values(key).peekable();
        values.peek().is_none() || values.any(fits)
    }

    /// Tests a name or an id: it begins with a value, or is all that follows `==`.
    pub fn has_text(self, key: &str, text: &str) -> bool {
        self.any(key, |value| {
            value.strip_prefix('=').map_or_else(|| text.starts_with(value), |whole| text == whole)
        })
    }

    pub fn has_word(self, key: &str, word: &str) -> bool {
        self.any(key, |value| without_second_sign(value).eq_ignore_ascii_case(word))
    }

    /// Refuses values of `key` other than `words`.
    pub fn check_words(self, key: &str, words: &[&str]) -> Result<()> {
        let is_known =
            |value: &str| words.iter().any(|word| without_second_sign(value).eq_ignore_ascii_case(word));
        match self.values(key).find(|value| !is_known(value)) {
            Some(value) => bail!("--filter {key}={value}: expected one of {}", words.join(", ")),
            None => Ok(()),
        }
    }

    /// Tests for all values, which are `<label>` or `<label>=<value>`.
    pub fn has_labels(self, key: &str, labels: &BTreeMap<String, String>) -> bool {
        self.values(key).all(|wanted| match wanted.split_once('=') {
            Some((label, value)) => labels.get(label).is_some_and(|found| found == value),
            None => labels.contains_key(wanted),
        })
    }

    /// Tests `label` and `label!` for a prune. As in Docker, an object stays only if it has all of `label!`.
    pub fn has_prune_labels(self, labels: &BTreeMap<String, String>) -> bool {
        let is_kept = self.values("label!").next().is_some() && self.has_labels("label!", labels);
        self.has_labels("label", labels) && !is_kept
    }

    pub fn until(self) -> Result<Option<SystemTime>> {
        match Vec::from_iter(self.values("until"))[..] {
            [] => Ok(None),
            [text] => time::parse(text).map(Some).map_err(|reason| anyhow!("--filter until={reason}")),
            _ => bail!("--filter until is given more than once: give one time"),
        }
    }
}

/// For keys whose values always count as a whole, `==` is the same as `=`.
pub fn without_second_sign(value: &str) -> &str {
    value.strip_prefix('=').unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(line: &str) -> Vec<(String, String)> {
        line.split_whitespace().map(|text| condition(text).unwrap()).collect()
    }

    #[test]
    fn a_name_is_a_prefix_unless_it_follows_two_signs() {
        for (line, expected) in [
            ("", "db web web2"),
            ("name=web", "web web2"),
            ("name==web", "web"),
            ("NAME==web name=d", "db web"),
            ("name=eb", ""),
            ("name==", ""),
        ] {
            let given = given(line);
            let found =
                ["db", "web", "web2"].into_iter().filter(|name| Conditions(&given).has_text("name", name));
            assert_eq!(Vec::from_iter(found).join(" "), expected, "{line}");
        }
        assert_eq!(parameter(&given("name==web")).unwrap(), r#"{"name":{"=web":true}}"#);
    }

    #[test]
    fn all_labels_must_match() {
        let labels = BTreeMap::from([("a".to_owned(), "1".to_owned()), ("b".to_owned(), String::new())]);
        for (line, expected) in [
            ("label=a label=b=", true),
            ("label=a=1 label=c", false),
            ("label=a=2", false),
            ("label!=a", false),
            ("label!=a label!=c", true),
        ] {
            assert_eq!(Conditions(&given(line)).has_prune_labels(&labels), expected, "{line}");
        }
    }

    #[test]
    fn errors_name_what_is_allowed() {
        let (colour, role) = (given("colour=red"), given("role=boss"));
        let unknown = Conditions::new(&colour, &["id", "name"]).unwrap_err();
        assert_eq!(unknown.to_string(), "--filter colour=red: the known keys are id, name");
        let wrong = Conditions(&role).check_words("role", &["manager", "worker"]).unwrap_err();
        assert_eq!(wrong.to_string(), "--filter role=boss: expected one of manager, worker");
        assert!(Conditions(&given("until=soon")).until().is_err());
    }
}
