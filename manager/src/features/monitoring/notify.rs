//! Sends the swarm's problems, and their ends, to people. See `docs/internals/problems.md`.
//!
//! `service` manages the targets. On the leader, the `notifier` runs a `worker` for each of them, which asks
//! `changes` what is due and hands the messages to the target's `receiver`.
//!
//! Invariant: a target's URL appears in no answer, error or log line.

mod changes;
mod chat;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod mail;
mod message;
mod notices;
mod notifier;
mod receiver;
mod service;
#[cfg(test)]
mod tests;
mod webhook;
mod worker;

pub use notifier::run;
pub use service::Notifications;
