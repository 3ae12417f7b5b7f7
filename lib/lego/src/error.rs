//! The errors of an order. Their messages are for users.

use std::io;
use std::time::Duration;

use crate::credentials::PROPAGATION_WAIT;

const UPSTREAM: &str = "https://go-acme.github.io/lego";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("lego is not in the PATH of swarmd: install it on every manager ({UPSTREAM})")]
    NotInstalled,
    #[error(
        "this build of lego lacks the DNS provider {0:?}: check the name, or install lego's own release, \
         because distributions leave providers out ({UPSTREAM})"
    )]
    UnknownProvider(String),
    #[error("{PROPAGATION_WAIT} needs lego 4.19 or later: install it on every manager ({UPSTREAM})")]
    CannotWait,
    #[error("lego says: {0}")]
    Failed(String),
    #[error("lego has not finished within {} minutes", .0.as_secs() / 60)]
    TimedOut(Duration),
    #[error("cannot run lego: {0}")]
    Io(io::Error),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Returns the last entry of lego's log as one line. Each entry begins with a date.
pub(crate) fn last_entry(log: &str) -> String {
    let is_time = |word: &&str| {
        word.len() >= "00:00:00".len() && word.bytes().all(|byte| b"0123456789/:-+.TZ".contains(&byte))
    };
    let lines = Vec::from_iter(log.lines());
    let start = lines.iter().rposition(|line| line.split(' ').next().as_ref().is_some_and(is_time));

    let words = lines[start.unwrap_or(0)..].iter().flat_map(|line| line.split_whitespace());
    // Some providers put their credentials into a URL's query, in an encoding of their own.
    let words = words.skip_while(is_time).map(|word| word.split_once('?').map_or(word, |(url, _)| url));
    let entry = Vec::from_iter(words).join(" ");

    match entry.split_once("had a problem: ") {
        Some((_preamble, cause)) => cause.into(),
        None => entry,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_entry_loses_its_date_its_preamble_and_its_queries() {
        let cases = [
            (
                "2027/01/02 20:42:32 [INFO] a\n2027/01/02 20:42:32 No:\n\tit had a problem:\nbad key\n",
                "bad key",
            ),
            (
                "2027-01-02T20:42:32.1Z ERROR Get https://dns.test/a?key=b%2F EOF",
                "ERROR Get https://dns.test/a EOF",
            ),
            ("no date", "no date"),
            ("", ""),
        ];
        for (log, entry) in cases {
            assert_eq!(last_entry(log), entry);
        }
    }
}
