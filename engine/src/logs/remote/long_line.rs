//! Numbers the parts of a long line, and keeps each character within one part.

use std::borrow::Cow;

use crate::logs::lines::LINE_BYTES;

/// The place of a message within a long line.
#[derive(Clone, Copy)]
pub(super) struct Part {
    /// All parts of a line have the same id.
    pub id: u128,
    /// The first part has 1.
    pub ordinal: u64,
    pub is_last: bool,
}

/// The state of one stream between two messages.
#[derive(Default)]
pub(super) struct LongLine {
    previous: Option<Part>,
    /// The first bytes of a character that the end of the previous part would have cut. Collectors decode each part alone.
    carried: Vec<u8>,
}

impl LongLine {
    /// Returns the text of the message for a line or a part of one, which has no newline.
    pub(super) fn next<'a>(&mut self, text: &'a [u8]) -> (Cow<'a, [u8]>, Option<Part>) {
        let is_last = text.len() < LINE_BYTES;
        let part = match self.previous.take() {
            Some(Part { id, ordinal, .. }) => Part { id, ordinal: ordinal + 1, is_last },
            None if is_last => return (text.into(), None),
            None => Part { id: rand::random(), ordinal: 1, is_last },
        };
        let mut text = [&std::mem::take(&mut self.carried), text].concat();
        if !is_last {
            self.previous = Some(part);
            let incomplete = text.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
            self.carried = text.split_off(text.len() - incomplete);
        }
        (text.into(), Some(part))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_part_has_whole_characters_and_none_is_lost(before in LINE_BYTES - 8..LINE_BYTES, rest in "[é€😀]{4}") {
            let (line, mut long_line) = ("x".repeat(before) + &rest, LongLine::default());
            let (first, second) = line.as_bytes().split_at(LINE_BYTES);
            let parts = [first, second].map(|text| String::from_utf8(long_line.next(text).0.into()).unwrap());
            prop_assert_eq!(parts.concat(), line);
        }
    }
}
