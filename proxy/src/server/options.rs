//! The options of a route that decide who gets in, and that change its answers. See
//! `docs/internals/routes.md#options`.
//!
//! The table prepares a `gate` and the `edits` of each route. Every request passes `screening`. If its route has
//! options, `serve` then leads it through the `checkpoint`, to a task, and back.
//!
//! Invariant: a check that cannot decide refuses.

mod auth_server;
mod basic_auth;
mod checkpoint;
mod compression;
mod cors;
pub mod edits;
mod forward_auth;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod gate;
mod prefix;
mod rate;
mod redirect;
mod screening;
mod serve;
mod spelling;

pub use self::checkpoint::{Checkpoint, Denial};
pub use self::screening::screen;
pub use self::serve::serve;
