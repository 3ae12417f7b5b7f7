//! Prints lines to standard output and returns write errors instead of panicking.
//!
//! `println!` panics when the reader of standard output is gone, as in `swarmctl … | head`. With the default
//! action for SIGPIPE the program would end quietly, but also when the connection to the daemon breaks, where
//! `idempotent` must send the request again. So SIGPIPE stays ignored, as Rust sets it, and `main` turns a
//! broken pipe into an exit code.

use std::fmt;
use std::io::{self, Write as _};

/// Like `println!`, but returns the error of a failed write.
macro_rules! try_println {
    () => { $crate::stdout::write_line(format_args!("")) };
    ($($text:tt)+) => { $crate::stdout::write_line(format_args!($($text)+)) };
}

pub fn write_line(text: fmt::Arguments<'_>) -> io::Result<()> {
    writeln!(io::stdout(), "{text}")
}
