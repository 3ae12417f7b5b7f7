//! The regular expression of `--grep`. It sees a line as people do: without its line break and its colours.

use std::borrow::Cow;
use std::str::FromStr;

use regex_automata::meta::Regex;
use regex_syntax::hir::Hir;
use regex_syntax::hir::literal::{ExtractKind, Extractor};

use crate::printable;

const MAX_PATTERN_BYTES: usize = 1000;
const MAX_COMPILED_BYTES: usize = 1 << 20;
/// A search for more texts at once is slow.
const MAX_LITERALS: usize = 32;
const ESCAPE: u8 = 0x1b;

#[derive(Clone, Debug)]
pub struct Pattern {
    text: String,
    syntax: Hir,
    regex: Regex,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("a pattern may have at most {MAX_PATTERN_BYTES} bytes")]
    TooLong,
    #[error("the pattern is too complex: use smaller counts of repetitions")]
    TooComplex,
    #[error("{reason} at character {column}: a backslash makes a special character plain")]
    Syntax { reason: String, column: usize },
}

impl Pattern {
    /// Matches the lines that contain `text` in any letter case.
    pub fn of_plain_text(text: &str) -> Result<Self, Error> {
        format!("(?i){}", regex_syntax::escape(text)).parse()
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub fn matches(&self, line: &[u8]) -> bool {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        self.regex.is_match(&*without_colours(line))
    }

    /// Returns some sets of texts. A matching line without colours contains one text of each set.
    pub fn required_literals(&self) -> Vec<Vec<Vec<u8>>> {
        let parts = match self.syntax.kind() {
            regex_syntax::hir::HirKind::Concat(parts) => &parts[..],
            _ => &[],
        };
        let later_parts = (1..parts.len()).map(|start| Hir::concat(parts[start..].to_vec()));

        let mut extractor = Extractor::new();
        extractor.kind(ExtractKind::Prefix).limit_total(MAX_LITERALS);
        let prefixes = |syntax: Hir| {
            let literals = extractor.extract(&syntax);
            Some(literals.literals()?.iter().map(|literal| literal.as_bytes().to_vec()).collect())
        };
        [self.syntax.clone()].into_iter().chain(later_parts.take(MAX_LITERALS)).filter_map(prefixes).collect()
    }
}

impl FromStr for Pattern {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if text.len() > MAX_PATTERN_BYTES {
            return Err(Error::TooLong);
        }

        let syntax = regex_syntax::parse(text).map_err(|error| {
            let (reason, span) = match &error {
                regex_syntax::Error::Parse(error) => (error.kind().to_string(), error.span()),
                regex_syntax::Error::Translate(error) => (error.kind().to_string(), error.span()),
                _ => return Error::TooComplex,
            };
            Error::Syntax { reason: printable::line(&reason).into_owned(), column: span.start.column }
        })?;
        let limits = Regex::config().nfa_size_limit(Some(MAX_COMPILED_BYTES));
        let regex =
            Regex::builder().configure(limits).build_from_hir(&syntax).map_err(|_| Error::TooComplex)?;
        Ok(Self { text: text.into(), syntax, regex })
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Pattern {}

/// Removes the control sequences of ECMA-48, section 5.4.
fn without_colours(line: &[u8]) -> Cow<'_, [u8]> {
    if !line.contains(&ESCAPE) {
        return line.into();
    }

    let mut pieces = line.split(|byte| *byte == ESCAPE);
    let mut plain = pieces.next().unwrap_or_default().to_vec();
    for piece in pieces {
        let sequence = piece.strip_prefix(b"[");
        let text = sequence.and_then(|rest| rest.splitn(2, |byte| (b'@'..=b'~').contains(byte)).nth(1));
        plain.extend_from_slice(text.unwrap_or(piece));
    }
    plain.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_matched_without_its_colours_and_its_line_break() {
        let pattern: Pattern = "^level=error$".parse().unwrap();
        assert!(pattern.matches(b"\x1b[2mlevel=\x1b[0m\x1b[1;31merror\x1b[0m\r\n"));
        assert!(!pattern.matches(b"level=errors\n"));
        assert!(Pattern::of_plain_text("Größe (1").unwrap().matches("GRÖßE (1".as_bytes()));
    }

    #[test]
    fn a_bad_pattern_is_refused_with_its_cause() {
        let error = |text: &str| text.parse::<Pattern>().unwrap_err();
        assert_eq!(
            error("main(").to_string(),
            "unclosed group at character 5: a backslash makes a special character plain"
        );
        assert_eq!(error(&"a".repeat(1001)), Error::TooLong);
        assert_eq!(error(r"(\w{100}){100}"), Error::TooComplex);
    }
}
