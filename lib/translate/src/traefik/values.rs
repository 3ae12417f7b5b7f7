//! Traefik's settings, which have the same dotted keys in labels, arguments and files.

use std::collections::BTreeMap;

use compose::Node;

/// The keys are in lower case. The empty key has the value of the section itself, as in `tls=true`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Values(BTreeMap<String, String>);

impl Values {
    /// Reads the labels of the containers and of the service, without `traefik.`.
    pub fn of_service(service: &Node) -> Self {
        let mut labels = Self::default();
        for owner in std::iter::once(service).chain(service.get("deploy")) {
            labels.extend(owner.pairs_of("labels"));
        }
        labels.section("traefik")
    }

    pub fn extend(&mut self, pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) {
        for (key, value) in pairs {
            self.0.insert(key.as_ref().trim().to_lowercase(), value.as_ref().trim().into());
        }
    }

    pub fn set(&mut self, key: &str, value: &str) {
        self.extend([(key, value)]);
    }

    pub fn remove(&mut self, key: &str) -> Option<String> {
        self.0.remove(key)
    }

    /// Moves a whole section.
    pub fn rename(&mut self, old: &str, new: &str) {
        let section = self.section(old);
        self.0.retain(|key, _| below(key, old).is_none());
        for (key, value) in section.iter() {
            self.set(format!("{new}.{key}").trim_end_matches('.'), value);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// An empty value counts as unset.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub fn list(&self, key: &str) -> Vec<&str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
    }

    pub fn switch(&self, key: &str) -> Option<bool> {
        self.get(key).map(|value| ["true", "t", "1"].contains(&value.to_lowercase().as_str()))
    }

    pub fn is_on(&self, key: &str) -> bool {
        self.switch(key) == Some(true)
    }

    /// Returns whether a section exists, and is not just `false`.
    pub fn enables(&self, name: &str) -> bool {
        let is_off =
            self.get(name).is_some_and(|value| ["false", "f", "0"].contains(&value.to_lowercase().as_str()));
        self.section(name).0.len() > usize::from(is_off)
    }

    pub fn section(&self, name: &str) -> Self {
        Self(self.iter().filter_map(|(key, value)| Some((below(key, name)?.into(), value.into()))).collect())
    }

    /// Splits the values by the first part of their keys.
    pub fn sections(&self) -> BTreeMap<String, Self> {
        let mut sections = BTreeMap::<String, Self>::new();
        for (key, value) in self.iter() {
            let (name, rest) = key.split_once('.').unwrap_or((key, ""));
            sections.entry(name.into()).or_default().0.insert(rest.into(), value.into());
        }
        sections
    }

    /// Refuses every key outside of the `known` sections.
    pub fn only(&self, known: &[&str]) -> Result<(), String> {
        let is_known = |key: &str| key.is_empty() || known.iter().any(|name| below(key, name).is_some());
        match self.0.keys().find(|key| !is_known(key)) {
            Some(key) => Err(format!("routes have nothing like {key}")),
            None => Ok(()),
        }
    }
}

fn below<'a>(key: &'a str, section: &str) -> Option<&'a str> {
    match key.strip_prefix(section)? {
        "" => Some(""),
        rest => rest.strip_prefix('.'),
    }
}
