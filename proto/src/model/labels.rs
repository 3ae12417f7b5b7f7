//! The labels of an object: a small map that is read and copied far more often than it changes.
//!
//! A `BTreeMap` allocates room for eleven entries with its first one, and every task carries the labels of its
//! service. [`Labels`] is a sorted slice instead, which its clones share. In return, each change copies all
//! entries, so use `collect` or `extend` to add many.

use std::collections::BTreeMap;
use std::ops::Index;
use std::sync::Arc;
use std::{fmt, iter, slice};

type Label = (String, String);
type Iter<'a> = iter::Map<slice::Iter<'a, Label>, fn(&Label) -> (&String, &String)>;

/// Sorted by key, and each key occurs once. It behaves like a `BTreeMap`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Labels(Arc<[Label]>);

impl Labels {
    pub fn get(&self, key: &str) -> Option<&String> {
        let position = self.0.binary_search_by(|(other, _)| other.as_str().cmp(key)).ok()?;
        let (_, value) = &self.0[position];
        Some(value)
    }

    pub fn contains_key(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> Iter<'_> {
        self.0.iter().map(|(key, value)| (key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&String, &mut String)> {
        Arc::make_mut(&mut self.0).iter_mut().map(|(key, value)| (&*key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.0.iter().map(|(key, _)| key)
    }

    pub fn insert(&mut self, key: String, value: String) -> Option<String> {
        self.edit(|map| map.insert(key, value))
    }

    pub fn remove(&mut self, key: &str) -> Option<String> {
        self.edit(|map| map.remove(key))
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Makes any number of changes for the price of one copy.
    pub fn edit<T>(&mut self, change: impl FnOnce(&mut BTreeMap<String, String>) -> T) -> T {
        let mut map = self.to_map();
        let result = change(&mut map);
        *self = map.into();
        result
    }

    pub fn to_map(&self) -> BTreeMap<String, String> {
        self.0.iter().cloned().collect()
    }
}

impl From<BTreeMap<String, String>> for Labels {
    fn from(map: BTreeMap<String, String>) -> Self {
        // The default needs no allocation.
        if map.is_empty() { Self::default() } else { Self(map.into_iter().collect()) }
    }
}

impl<const N: usize> From<[Label; N]> for Labels {
    fn from(labels: [Label; N]) -> Self {
        BTreeMap::from(labels).into()
    }
}

impl FromIterator<Label> for Labels {
    fn from_iter<I: IntoIterator<Item = Label>>(labels: I) -> Self {
        BTreeMap::from_iter(labels).into()
    }
}

impl Extend<Label> for Labels {
    fn extend<I: IntoIterator<Item = Label>>(&mut self, labels: I) {
        self.edit(|map| map.extend(labels));
    }
}

impl<'a> IntoIterator for &'a Labels {
    type Item = (&'a String, &'a String);
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

impl Index<&str> for Labels {
    type Output = String;

    fn index(&self, key: &str) -> &String {
        self.get(key).unwrap_or_else(|| panic!("there is no label {key:?}"))
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn labels_behave_like_a_map(pairs in vec(("[a-c]{0,2}", "[x-z]"), 0..12), key in "[a-c]{0,2}") {
            let mut labels = Labels::from_iter(pairs.clone());
            let mut map = BTreeMap::from_iter(pairs);

            prop_assert_eq!(labels.get(&key), map.get(&key));
            prop_assert_eq!(labels.remove(&key), map.remove(&key));
            prop_assert_eq!(labels.insert("b".into(), key.clone()), map.insert("b".into(), key));
            prop_assert_eq!(format!("{labels:?}"), format!("{map:?}"));
        }
    }

    #[test]
    fn a_clone_shares_the_entries_until_it_changes() {
        let original = Labels::from([("tier".into(), "front".into())]);
        let mut clone = original.clone();
        assert!(Arc::ptr_eq(&original.0, &clone.0));

        clone.iter_mut().for_each(|(_, value)| value.push_str("end"));
        assert_eq!(original["tier"], "front");
        assert_eq!(clone["tier"], "frontend");
    }
}
