//! Reads and writes what the store says about copies. Nothing here does I/O.
//!
//! A `group` is the volumes that are copied together, and `destination` finds the nodes that could take it. `side_copies`
//! are all copies but the current one, such as those of `standbys`. If several copies could be current, `choice` leaves the
//! decision to a person. `per_node` is the data that no group has.

pub(crate) mod choice;
pub(crate) mod destination;
pub(crate) mod group;
pub(crate) mod per_node;
pub(crate) mod side_copies;
pub(crate) mod standbys;
