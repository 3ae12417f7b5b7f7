//! The properties of the reader. See `docs/internals/testing.md`.

use std::path::Path;
use std::{fs, iter};

use fuzz_target::{Target, texts};

use crate::{FILE, Filter, PREVIOUS_FILE, Reader, Record};

pub const TARGETS: &[Target] = &[Target { name: "access-logs", seeds, check }];

fn seeds() -> Vec<Vec<u8>> {
    let answered = Record { time: "2026-01-02T03:04:05.678Z".into(), status: 200, ..Record::default() };
    let failed = Record { status: 502, error: Some("connection refused".into()), ..answered.clone() };
    texts(&[answered.to_line() + "no record\n" + &failed.to_line()])
}

/// A damaged line hides no other line, and the search backwards finds the same records as reading forwards.
fn check(input: &[u8]) -> Option<()> {
    let directory = tempfile::tempdir().expect("the temporary directory is writable");
    let mut expected = Vec::new();
    for name in [PREVIOUS_FILE, FILE] {
        fs::write(directory.path().join(name), [input, b"\n"].concat()).expect("the directory is writable");
        expected.extend(input.split(|byte| *byte == b'\n').filter_map(|line| Filter::default().select(line)));
    }

    assert_eq!(read(directory.path(), None), expected);
    for tail in [0, 1, 3] {
        let skipped = expected.len().saturating_sub(tail);
        assert_eq!(read(directory.path(), Some(tail as u64)), expected[skipped..]);
    }
    (!expected.is_empty()).then_some(())
}

fn read(directory: &Path, tail: Option<u64>) -> Vec<Record> {
    let mut reader = Reader::open(directory.into(), Filter::default(), tail).expect("the files are regular");
    iter::from_fn(|| reader.read().expect("no content is an error")).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
