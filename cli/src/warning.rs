//! Prints warnings and notes. They go to standard error, so that programs can still parse standard output.

use std::fmt::Display;
use std::io::Write as _;

pub fn warn(text: impl Display) {
    note(format_args!("warning: {text}"));
}

/// Tells the user something that is neither a result nor a fault.
pub fn note(text: impl Display) {
    // A line that cannot be written must not make the command fail.
    let _ = writeln!(std::io::stderr(), "{text}");
}
