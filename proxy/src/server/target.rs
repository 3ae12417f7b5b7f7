//! One route of one service, with all that the proxy has prepared for its requests.

use std::sync::Arc;

use proto::model::Route;

use super::meter::Meter;
use super::options::edits::Edits;
use super::options::gate::Gate;
use super::service::Service;
use super::task_tls::TlsClient;

#[derive(Clone)]
pub struct Target {
    pub route: Route,
    pub service: Arc<Service>,
    pub meter: Arc<Meter>,
    pub task_tls: Option<Arc<TlsClient>>,
    /// A request must pass all of these. Only a route that services share has more than one.
    pub gates: Vec<Arc<Gate>>,
    pub edits: Edits,
}

impl Target {
    /// Returns whether the route uses none of the `options`.
    pub const fn is_plain(&self) -> bool {
        self.gates.is_empty()
            && self.edits.is_empty()
            && self.route.redirect.is_none()
            && self.route.cors.is_none()
            && !self.route.strips_prefix
            && !self.route.compresses
    }
}
