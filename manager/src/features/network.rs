//! Tells nodes what they need to carry traffic, and finds out why traffic does not arrive.
//!
//! The `directory` describes the overlays, `underlay` the WireGuard tunnels below them, and `routes` the HTTPS
//! names in front of them. `diagnosis` compares all three with what the nodes observe.

pub(crate) mod diagnosis;
pub(crate) mod directory;
mod remedy;
pub(crate) mod routes;
pub(crate) mod underlay;
