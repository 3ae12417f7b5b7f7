//! Serves the dashboard on this manager while the swarm's settings ask for it.

use std::sync::Arc;
use std::time::Duration;

use dashboard::{Server, Site};
use identity::Credentials;
use manager::{DashboardLink, Served};
use proto::account::DashboardStatus;
use proto::model::{Dashboard, NodeId};
use raft_store::Store;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

/// The time until a port that was taken is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

pub struct DashboardServer {
    pub link: DashboardLink,
    /// The manager's services for remote clients.
    pub api: Routes,
    pub credentials: Credentials,
    pub store: Store,
    pub node: NodeId,
}

impl DashboardServer {
    pub async fn run(self, stop: CancellationToken) {
        let mut changes = self.link.settings.clone();
        loop {
            let settings = changes.borrow_and_update().clone();
            let serving = async {
                Box::pin(self.serve(settings.as_ref()?)).await;
                Some(())
            };
            tokio::select! {
                () = stop.cancelled() => return,
                Ok(()) = changes.changed() => {}
                Some(()) = serving => {}
            }
        }
    }

    /// Returns when it is time to listen anew.
    async fn serve(&self, settings: &Dashboard) {
        let mut renewals = self.credentials.subscribe();
        match Server::bind(settings, self.credentials.current().identity()).await {
            Ok(server) => {
                self.report(settings, server.fingerprint().to_owned(), String::new());
                tokio::select! {
                    () = server.serve(self.site(settings)) => {}
                    _ = renewals.changed() => {}
                }
            }
            Err(error) => {
                self.report(settings, String::new(), error.to_string());
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn report(&self, settings: &Dashboard, fingerprint: String, error: String) {
        if !error.is_empty() && self.link.served.borrow().status.error != error {
            tracing::warn!("{error}");
        }
        let status = DashboardStatus { listen_addr: settings.listen.to_string(), fingerprint, error };
        self.link.served.send_replace(Served { version: settings.meta.version, status });
    }

    fn site(&self, settings: &Dashboard) -> Site {
        let (store, own, listen) = (self.store.clone(), self.node.clone(), settings.listen);
        let other_origins = move || {
            let others = store
                .membership()
                .members()
                .into_iter()
                .filter(|it| it.node_id != own && !listen.ip().is_loopback());
            others
                .filter_map(|member| {
                    Some(format!("https://{}:{}", member.addr.rsplit_once(':')?.0, listen.port()))
                })
                .collect()
        };
        Site { api: self.api.clone(), other_origins: Arc::new(other_origins) }
    }
}
