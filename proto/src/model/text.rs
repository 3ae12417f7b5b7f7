//! Strings for keys of maps: ids and names.
//!
//! Short strings, as nearly all are, are stored inline. The store's maps are persistent, so each change copies and
//! compares dozens of keys, which should need no further memory access.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// More than the digits of an id.
const SHORT: usize = 30;

#[derive(Clone)]
pub struct Text(Form);

#[derive(Clone)]
enum Form {
    /// So many bytes, and zeros behind them.
    Short(u8, [u8; SHORT]),
    Long(Arc<str>),
}

impl Text {
    #[inline]
    fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Form::Short(length, bytes) => &bytes[..usize::from(*length)],
            Form::Long(text) => text.as_bytes(),
        }
    }

    pub fn as_str(&self) -> &str {
        match &self.0 {
            Form::Short(..) => std::str::from_utf8(self.as_bytes()).expect("it was made of a text"),
            Form::Long(text) => text,
        }
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        let length = u8::try_from(text.len()).ok().filter(|length| usize::from(*length) <= SHORT);
        let Some(length) = length else { return Self(Form::Long(text.into())) };
        let mut bytes = [0; SHORT];
        bytes[..text.len()].copy_from_slice(text.as_bytes());
        Self(Form::Short(length, bytes))
    }
}

// The same as for `str`, so that maps can be searched with a `&str`.

impl Borrow<str> for Text {
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl PartialEq for Text {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Form::Short(length, bytes), Form::Short(other_length, other)) => {
                length == other_length && bytes == other
            }
            _ => self.as_bytes() == other.as_bytes(),
        }
    }
}

impl Eq for Text {}

impl PartialOrd for Text {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Text {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            (Form::Short(length, bytes), Form::Short(other_length, other)) => {
                (as_numbers(bytes), length).cmp(&(as_numbers(other), other_length))
            }
            _ => self.as_bytes().cmp(other.as_bytes()),
        }
    }
}

/// Two overlapping halves that sort like the bytes. Comparing them is much faster than calling `memcmp`.
#[inline]
fn as_numbers(bytes: &[u8; SHORT]) -> (u128, u128) {
    let number = |half: Option<&[u8; 16]>| u128::from_be_bytes(*half.expect("SHORT is at least 16"));
    (number(bytes.first_chunk()), number(bytes.last_chunk()))
}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use super::*;

    #[test]
    fn texts_of_any_length_behave_as_strings() {
        let long = "x".repeat(SHORT + 1);
        let texts =
            ["", "a", "a\0", "ab", "b", "\u{e9}t\u{e9}", &long[2..], &long[1..], &long, &"y".repeat(300)];
        let hasher = RandomState::new();
        for one in texts {
            assert_eq!(Text::from(one).as_str(), one);
            assert_eq!(hasher.hash_one(Text::from(one)), hasher.hash_one(one));
            for other in texts {
                assert_eq!(Text::from(one) == Text::from(other), one == other, "{one:?}, {other:?}");
                assert_eq!(Text::from(one).cmp(&Text::from(other)), one.cmp(other), "{one:?}, {other:?}");
            }
        }
    }
}
