//! The placeholders that stand for decrypted values.

use std::collections::BTreeMap;

use proto::model::Sensitive;

/// A placeholder is `ENC[<number>:<name of the variable>]`.
const BEGINNING: &str = "ENC[";
const END: char = ']';

/// The decrypted values, by their placeholders.
#[derive(Default)]
pub(crate) struct Hidden(BTreeMap<String, Sensitive<String>>);

impl Hidden {
    /// Returns the placeholder. `value` has none in it.
    pub fn add(&mut self, name: &str, value: String) -> String {
        let placeholder = format!("{BEGINNING}{}:{}{END}", self.0.len() + 1, name.replace(END, ""));
        self.0.insert(placeholder.clone(), Sensitive::new(value));
        placeholder
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn value(&self, placeholder: &str) -> &str {
        self.0[placeholder].expose()
    }

    /// Returns the first placeholder in `text`, and its position.
    pub fn first_in<'a>(&self, text: &'a str) -> Option<(usize, &'a str)> {
        let longest = self.0.keys().map(String::len).max()?;
        text.match_indices(BEGINNING).find_map(|(start, _)| {
            let length = text.as_bytes()[start..].iter().take(longest).position(|byte| *byte == END as u8)?;
            let candidate = &text[start..=start + length];
            self.0.contains_key(candidate).then_some((start, candidate))
        })
    }
}

pub(crate) fn variable_of(placeholder: &str) -> &str {
    placeholder.trim_end_matches(END).split_once(':').unwrap_or_default().1
}
