//! Prints results, warnings and errors. Text that others have written is escaped on its way to the terminal.

#[macro_use]
pub(crate) mod stdout;

pub(crate) mod format;
pub(crate) mod pretty;
pub(crate) mod warning;
