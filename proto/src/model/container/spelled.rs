//! Keeps the user's spelling of a parsed value.

use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

/// A value and the text from which it was parsed. It dereferences to the value, and prints the text: `inspect` shows
/// `--stop-signal 2` as `2`, and not as `SIGINT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spelled<T> {
    value: T,
    text: String,
}

impl<T> Spelled<T> {
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl<T: FromStr> FromStr for Spelled<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        Ok(Self { value: text.parse()?, text: text.to_owned() })
    }
}

impl<T> Deref for Spelled<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> fmt::Display for Spelled<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
