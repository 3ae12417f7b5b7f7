//! Takes requests to renew and revoke the certificates of routes, and to rotate the internal CA.

use std::collections::BTreeSet;
use std::time::SystemTime;

use proto::capabilities::Capability;
use proto::model::{HostName, Tls};
use proto::route::certificates_server::Certificates;
use proto::route::{HostSelection, Renewals, RootRequest};
use raft_store::{Actor, Tables, Transaction};
use tonic::{Request, Response, Status};

use super::Control;
use crate::error::{Error, status};
use crate::features::network::routes::internal_ca;
use crate::features::network::routes::renewals::{self, Refusal};
use crate::infra::caller;
use crate::rules::capabilities;
use crate::rules::routes::settings::wall_time;
use crate::rules::validate::limits;

/// Each host name rewrites its certificate, and an entry of the log has a limited size.
const HOSTS_PER_TRANSACTION: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Renew,
    Revoke,
}

impl Action {
    fn apply(self, tx: &mut Transaction, host: &HostName, now: SystemTime) -> Result<(), Refusal> {
        match self {
            Self::Renew => renewals::renew(tx, host),
            Self::Revoke => renewals::revoke(tx, host, now),
        }
    }
}

#[compile_once::async_trait]
impl Certificates for Control {
    async fn renew(&self, request: Request<HostSelection>) -> Result<Response<Renewals>, Status> {
        record(self, &caller::actor(&request), request.get_ref(), Action::Renew).await.map(Response::new)
    }

    async fn revoke(&self, request: Request<HostSelection>) -> Result<Response<Renewals>, Status> {
        record(self, &caller::actor(&request), request.get_ref(), Action::Revoke).await.map(Response::new)
    }

    async fn get_renewals(&self, request: Request<HostSelection>) -> Result<Response<Renewals>, Status> {
        // A replica that lacks the request would report it as done.
        self.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let hosts = select(&self.store.view(), request.get_ref())?;
        Ok(Response::new(progress(self, &hosts)))
    }

    async fn prepare_root(&self, request: Request<RootRequest>) -> Result<Response<Renewals>, Status> {
        let actor = caller::actor(&request);
        let prepared = self.store.update(&actor, |tx| {
            capabilities::check(tx, Capability::CertificateControl)?;
            internal_ca::prepare(tx, now(self))
        });
        prepared.await.map_err(status)?;
        Ok(Response::new(Renewals::default()))
    }

    async fn rotate_root(&self, request: Request<RootRequest>) -> Result<Response<Renewals>, Status> {
        self.store.update(&caller::actor(&request), internal_ca::rotate).await.map_err(status)?;

        let view = self.store.view();
        let routes = view.routes().hosts().filter_map(|host| view.routes().certifying(host));
        let hosts = routes.filter(|route| route.tls == Tls::Internal).map(|route| &route.host);
        Ok(Response::new(progress(self, hosts)))
    }
}

/// Writes nothing if a host that was named is refused. With `all`, such a host gets a warning instead.
async fn record(
    api: &Control,
    actor: &Actor,
    selection: &HostSelection,
    action: Action,
) -> Result<Renewals, Status> {
    let now = now(api);
    let mut trial = Transaction::trial_on(api.store.view(), now);
    capabilities::check(&trial, Capability::CertificateControl)?;

    let mut hosts = Vec::new();
    let mut warnings = Vec::new();
    for host in select(&trial, selection)? {
        let left_out = match action.apply(&mut trial, &host, now) {
            Ok(()) => {
                hosts.push(host.clone());
                renewals::irrevocable(&trial, &host).filter(|_| action == Action::Revoke)
            }
            Err(refusal) if !selection.all => return Err(refuse(&host, &refusal).into()),
            Err(Refusal::NoRoute | Refusal::NothingToRevoke) => None,
            Err(refusal) => Some(refusal),
        };
        warnings.extend(left_out.map(|refusal| format!("{host} keeps its key, because {refusal}")));
    }

    for batch in hosts.chunks(HOSTS_PER_TRANSACTION) {
        let written = api.store.update(actor, |tx| {
            batch
                .iter()
                .try_for_each(|host| action.apply(tx, host, now).map_err(|refusal| refuse(host, &refusal)))
        });
        written.await.map_err(status)?;
    }

    if action == Action::Revoke {
        warnings.extend(renewals::leave_out_unissued(&trial, &mut hosts, now));
    }
    Ok(Renewals { warnings, ..progress(api, &hosts) })
}

fn select(tables: &Tables, selection: &HostSelection) -> Result<BTreeSet<HostName>, Error> {
    if selection.all != selection.hosts.is_empty() {
        return Err(Error::Refused { field: "hosts".into(), reason: "give either host names or all".into() });
    }
    if selection.all {
        return Ok(tables.host_certificates().iter().map(|certificate| certificate.id.clone()).collect());
    }

    limits::count("hosts", selection.hosts.len())?;
    let parse = |text: &String| {
        HostName::parse(text).map_err(|error| Error::invalid("host", text, error.to_string()))
    };
    selection.hosts.iter().map(parse).collect()
}

fn refuse(host: &HostName, refusal: &Refusal) -> Error {
    Error::Precondition(format!("{host}: {refusal}"))
}

fn progress<'a>(api: &Control, hosts: impl IntoIterator<Item = &'a HostName>) -> Renewals {
    let view = api.store.view();
    let now = now(api);
    let hosts = hosts.into_iter().map(|host| renewals::progress(&view, host, now));
    Renewals { hosts: hosts.collect(), warnings: Vec::new() }
}

fn now(api: &Control) -> SystemTime {
    wall_time(&api.store.view(), &api.store.wall_clock(), api.clock.now())
}
