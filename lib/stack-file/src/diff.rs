//! Compares two files line by line.

use std::fmt;
use std::time::{Duration, Instant};

use similar::{Algorithm, DiffTag};

const CONTEXT_LINES: usize = 2;
/// After this time, the result is still correct, but may be longer than necessary.
const TIME_LIMIT: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub struct Hunk {
    /// The keys above the first change, such as `services.web.environment`.
    pub place: String,
    pub lines: Vec<Line>,
}

#[derive(Debug)]
pub struct Line {
    pub mark: Mark,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Kept,
    Removed,
    Added,
}

pub fn hunks(old: &str, new: &str) -> Vec<Hunk> {
    let old = Vec::from_iter(old.lines());
    let new = Vec::from_iter(new.lines());
    let deadline = Some(Instant::now() + TIME_LIMIT);
    let operations = similar::capture_diff_slices_deadline(Algorithm::Patience, &old, &new, deadline);

    let hunks = similar::group_diff_ops(operations, CONTEXT_LINES).into_iter().map(|group| {
        let mut place = None;
        let mut lines = Vec::new();

        for (tag, in_old, in_new) in group.iter().map(|operation| operation.as_tag_tuple()) {
            if tag == DiffTag::Equal {
                lines.extend(marked(Mark::Kept, &old[in_old]));
                continue;
            }
            let up_to_change = if in_new.is_empty() { &old[..=in_old.start] } else { &new[..=in_new.start] };
            place.get_or_insert_with(|| keys_above_last(up_to_change));
            lines.extend(marked(Mark::Removed, &old[in_old]));
            lines.extend(marked(Mark::Added, &new[in_new]));
        }
        Hunk { place: place.unwrap_or_default(), lines }
    });
    hunks.collect()
}

fn marked(mark: Mark, lines: &[&str]) -> impl Iterator<Item = Line> {
    lines.iter().map(move |text| Line { mark, text: (*text).into() })
}

fn keys_above_last(lines: &[&str]) -> String {
    let indentation = |line: &&str| line.find(|c| c != ' ' && c != '-').unwrap_or(usize::MAX);
    let mut depth = lines.last().map_or(0, indentation);

    let mut keys = Vec::new();
    for line in lines.iter().rev() {
        if indentation(line) < depth {
            depth = indentation(line);
            keys.extend(line[depth..].strip_suffix(':'));
        }
    }
    keys.reverse();
    keys.join(".")
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.mark {
            Mark::Kept => ' ',
            Mark::Removed => '-',
            Mark::Added => '+',
        };
        write!(f, "{sign} {}", self.text)
    }
}

impl fmt::Display for Hunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "@@ {}", self.place)?;
        self.lines.iter().try_for_each(|line| write!(f, "\n{line}"))
    }
}
