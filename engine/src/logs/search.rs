//! Finds the records that match a pattern, and decodes as few of the others as it can.
//!
//! Most patterns require some plain text, which stands unchanged in a record. A search for it skips whole runs of records.
//! The parts of a long line all pass, since only the client sees that line as a whole.

use memchr::{memchr, memrchr};
use proto::log_pattern::Pattern;
use proto::long_lines::{PART_BYTES, is_continued};
use regex_automata::util::prefilter::Prefilter;
use regex_automata::{MatchKind, Span};

use super::{LogLine, lines, record};

/// Colours may stand in the middle of a required text.
const ENCODED_ESCAPE: &[u8] = br"\u001b";

#[derive(Clone)]
pub(super) struct Search {
    pattern: Pattern,
    /// Finds a place in each record that may match.
    candidates: Option<Prefilter>,
    /// For each stream, whether its last record was the beginning of a long line.
    is_in_long_line: [bool; 2],
}

impl Search {
    pub(super) fn new(pattern: Pattern) -> Self {
        let sets = pattern.required_literals().into_iter().map(|mut literals| {
            literals.iter_mut().for_each(|literal| literal.truncate(record::plain_length(literal)));
            literals
        });
        let shortest = |literals: &Vec<Vec<u8>>| literals.iter().map(Vec::len).min().unwrap_or(0);
        let best = sets.filter(|literals| shortest(literals) > 0).max_by_key(shortest);

        let candidates = best.and_then(|mut literals| {
            literals.push(ENCODED_ESCAPE.to_vec());
            Prefilter::new(MatchKind::LeftmostFirst, &literals)
        });
        Self { pattern, candidates, is_in_long_line: [false; 2] }
    }

    /// Returns the matching lines among the whole records of `text`.
    pub(super) fn find(&mut self, text: &[u8], decode: impl FnMut(&[u8]) -> Option<LogLine>) -> Vec<LogLine> {
        let records: Vec<&[u8]> = match &self.candidates {
            Some(candidates) if !self.may_have_long_line(text) => records_with(candidates, text).collect(),
            _ => lines::whole(text).collect(),
        };
        records.into_iter().filter_map(decode).filter(|line| self.passes(line)).collect()
    }

    /// The record of a part is so long that it covers one of these chunks.
    fn may_have_long_line(&self, text: &[u8]) -> bool {
        self.is_in_long_line.contains(&true)
            || text.as_chunks::<{ PART_BYTES / 2 }>().0.iter().any(|chunk| memchr(b'\n', chunk).is_none())
    }

    fn passes(&mut self, line: &LogLine) -> bool {
        let is_continued = is_continued(&line.data);
        let continues = std::mem::replace(&mut self.is_in_long_line[line.source as usize], is_continued);
        is_continued || continues || self.pattern.matches(&line.data)
    }
}

fn records_with<'a>(candidates: &Prefilter, mut text: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    std::iter::from_fn(move || {
        let place = candidates.find(text, Span::from(0..text.len()))?.start;
        let start = memrchr(b'\n', &text[..place]).map_or(0, |index| index + 1);
        let end = memchr(b'\n', &text[place..]).map_or(text.len(), |index| place + index + 1);

        let record = &text[start..end];
        text = &text[end..];
        Some(record)
    })
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use proptest::prelude::*;

    use super::*;
    use crate::logs::LogSource;

    fn found(pattern: &Pattern, lines: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let mut text = Vec::new();
        lines.iter().for_each(|line| record::format(LogSource::Stdout, line, UNIX_EPOCH, &mut text));
        Search::new(pattern.clone()).find(&text, record::parse).into_iter().map(|line| line.data).collect()
    }

    #[test]
    fn all_parts_of_a_long_line_pass() {
        let parts = [vec![b'x'; PART_BYTES], b"end\n".to_vec(), b"other\n".to_vec()];
        assert_eq!(found(&"xend".parse().unwrap(), &parts), parts[..2]);
    }

    proptest! {
        #[test]
        fn skipping_records_loses_no_match(
            pattern in r#"(\(\?i\))?\^?(a|b|log|é|"|\\\\|\\t|\.|\\d|\(a\|"b\)|b\*|\[ab\]\+){1,4}\$?"#,
            lines in prop::collection::vec(r#"(a|B|b|log|É|é|"|\\|\t|1|\x1b\[1m){0,8}\n"#, 0..20),
        ) {
            let pattern: Pattern = pattern.parse().unwrap();
            let lines = Vec::from_iter(lines.into_iter().map(String::into_bytes));
            let expected = Vec::from_iter(lines.iter().filter(|line| pattern.matches(line)).cloned());
            prop_assert_eq!(found(&pattern, &lines), expected);
        }
    }
}
