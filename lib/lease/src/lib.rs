//! The protocol that cuts off a lost writer before a standby replaces it. See `docs/internals/standbys.md#leases-and-fencing`.
//!
//! The node with the live data is the [`Holder`] of a lease. The managers and the standby are each a
//! [`Grantor`], and either renews it. The [`promotion`] of the standby revokes it at both, and waits it out.
//!
//! This crate does no I/O and reads no clock, so that the daemon and the simulation run the same code.
//!
//! Invariant: while both grantors are armed, the holder's fence closes within one lease of its last request
//! that was granted.

mod grantor;
mod holder;
pub mod promotion;
mod timing;

pub use grantor::{Answer, Arming, Cause, Grantor, Request, Verdict};
pub use holder::{Both, Fence, Holder};
pub use timing::Timing;
