//! The tree of values on which all steps work.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use serde_json::Value as Json;

use crate::diagnostic::{Diagnostic, Place};

pub(crate) type Map = BTreeMap<String, Node>;

/// A value of a project, which knows where it was written.
#[derive(Clone, Debug)]
pub struct Node {
    pub(crate) value: Value,
    pub(crate) place: Place,
    pub(crate) tag: Option<Tag>,
    /// The value is a path that was relative in the file.
    pub(crate) was_relative: bool,
    pub(crate) had_variable: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Integer(i64),
    Decimal(f64),
    Text(String),
    /// A scalar without quotes, until `normalize` knows which type its key has.
    Plain(String),
    List(Vec<Node>),
    Map(Map),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tag {
    /// Removes the earlier value.
    Reset,
    /// Replaces the earlier value instead of merging with it.
    Override,
}

/// The approximate size of a node, without its text.
pub(crate) const NODE_BYTES: usize = 128;

impl Node {
    pub(crate) fn new(value: Value, place: &Place) -> Self {
        Self { value, place: place.clone(), tag: None, was_relative: false, had_variable: false }
    }

    /// Makes a tree for something that the file implies at `place`.
    pub(crate) fn from_json(json: Json, place: &Place) -> Self {
        let child = |json| Self::from_json(json, place);
        let value = match json {
            Json::Null => Value::Null,
            Json::Bool(value) => Value::Bool(value),
            Json::Number(number) => number.as_i64().map_or(Value::Plain(number.to_string()), Value::Integer),
            Json::String(text) => Value::Text(text),
            Json::Array(items) => Value::List(items.into_iter().map(child).collect()),
            Json::Object(map) => Value::Map(map.into_iter().map(|(key, json)| (key, child(json))).collect()),
        };
        Self::new(value, place)
    }

    /// Returns a diagnostic that names this value's file, line and key.
    pub fn says(&self, message: impl Display) -> Diagnostic {
        self.place.says(message)
    }

    /// Returns whether the value is a path that was relative in the file. Its text is absolute in any case.
    pub const fn was_relative(&self) -> bool {
        self.was_relative
    }

    /// Returns whether the text used a variable in the file.
    pub const fn had_variable(&self) -> bool {
        self.had_variable
    }

    /// Sizes count as numbers too.
    pub fn integer(&self) -> Option<i64> {
        if let Value::Integer(number) = self.value { Some(number) } else { self.text()?.parse().ok() }
    }

    pub fn decimal_of(&self, key: &str) -> Option<f64> {
        let Value::Decimal(number) = self.get(key)?.value else { return None };
        Some(number)
    }

    pub fn integer_of(&self, key: &str) -> Option<i64> {
        self.get(key)?.integer()
    }

    pub fn duration_of(&self, key: &str) -> Option<Duration> {
        proto::units::parse_duration(self.text_of(key)?)
    }

    pub fn texts_of(&self, key: &str) -> Vec<String> {
        self.items(key).iter().filter_map(Self::text).map(String::from).collect()
    }

    /// Like [`items`](Self::items), but without the empty entries that unset variables leave.
    pub fn filled_items(&self, key: &str) -> impl Iterator<Item = &Self> + use<'_> {
        self.items(key).iter().filter(|item| item.text() != Some(""))
    }

    pub fn filled_texts_of(&self, key: &str) -> Vec<String> {
        self.filled_items(key).filter_map(Self::text).map(String::from).collect()
    }

    /// Leaves out the keys without a value.
    pub fn pairs_of(&self, key: &str) -> BTreeMap<String, String> {
        self.entries(key).filter_map(|(name, node)| Some((name.clone(), node.text()?.into()))).collect()
    }

    pub fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub const fn is_list(&self) -> bool {
        matches!(self.value, Value::List(_))
    }

