//! The option `--filter`. The Engine API evaluates it for the objects of a machine, and [`Conditions`] for the swarm's objects.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use serde_json::json;
pub use swarm_client::Filters as Conditions;
use swarm_client::filters::Error;

#[derive(Debug, Args)]
pub struct Filters {
    /// Filter the list by a condition, such as label=stage=test, name=web, or name==web for exactly this name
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
    pub fn conditions(&self, known: &[&str]) -> Result<Conditions> {
        Ok(Conditions::new(self.filter.clone(), known)?)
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

/// Words an error in terms of the flag.
pub fn describe(error: &Error) -> String {
    match error {
        Error::Key { key, value, known } => format!("--filter {key}={value}: the known keys are {known}"),
        Error::Word { key, value, words } => format!("--filter {key}={value}: expected one of {words}"),
        Error::Until(error) => format!("--filter until={error}"),
        Error::Values { key, reason } => format!("--filter {key}: {reason}"),
        Error::Malformed => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(line: &str) -> Vec<(String, String)> {
        line.split_whitespace().map(|text| condition(text).unwrap()).collect()
    }

    fn conditions(line: &str) -> Conditions {
        Conditions::new(given(line), &["label", "label!", "name", "role", "until"]).unwrap()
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
            let found =
                ["db", "web", "web2"].into_iter().filter(|name| conditions(line).has_text("name", name));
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
            assert_eq!(conditions(line).has_prune_labels(&labels), expected, "{line}");
        }
    }

    #[test]
    fn errors_name_what_is_allowed() {
        let unknown = Conditions::new(given("colour=red"), &["id", "name"]).unwrap_err();
        assert_eq!(describe(&unknown), "--filter colour=red: the known keys are id, name");
        let wrong = conditions("role=boss").check_words("role", &["manager", "worker"]).unwrap_err();
        assert_eq!(describe(&wrong), "--filter role=boss: expected one of manager, worker");
        assert!(conditions("until=soon").until().is_err());
        assert!(conditions("role==Worker").has_word("role", "worker"));
    }
}
