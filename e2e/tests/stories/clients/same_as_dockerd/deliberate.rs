//! Reads the differences that the manual lists.

use std::fmt;

pub struct Deliberate<'a> {
    /// Patterns for [`fits`].
    requests: Vec<&'a str>,
    difference: &'a str,
    pub has_occurred: bool,
}

impl<'a> Deliberate<'a> {
    /// Reads the rows of the tables, whose first two columns have requests and differences as code.
    pub fn parse_all(docs: &'a str) -> Vec<Self> {
        let code = |cell: &'a str| Vec::from_iter(cell.split('`').skip(1).step_by(2));

        let mut all = Vec::new();
        for row in docs.lines().filter_map(|line| line.strip_prefix('|')) {
            let cells = Vec::from_iter(row.split('|').map(code));
            let listed = |difference| Self { requests: cells[0].clone(), difference, has_occurred: false };
            all.extend(cells[1].iter().copied().map(listed));
        }
        all
    }

    /// A field may be listed without the fields that it is within.
    pub fn covers(&self, request: &str, difference: &str) -> bool {
        let outer = difference.strip_suffix(self.difference);
        self.requests.iter().any(|pattern| fits(pattern, request))
            && outer.is_some_and(|outer| outer.is_empty() || outer.ends_with('.'))
    }
}

impl fmt::Display for Deliberate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.requests, self.difference)
    }
}

/// In the pattern, one `*` stands for any text.
pub fn fits(pattern: &str, request: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => request.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => request == pattern,
    }
}
