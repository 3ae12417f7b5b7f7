//! Promotes a standby when its source is lost, once the old tasks are cut off. See `docs/internals/standbys.md#leases-and-fencing`.
//!
//! | module | job |
//! |---|---|
//! | `handover` | follows the last refresh of a machine that shuts down |
//! | `status` | judges a group's failover, for the loop and for people |
//! | `planner` | issues and revokes leases, and starts promotions |
//! | `service` | answers the nodes that hold and renew leases |

mod handover;
pub mod planner;
pub mod service;
pub mod status;
#[cfg(test)]
mod tests;
