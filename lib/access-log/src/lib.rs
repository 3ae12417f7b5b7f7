//! The access log of an entry node. See `docs/internals/routes.md#traffic`.
//!
//! The proxy writes a [`Record`] for a request. The daemon's [`Reader`] finds the records that pass a [`Filter`],
//! and clients display them.

mod filter;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod reader;
mod record;

pub use filter::{Filter, names_route};
pub use reader::Reader;
pub use record::Record;

pub const FILE: &str = "access.log";
/// The name that a full [`FILE`] gets.
pub const PREVIOUS_FILE: &str = "access.log.1";
