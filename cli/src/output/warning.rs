//! Prints warnings, notes and errors, with their control characters escaped. They go to standard error, so that programs
//! can still parse standard output.

use std::fmt::Display;
use std::io::Write as _;

use proto::printable;

/// An error of several lines. Any other error is printed as one line, whatever its values contain.
#[derive(Debug, thiserror::Error)]
#[error("{}", Vec::from_iter(.0.iter().map(|line| printable::line(line))).join("\n"))]
pub struct Lines(pub Vec<String>);

pub fn warn(text: impl Display) {
    note(format_args!("warning: {text}"));
}

/// Tells the user something that is neither a result nor a fault.
pub fn note(text: impl Display) {
    // A line that cannot be written must not make the command fail.
    let _ = writeln!(std::io::stderr(), "{}", printable::line(&text.to_string()));
}
