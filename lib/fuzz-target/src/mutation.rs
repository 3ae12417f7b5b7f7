//! Runs a target as a property-based test, on seeds with a few random edits.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::TestRunner;

use crate::Target;

/// Parsers give these characters a meaning.
const MARKS: &[u8] = b" \t\r\n\"'`\\{}[]=!,.:/@#+-019aZ";
/// These pieces make numbers overflow, or take more than one byte for a character.
const PIECES: &[&[u8]] =
    &[b"18446744073709551615", &[0xff; 4], &[0; 4], "é".as_bytes(), "\u{feff}".as_bytes()];

impl Target {
    /// Panics with the smallest input that was found to break a property.
    pub fn test(&self) {
        let mut runner =
            TestRunner::new(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() });
        let result = runner.run(&edited(self.checked_seeds()), |input| {
            (self.check)(&input);
            Ok(())
        });
        result.unwrap_or_else(|error| panic!("{}: {error}", self.name));
    }
}

fn edited(seeds: Vec<Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    let piece =
        prop_oneof![vec(select(MARKS), 0..3), vec(any::<u8>(), 1), select(PIECES).prop_map(Vec::from)];
    // Without a number of bytes to remove, the piece overwrites: the offsets of a binary format remain right.
    let edit = (any::<Index>(), proptest::option::of(0..4_usize), piece);
    (select(seeds), vec(edit, 1..3)).prop_map(|(mut input, edits)| {
        for (place, removed, piece) in edits {
            let start = place.index(input.len() + 1);
            let end = input.len().min(start + removed.unwrap_or(piece.len()));
            input.splice(start..end, piece);
        }
        input
    })
}
