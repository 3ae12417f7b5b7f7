//! The web pages that managers serve. See `docs/internals/dashboard.md`.
//!
//! ```text
//! GET /view/services/web
//!   server.rs           accepts the connection
//!   router.rs           checks the origin, and chooses the page
//!   api.rs              calls the manager with the browser's token
//!   pages/service.rs    renders the answers, with the pieces in parts/
//!   assets/app.js       merges the result into the document
//! ```
//!
//! Invariant: this crate has no rights of its own, and text from the swarm reaches a page only through `maud`, which escapes it.

mod actions;
mod address;
mod api;
mod assets;
mod data;
mod data_objects;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod layout;
mod log_stream;
mod log_view;
mod login;
mod node_api;
mod pages;
mod parts;
mod response;
mod router;
mod server;
mod terminal;
#[cfg(test)]
mod tests;
mod visit;
mod webhook;

use std::sync::Arc;

use tonic::service::Routes;

pub use self::server::{Error, Server};

#[derive(Clone)]
pub struct Site {
    /// The manager's services for remote clients.
    pub api: Routes,
    /// The dashboard on the other managers, each as `https://host:port`.
    pub other_origins: Arc<dyn Fn() -> Vec<String> + Send + Sync>,
}
