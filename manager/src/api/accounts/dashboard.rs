//! Switches the dashboard on and off. The daemon serves it, and reports whether it can.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use identity::web::Bundle;
use proto::account::{DashboardStatus, SetDashboardRequest};
use proto::capabilities::Capability;
use proto::model::{Dashboard, Sensitive, TokenKind};
use raft_store::{Actor, Store};
use tokio::sync::watch;
use tonic::Status;

use super::{Accounts, tokens};
use crate::error::{self, Error};
use crate::rules::capabilities;
use crate::rules::validate::limits;

const ID: &str = "default";
const MAX_PEM_BYTES: usize = 64 << 10;
const SERVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The daemon's side.
#[derive(Clone)]
pub struct DashboardLink {
    /// `None` while it is switched off.
    pub settings: watch::Receiver<Option<Arc<Dashboard>>>,
    pub served: watch::Sender<Served>,
}

#[derive(Clone, Debug, Default)]
pub struct Served {
    /// The version of the settings that the daemon has tried last.
    pub version: u64,
    pub status: DashboardStatus,
}

pub(super) async fn status(accounts: &Accounts) -> DashboardStatus {
    let Some(settings) = accounts.store.view().dashboard().cloned() else {
        return DashboardStatus::default();
    };
    let mut served = accounts.served.clone();
    let applied = served.wait_for(|served| served.version >= settings.meta.version);
    match tokio::time::timeout(SERVE_TIMEOUT, applied).await {
        Ok(Ok(served)) => served.status.clone(),
        _ => DashboardStatus {
            listen_addr: settings.listen.to_string(),
            error: "this manager has not started the dashboard: see its log".into(),
            ..Default::default()
        },
    }
}

pub(super) async fn set(
    accounts: &Accounts,
    actor: &Actor,
    request: SetDashboardRequest,
) -> Result<DashboardStatus, Status> {
    let before = write(&accounts.store, actor, check(request)?.as_ref()).await?;
    let status = status(accounts).await;
    if status.error.is_empty() {
        return Ok(status);
    }
    write(&accounts.store, actor, before.as_deref()).await?;
    Err(Error::Precondition(status.error).into())
}

fn check(
    SetDashboardRequest { listen_addr, tls_pem }: SetDashboardRequest,
) -> Result<Option<Dashboard>, Error> {
    if listen_addr.is_empty() {
        return Ok(None);
    }
    limits::size("tls_pem", tls_pem.len(), MAX_PEM_BYTES)?;
    // The daemon reports a file that it cannot load, but would serve a certificate that browsers reject.
    if let Ok(bundle) = Bundle::from_pem(&tls_pem) {
        bundle.check_usable(SystemTime::now()).map_err(|flaw| Error::Precondition(flaw.to_string()))?;
    }

    let is_on_every_manager =
        |addr: &SocketAddr| addr.port() > 0 && (addr.ip().is_unspecified() || addr.ip().is_loopback());
    let Some(listen) = listen_addr.parse().ok().filter(is_on_every_manager) else {
        let remedy =
            "every manager listens there, so it must be 0.0.0.0, [::] or a loopback address, with a port";
        return Err(Error::invalid("listen", listen_addr, remedy));
    };
    Ok(Some(Dashboard { id: ID.into(), meta: Default::default(), listen, tls_pem: Sensitive::new(tls_pem) }))
}

/// Returns the settings before.
async fn write(
    store: &Store,
    actor: &Actor,
    settings: Option<&Dashboard>,
) -> Result<Option<Arc<Dashboard>>, Status> {
    store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let written = store.update(actor, |tx| {
        let before = tx.dashboard().cloned();
        before.iter().for_each(|before| tx.remove(&before.id));
        match settings {
            Some(settings) => {
                capabilities::check(tx, Capability::Accounts)?;
                check_port(tx, settings.listen)?;
                tx.create(settings.clone());
            }
            None => tokens::remove_where(tx, |token| token.kind != TokenKind::Api),
        }
        Ok(before)
    });
    written.await.map_err(error::status)
}

/// The routing mesh would send the browsers, and so their sessions, to that service.
fn check_port(tables: &raft_store::Tables, listen: SocketAddr) -> Result<(), Error> {
    let port = proto::model::Port { protocol: proto::model::Protocol::Tcp, number: listen.port() };
    match tables.services().by_port(port).next() {
        Some(service) => Err(Error::invalid(
            "listen",
            listen,
            format!("service {} publishes this port: choose another one", service.name()),
        )),
        None => Ok(()),
    }
}
