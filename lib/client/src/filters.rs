//! Evaluates the filters of lists and prunes.
//!
//! An object must match one value of each key, and all labels. A test passes if its key is not given. A second `=`, as in
//! `name==web`, asks for the whole name.

use std::collections::BTreeMap;
use std::time::SystemTime;

use regex::RegexSet;
use serde_json::Value;

use crate::time;

/// For these keys, a value that begins with `=` has a meaning. For all others, `==` is the same as `=`.
const TEXT_KEYS: [&str; 4] = ["id", "label", "label!", "name"];

/// The messages are those of Docker's API.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(r#"invalid filter: expected JSON such as {{"name":["web"]}}"#)]
    Malformed,
    #[error("invalid filter '{key}': there are {known}")]
    Key { key: String, value: String, known: String },
    #[error("invalid filter '{key}={value}': expected one of {words}")]
    Word { key: String, value: String, words: String },
    #[error("invalid filter until {0}")]
    Until(time::Error),
    #[error("invalid filter '{key}': {reason}")]
    Values { key: String, reason: &'static str },
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Filters(BTreeMap<String, Vec<String>>);

impl Filters {
    /// Takes keys with their values, and refuses keys other than `known`.
    pub fn new(given: impl IntoIterator<Item = (String, String)>, known: &[&str]) -> Result<Self, Error> {
        let mut filters = Self::default();
        for (key, value) in given {
            let key = known_key(&key, &value, known)?;
            let whole = exact(&value).filter(|_| !TEXT_KEYS.contains(&key.as_str()));
            filters.0.entry(key).or_default().push(whole.unwrap_or(&value).into());
        }
        Ok(filters)
    }

    /// Parses the parameter `filters`. Clients write `{"name":["web"]}` or `{"name":{"web":true}}`.
    pub fn parse(json: &str, known: &[&str]) -> Result<Self, Error> {
        let given: Option<BTreeMap<String, Value>> =
            if json.is_empty() { None } else { serde_json::from_str(json).map_err(|_| Error::Malformed)? };
        let mut pairs = Vec::new();
        for (key, values) in given.into_iter().flatten() {
            let key = known_key(&key, "", known)?;
            let values: Vec<String> = match values {
                Value::Object(values) => values.into_iter().map(|(value, _)| value).collect(),
                list => serde_json::from_value(list).map_err(|_| Error::Malformed)?,
            };
            pairs.extend(values.into_iter().map(|value| (key.clone(), value)));
        }
        Self::new(pairs, known)
    }

    pub fn values(&self, name: &str) -> &[String] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns whether the filter is not set, or has a value that `fits`.
    pub fn any(&self, name: &str, fits: impl Fn(&str) -> bool) -> bool {
        self.values(name).is_empty() || self.values(name).iter().any(|value| fits(value))
    }

    /// Returns whether the labels have all of `key` and `key=value` that the filter names.
    pub fn has_labels<'a>(
        &self,
        name: &str,
        labels: impl IntoIterator<Item = (&'a String, &'a String)> + Copy,
    ) -> bool {
        self.values(name).iter().all(|wanted| match wanted.split_once('=') {
            Some(pair) => labels.into_iter().any(|(key, value)| (key.as_str(), value.as_str()) == pair),
            None => labels.into_iter().any(|(key, _)| key == wanted),
        })
    }

    /// Returns whether the filters `label` and `label!` let a prune remove an object. As in Docker, it stays only if it has all of `label!`.
    pub fn has_prune_labels<'a>(
        &self,
        labels: impl IntoIterator<Item = (&'a String, &'a String)> + Copy,
    ) -> bool {
        self.has_labels("label", labels)
            && (self.values("label!").is_empty() || !self.has_labels("label!", labels))
    }

    /// The values of the filter `name` for the managers, who know only beginnings. `has_text` decides afterwards.
    pub fn name_prefixes(&self) -> Vec<String> {
        self.values("name").iter().map(|wanted| exact(wanted).unwrap_or(wanted).to_owned()).collect()
    }

    /// Returns whether `text`, such as a name or an id, begins with a value of the filter or equals one that follows `==`.
    pub fn has_text(&self, name: &str, text: &str) -> bool {
        self.any(name, |wanted| exact(wanted).map_or_else(|| text.starts_with(wanted), |whole| text == whole))
    }

    pub fn has_word(&self, name: &str, word: &str) -> bool {
        self.any(name, |wanted| wanted.eq_ignore_ascii_case(word))
    }

    /// The filter `name`, whose values are regular expressions or whole names. Without it, all names match.
    pub fn names(&self) -> Result<RegexSet, Error> {
        let patterns = if self.values("name").is_empty() { &[String::new()] } else { self.values("name") };
        // The name of a container begins with a slash.
        let pattern = |wanted: &String| {
            exact(wanted).map_or(wanted.clone(), |whole| format!("^/?{}$", regex::escape(whole)))
        };
        RegexSet::new(patterns.iter().map(pattern))
            .map_err(|_| Error::Values { key: "name".into(), reason: "expected a regular expression" })
    }

    pub fn until(&self) -> Result<Option<SystemTime>, Error> {
        match self.values("until") {
            [] => Ok(None),
            [text] => time::parse(text).map(Some).map_err(Error::Until),
            _ => Err(Error::Values { key: "until".into(), reason: "it is given more than once" }),
        }
    }

    /// For a list, which takes `until` any number of times.
    pub fn each_until(&self) -> Result<Vec<SystemTime>, Error> {
        self.values("until").iter().map(|text| time::parse(text).map_err(Error::Until)).collect()
    }

    /// A filter that is true or false.
    pub fn switch(&self, name: &str) -> Result<Option<bool>, Error> {
        let values = self.choices(name, &[("true", true), ("1", true), ("false", false), ("0", false)])?;
        match values.contains(&true) && values.contains(&false) {
            true => Err(Error::Values { key: name.into(), reason: "it is both true and false" }),
            false => Ok(values.first().copied()),
        }
    }

    /// Refuses values of the filter other than `words`.
    pub fn check_words(&self, name: &str, words: &[&str]) -> Result<(), Error> {
        self.choices(name, &Vec::from_iter(words.iter().map(|word| (*word, ())))).map(drop)
    }

    /// The values of a filter that takes only these words.
    pub fn choices<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<Vec<T>, Error> {
        let choose = |given: &String| {
            let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(given));
            found.map(|(_, value)| *value).ok_or_else(|| {
                let words = Vec::from_iter(choices.iter().map(|(word, _)| *word)).join(", ");
                Error::Word { key: name.into(), value: given.clone(), words }
            })
        };
        self.values(name).iter().map(choose).collect()
    }
}

