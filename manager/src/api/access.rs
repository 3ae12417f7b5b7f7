//! Decides who may make which call, and enforces that in front of every service. See
//! `docs/internals/access.md`.
//!
//! `table` has a row for each call, and a call without one is refused. `guard` sends a request one of two
//! ways:
//!
//! - Without a token, the connection identifies the caller, and `peers` decides by the call's path alone.
//! - With a token, only the token counts. `clients` finds it (`bearer`), and checks its role (`rule`), the
//!   object that the request names (`target`), what the call writes (`review`), and the answer (`redact`).

mod bearer;
mod call_limits;
mod callers;
mod changes;
mod clients;
mod complete;
mod denied;
mod guard;
mod messages;
mod peers;
mod redact;
pub(crate) mod request_size;
mod review;
pub(crate) mod rule;
mod table;
mod target;
mod visibility;

pub(crate) use bearer::Tokens;
pub use callers::Callers;
pub use denied::{Denied, REMOVED};
pub(crate) use guard::Guard;
pub(crate) use messages::MAX_BYTES as MAX_REQUEST_BYTES;
pub use rule::Call;
pub use table::{Membership, Rule, paths, rule};