    pub const fn is_mapping(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    pub fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) | Value::Plain(text) => Some(text),
            _ => None,
        }
    }

    pub fn get(&self, key: &str) -> Option<&Self> {
        let Value::Map(map) = &self.value else { return None };
        map.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        let Value::Map(map) = &mut self.value else { return None };
        map.get_mut(key)
    }

    pub fn at(&self, path: &[&str]) -> Option<&Self> {
        path.iter().try_fold(self, |node, key| node.get(key))
    }

    /// An empty text counts as unset, as in Compose.
    pub fn text_of(&self, key: &str) -> Option<&str> {
        self.get(key)?.text().filter(|text| !text.is_empty())
    }

    pub fn bool_of(&self, key: &str) -> Option<bool> {
        let Value::Bool(value) = self.get(key)?.value else { return None };
        Some(value)
    }

    pub fn items(&self, key: &str) -> &[Self] {
        match self.get(key).map(|node| &node.value) {
            Some(Value::List(items)) => items,
            _ => &[],
        }
    }

    pub(crate) fn items_mut(&mut self, key: &str) -> &mut [Self] {
        match self.get_mut(key).map(|node| &mut node.value) {
            Some(Value::List(items)) => items,
            _ => &mut [],
        }
    }

    /// The entries of this mapping itself.
    pub fn own_entries(&self) -> impl Iterator<Item = (&String, &Self)> {
        match &self.value {
            Value::Map(map) => map.iter(),
            _ => Default::default(),
        }
    }

    pub fn entries(&self, key: &str) -> impl Iterator<Item = (&String, &Self)> + use<'_> {
        match self.get(key).map(|node| &node.value) {
            Some(Value::Map(map)) => map.iter(),
            _ => Default::default(),
        }
    }

    pub(crate) fn entries_mut(&mut self, key: &str) -> impl Iterator<Item = (&String, &mut Self)> + use<'_> {
        match self.get_mut(key).map(|node| &mut node.value) {
            Some(Value::Map(map)) => map.iter_mut(),
            _ => Default::default(),
        }
    }

    /// Turns any other value, such as null, into an empty map first.
    pub(crate) fn map_mut(&mut self) -> &mut Map {
        if !matches!(self.value, Value::Map(_)) {
            self.value = Value::Map(Map::new());
        }
        let Value::Map(map) = &mut self.value else { unreachable!("it has just become a map") };
        map
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<Self> {
        let Value::Map(map) = &mut self.value else { return None };
        map.remove(key)
    }

    /// Returns the value of `key`, after setting it to `default` if it was missing.
    pub(crate) fn or_insert(&mut self, key: &str, default: impl Into<Json>) -> &mut Self {
        let place = self.place.clone();
        self.map_mut().entry(key.into()).or_insert_with(|| Self::from_json(default.into(), &place))
    }

    /// Estimates the memory that the tree uses.
    pub(crate) fn size_bytes(&self) -> usize {
        let content = match &self.value {
            Value::Text(text) | Value::Plain(text) => text.len(),
            Value::List(items) => items.iter().map(Self::size_bytes).sum(),
            Value::Map(map) => map.iter().map(|(key, node)| key.len() + node.size_bytes()).sum(),
            _ => 0,
        };
        NODE_BYTES + content
    }

    pub(crate) fn depth(&self) -> usize {
        match &self.value {
            Value::List(items) => 1 + items.iter().map(Self::depth).max().unwrap_or(0),
            Value::Map(map) => 1 + map.values().map(Self::depth).max().unwrap_or(0),
            _ => 0,
        }
    }

    /// Removes the tags, and the keys that were reset, once they have had their effect.
    pub(crate) fn clear_tags(&mut self) {
        self.tag = None;
        match &mut self.value {
            Value::List(items) => items.iter_mut().for_each(Self::clear_tags),
            Value::Map(map) => {
                map.retain(|_, node| node.tag != Some(Tag::Reset));
                map.values_mut().for_each(Self::clear_tags);
            }
            _ => {}
        }
    }
}

impl Value {
    /// Names the kind of value, for an error.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Null => "nothing",
            Self::List(_) => "a list",
            Self::Map(_) => "a mapping",
            _ => "a single value",
        }
    }
}
