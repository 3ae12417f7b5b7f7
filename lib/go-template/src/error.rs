//! The errors of templates, each with a summary that quotes neither the template nor a value.
//!
//! Invariant: a message that is formatted at run time counts as quoting, unless it is made here.

use std::fmt;

/// An error, with the offset of the action that has it.
pub struct Located {
    pub offset: usize,
    pub error: anyhow::Error,
}

impl Located {
    /// Describes the error without any part of the template or of its values.
    pub fn summary(&self) -> &str {
        let summary = self.error.downcast_ref::<Summarised>().map(|error| error.summary.as_str());
        let constant = || self.error.downcast_ref::<&'static str>().copied();
        summary.or_else(constant).unwrap_or("this is no valid action of Go's templates")
    }
}

#[derive(Debug)]
struct Summarised {
    summary: String,
    message: String,
}

impl fmt::Display for Summarised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Summarised {}

/// An error whose `message` quotes the template or a value.
pub fn quoting(summary: impl Into<String>, message: String) -> anyhow::Error {
    Summarised { summary: summary.into(), message }.into()
}

/// An error whose `message` has only the words of the language and of the caller.
pub fn plain(message: String) -> anyhow::Error {
    quoting(message.clone(), message)
}