fn known_key(key: &str, value: &str, known: &[&str]) -> Result<String, Error> {
    let key = key.to_ascii_lowercase();
    if !known.contains(&key.as_str()) {
        return Err(Error::Key { key, value: value.into(), known: known.join(", ") });
    }
    Ok(key)
}

/// Clients split `name==web` at the first sign.
fn exact(wanted: &str) -> Option<&str> {
    wanted.strip_prefix('=')
}

#[cfg(test)]
mod tests {
    use proto::model::Labels;

    use super::*;

    fn parse(text: &str) -> Result<Filters, String> {
        Filters::parse(text, &["label"]).map_err(|error| error.to_string())
    }

    #[test]
    fn both_notations_mean_the_same() {
        let filters = parse(r#"{"label":["a","b="]}"#).unwrap();
        assert_eq!(parse(r#"{"Label":{"a":true,"b=":true}}"#).unwrap(), filters);
        let labels =
            |b: &str| Labels::from([("a".to_owned(), "1".to_owned()), ("b".to_owned(), b.to_owned())]);
        assert!(filters.has_labels("label", &labels("")) && !filters.has_labels("label", &labels("2")));
        assert_eq!(parse(""), parse("null"));
    }

    #[test]
    fn a_second_sign_asks_for_the_whole_name() {
        let filters = Filters::parse(r#"{"name":["=web.1","db"]}"#, &["name"]).unwrap();
        let names = filters.names().unwrap();
        for (name, is_listed) in [("web.1", true), ("web.12", false), ("webs1", false), ("db2", true)] {
            assert_eq!(
                (filters.has_text("name", name), names.is_match(name)),
                (is_listed, is_listed),
                "{name}"
            );
        }
    }

    #[test]
    fn wrong_filters_are_named() {
        assert_eq!(parse(r#"{"colour":[]}"#).unwrap_err(), "invalid filter 'colour': there are label");
        assert!(
            [r#"{"label":1}"#, "[]", "{"]
                .iter()
                .all(|text| parse(text).unwrap_err().contains("expected JSON"))
        );
    }
}
