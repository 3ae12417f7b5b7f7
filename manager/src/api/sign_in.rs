//! Lets people sign in to the dashboard through OIDC. See `docs/internals/oidc.md`.
//!
//! `providers` serves the admins' calls, whose input `settings` checks. `flow` serves the browsers' calls.

mod flow;
mod providers;
mod settings;
mod warnings;

pub use self::flow::SignIn;
pub use self::providers::Providers;
