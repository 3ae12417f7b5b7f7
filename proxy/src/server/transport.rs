//! Says which connections may carry a request to a task.

use std::sync::Arc;

use super::dedicated::Dedicated;
use super::dial::Profile;

#[derive(Clone)]
pub struct Transport {
    pub profile: Profile,
    /// The client's own connections, if the request must not use the shared ones.
    pub dedicated: Option<Arc<Dedicated>>,
}

impl Transport {
    /// Shared connections with HTTP/1.1, for a small request.
    pub const fn plain(port: u16) -> Self {
        let profile = Profile { port, is_http2: false, is_streaming: false, proxy_header: None, tls: None };
        Self { profile, dedicated: None }
    }

    /// Returns whether the task may have tied a login to the connection.
    pub fn has_login(&self) -> bool {
        self.dedicated.as_ref().is_some_and(|dedicated| dedicated.has_login())
    }
}
