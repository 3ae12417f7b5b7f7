//! The receiving side: applies passes to side copies, and trusts nothing that the sender says.

mod apply;
mod group;
mod journal;
mod next_point;
mod scan;
mod serve;
mod side_copy;

pub use apply::Applier;
pub use group::{Group, Mode};
pub use serve::receive;
pub use side_copy::SideCopy;
