//! Promotes a standby when its source is lost, once the old tasks are cut off. See `docs/internals/fencing.md`.
//!
//! | module | job |
//! |---|---|
//! | `obstacles` | says which groups cannot have a lease |
//! | `handover` | follows the last refresh of a machine that shuts down |
//! | `status` | judges a group's failover, for the loop and for people |
//! | `planner` | issues and revokes leases, and starts promotions |
//! | `service` | answers the nodes that hold and renew leases |
//! | `fence` | cuts off the old tasks, as a step of each forced promotion |

pub mod fence;
mod handover;
pub mod obstacles;
pub mod planner;
pub mod service;
pub mod status;
#[cfg(test)]
mod tests;
