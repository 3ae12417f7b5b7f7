//! The values that are one of a few words.

use proto::model::{Missed, Overlap};

/// The empty text stands for the default of `T`.
pub struct Words<T: 'static>(pub &'static [(&'static str, T)]);

pub const SWITCH: Words<bool> = Words(&[("true", true), ("false", false)]);
pub(crate) const AUDITING: Words<bool> = Words(&[("audit", true), ("enforce", false)]);
pub(crate) const REBALANCING: Words<bool> = Words(&[("on-join", true), ("never", false)]);
pub(crate) const MISSED_RUNS: Words<Missed> = Words(&[("run-once", Missed::RunOnce), ("skip", Missed::Skip)]);
pub(crate) const OVERLAPS: Words<Overlap> =
    Words(&[("skip", Overlap::Skip), ("queue", Overlap::Queue), ("replace", Overlap::Replace)]);

impl<T: Copy + Default + PartialEq> Words<T> {
    /// Accepts any letter case.
    pub fn parse(&self, text: &str) -> Result<T, String> {
        match self.0.iter().find(|(word, _)| word.eq_ignore_ascii_case(text)) {
            Some((_, value)) => Ok(*value),
            None if text.is_empty() => Ok(T::default()),
            None => Err(format!("{text:?} is not one of {}", self.names().join(", "))),
        }
    }

    pub fn names(&self) -> Vec<&'static str> {
        self.0.iter().map(|(word, _)| *word).collect()
    }

    pub fn print(&self, value: T) -> String {
        let found = self.0.iter().find(|(_, choice)| *choice == value && value != T::default());
        found.map(|(word, _)| (*word).to_owned()).unwrap_or_default()
    }
}
