//! Prints text for people to standard output, with its control characters escaped, and returns write errors instead of
//! panicking.
//!
//! `println!` panics when the reader of standard output is gone, as in `swarmctl … | head`. With the default
//! action for SIGPIPE the program would end quietly, but also when the connection to the daemon breaks, where
//! `idempotent` must send the request again. So SIGPIPE stays ignored, as Rust sets it, and `main` turns a
//! broken pipe into an exit code.

use std::io::{self, Write as _};

use proto::printable;

/// Like `println!`, but returns the error of a failed write. It prints one line, whatever the values contain, unless the
/// format string itself has line breaks.
macro_rules! try_println {
    () => { $crate::output::stdout::write_line("") };
    ($format:literal $($values:tt)*) => {{
        let write = if $format.contains('\n') { $crate::output::stdout::write_lines } else { $crate::output::stdout::write_line };
        write(&format!($format $($values)*))
    }};
}

pub fn write_line(text: &str) -> io::Result<()> {
    writeln!(io::stdout(), "{}", printable::line(text))
}

/// Prints text whose line breaks are meant, such as a table.
pub fn write_lines(text: &str) -> io::Result<()> {
    writeln!(io::stdout(), "{}", printable::lines(text))
}
