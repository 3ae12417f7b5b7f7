//! One route of one service, with all that the proxy has prepared for its requests.

use std::sync::Arc;

use proto::model::Route;

use super::meter::Meter;
use super::service::Service;
use super::task_tls::TlsClient;

#[derive(Clone)]
pub struct Target {
    pub route: Route,
    pub service: Arc<Service>,
    pub meter: Arc<Meter>,
    pub task_tls: Option<Arc<TlsClient>>,
}
