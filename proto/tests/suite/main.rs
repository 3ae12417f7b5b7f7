//! Messages and the typed model, and the way between them.

#![allow(clippy::unwrap_used, reason = "tests")]

mod arbitrary;
mod conversion;
mod groups;
mod interface;
mod round_trip;
mod routes_and_rules;
mod sizes;
