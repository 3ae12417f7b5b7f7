//! The HTTPS proxy of an entry node. See `docs/internals/routes.md`.
//!
//! The crate has both ends of the `control` socket. The daemon runs the `supervisor`, which starts, feeds and replaces the proxy.
//! The proxy's own `process` runs the `server`.
//!
//! Invariant: the proxy needs neither the daemon nor a manager to keep serving.

mod control;
mod process;
mod server;
mod supervisor;

pub use process::run_if_invoked;
#[cfg(any(test, feature = "fuzzing"))]
pub use server::fuzzing;
pub use supervisor::{Config, Proxy, Routes, stop};
