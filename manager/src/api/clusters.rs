//! The cluster object: the settings of the swarm, its root CA and its tokens. The CA's key never leaves the managers.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use identity::{RootCa, RootCertificate, RootDigest, UnlockKey, root_ca};
use proto::capabilities::Capability;
use proto::model::{AcmeConfig, Cluster, ProxyConfig, Sensitive};
use proto::wire::{
    self, GetClusterRequest, GetClusterResponse, KeyRotation, ListClustersRequest, ListClustersResponse,
    UpdateClusterRequest, UpdateClusterResponse,
};
use raft_store::{Tables, Transaction};
use tonic::Status;
use zeroize::Zeroizing;

use super::filter::common;
use super::legacy::Client;
use super::{Control, write};
use crate::error::{Error, status};
use crate::features::ca::join_token;
use crate::features::ca::settings::{self, NextRoot};
use crate::features::network::underlay;
use crate::rules::capabilities;
use crate::rules::edit::task_policy;
use crate::rules::routes::{acme_secrets, default_certificate};
use crate::rules::validate::{self, limits};

/// A root certificate that an operator gives must still be valid for a year, as in Docker.
const MIN_ROOT_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);
/// The largest certificate or key in PEM.
const MAX_PEM_BYTES: usize = 64 << 10;

pub(super) async fn get(api: &Control, request: GetClusterRequest) -> Result<GetClusterResponse, Status> {
    let view = api.store.view();
    let cluster = find(&view, &request.cluster_id)?;
    Ok(GetClusterResponse { cluster: Some(without_secrets(cluster)) })
}

pub(super) async fn list(
    api: &Control,
    request: ListClustersRequest,
) -> Result<ListClustersResponse, Status> {
    let view = api.store.view();
    let filters = request.filters.unwrap_or_default();
    let clusters = view.cluster().into_iter().filter(|cluster| {
        let annotations = &cluster.spec.annotations;
        common!(filters).matches(cluster.id.as_str(), &annotations.name, &annotations.labels)
    });

    let mut clusters = Vec::from_iter(clusters.map(|cluster| without_secrets(cluster)));
    if request.without_join_tokens {
        clusters.iter_mut().flat_map(|cluster| &mut cluster.root_ca).for_each(|root| root.join_tokens = None);
    }
    Ok(ListClustersResponse { clusters })
}

pub(super) async fn update(
    api: &Control,
    client: Client,
    request: UpdateClusterRequest,
) -> Result<UpdateClusterResponse, Status> {
    let version = request.cluster_version.unwrap_or_default().index;
    let now = api.clock.now();
    let next_root = request.spec.as_ref().map(|spec| given_root(spec, now)).transpose()?.flatten();
    let current = api.store.view().cluster().cloned();
    let mut spec = validate::changed_cluster(request.spec, current.as_ref().map(|cluster| &cluster.spec))?;
    let rotation = request.rotation.unwrap_or_default();
    let expected = |tables: &Tables| {
        let cluster = find(tables, &request.cluster_id)?;
        if cluster.meta.version != version {
            return Err(Error::OutOfSequence { kind: "cluster", id: cluster.id.to_string() });
        }
        Ok(Arc::clone(cluster))
    };
    let cluster = expected(&api.store.view())?;
    if spec.annotations.name != cluster.spec.annotations.name {
        let remedy = format!("a cluster keeps its name, which is {:?}", cluster.spec.annotations.name);
        return Err(Error::invalid("spec.annotations.name", &spec.annotations.name, remedy).into());
    }
    if !client.can(Capability::TaskPolicy) {
        spec.task_policy = cluster.spec.task_policy;
    }
    spec.acme = next_acme(api, &client, &cluster.spec.acme, spec.acme).await?;
    if !client.can(Capability::RouteOptions) {
        spec.proxy = cluster.spec.proxy.clone();
    }
    // A client of 0.5 cannot send back that an admin has chosen the plain underlay.
    if !client.can(Capability::Underlay) || (spec.underlay.is_none() && !cluster.spec.uses_wireguard()) {
        spec.underlay = cluster.spec.underlay;
    }
    if spec.uses_wireguard() && !cluster.spec.uses_wireguard() {
        underlay::admission::check_switch(&api.store.view())?;
    }
    let prepared = settings::prepare(&cluster, spec, next_root, &api.signers, now).await?;
    let updated = write::once(&api.store, &api.actor, rand::random(), |tx, _| {
        task_policy::check_change(tx, expected(tx)?.spec.task_policy, prepared.spec.task_policy)?;
        if prepared.spec.acme != cluster.spec.acme {
            acme_secrets::check_config(tx, &prepared.spec.acme)?;
        }
        check_proxy_change(tx, &cluster.spec.proxy, &prepared.spec.proxy)?;
        let mut cluster = prepared.clone();
        rotate_join_tokens(&mut cluster, rotation)?;
        update_unlock_key(&mut cluster, rotation)?;
        tx.update(cluster);
        Ok(())
    });
    updated.await.map_err(status)?;
    Ok(update_response(&api.store.view(), &cluster))
}

fn update_response(view: &Tables, before: &Cluster) -> UpdateClusterResponse {
    let after = view.cluster();
    let has_new_certificate = after
        .is_some_and(|after| after.spec.proxy.default_certificate != before.spec.proxy.default_certificate);

    UpdateClusterResponse {
        cluster: after.map(|cluster| without_secrets(cluster)),
        warnings: Vec::from_iter(default_certificate::warning(view).filter(|_| has_new_certificate)),
    }
}

/// Keeps the settings that `client` does not know, and refuses the ones that the managers cannot carry out.
async fn next_acme(
    api: &Control,
    client: &Client,
    current: &AcmeConfig,
    mut next: AcmeConfig,
) -> Result<AcmeConfig, Error> {
    if !client.can(Capability::CertificateControl) {
        next.external_account.clone_from(&current.external_account);
        next.dns_providers.clone_from(&current.dns_providers);
    }
    if !client.can(Capability::Routes) || next == *current {
        return Ok(current.clone());
    }

    capabilities::check(&api.store.view(), Capability::Routes)?;
    if next.secrets().next().is_some() {
        capabilities::check(&api.store.view(), Capability::CertificateControl)?;
    }
    if next.dns_providers.iter().any(|provider| !current.dns_providers.contains(provider)) {
        lego::check_installed().await.map_err(|error| Error::Precondition(error.to_string()))?;
    }
    Ok(next)
}

fn check_proxy_change(tx: &Transaction, current: &ProxyConfig, next: &ProxyConfig) -> Result<(), Error> {
    if next != current && *next != ProxyConfig::default() {
        capabilities::check_proxies(tx, Capability::RouteOptions)?;
    }

    match &next.default_certificate {
        Some(name) if next.default_certificate != current.default_certificate => {
            default_certificate::check_choice(tx, name)
        }
        _ => Ok(()),
    }
}

/// Reads the root CA that the operator gives with the settings; it is not kept there. Without its key, only an external
/// CA can sign for it.
fn given_root(spec: &wire::ClusterSpec, now: SystemTime) -> Result<Option<NextRoot>, Error> {
    let Some(ca) = &spec.ca_config else { return Ok(None) };
    let field = |name: &str| format!("spec.ca_config.{name}");
    let refused = |name: &str, reason: String| Error::Refused { field: field(name), reason };
    match (ca.signing_ca_cert.is_empty(), ca.signing_ca_key.is_empty()) {
        (true, true) => return Ok(None),
        (false, _) => {}
        (true, false) => {
            return Err(refused("signing_ca_cert", "the certificate of the key must be given, too".into()));
        }
    }
    limits::size("spec.ca_config.signing_ca_cert", ca.signing_ca_cert.len(), MAX_PEM_BYTES)?;
    limits::size("spec.ca_config.signing_ca_key", ca.signing_ca_key.len(), MAX_PEM_BYTES)?;
    let text = |name: &str, pem: &[u8]| {
        String::from_utf8(pem.to_vec()).map(Zeroizing::new).map_err(|_| refused(name, "it is not PEM".into()))
    };
    let certificate = text("signing_ca_cert", &ca.signing_ca_cert)?;
    // The text of the root certificate is public: a node asks for it before it shows its token.
    if certificate.contains("PRIVATE KEY-----") {
        let reason =
            "it has a private key in it, which anyone could then read: put the key in a file of its own";
        return Err(refused("signing_ca_cert", reason.into()));
    }
    let key = text("signing_ca_key", &ca.signing_ca_key)?;
    let next = if key.is_empty() {
        RootCertificate::from_pem(&certificate).map(NextRoot::External).map_err(root_ca::Error::Root)
    } else {
        RootCa::from_pem(&certificate, &key).map(NextRoot::Own)
    };
    let next = next.map_err(|error| match error {
        root_ca::Error::Root(error) => refused("signing_ca_cert", error.to_string()),
        error => refused("signing_ca_key", error.to_string()),
    })?;
    if !next.certificate().is_valid_until(now + MIN_ROOT_LIFETIME) {
        let reason = "one certificate is needed, and it must be valid for another year at least";
        return Err(refused("signing_ca_cert", reason.into()));
    }
    Ok(Some(next))
}

fn rotate_join_tokens(cluster: &mut Cluster, rotation: KeyRotation) -> Result<(), Error> {
    let root = RootDigest::of(&cluster.root_ca.cert);
    let tokens = &mut cluster.root_ca.join_tokens;
    if rotation.worker_join_token {
        tokens.worker = join_token::generate(root)?;
    }
    if rotation.manager_join_token {
        tokens.manager = join_token::generate(root)?;
    }
    Ok(())
}

/// The cluster has an unlock key exactly while the setting `auto_lock_managers` is on.
fn update_unlock_key(cluster: &mut Cluster, rotation: KeyRotation) -> Result<(), Error> {
    if !cluster.spec.auto_lock_managers {
        if rotation.manager_unlock_key {
            let remedy = "autolock is not turned on: `swarmctl swarm update --autolock` makes an unlock key";
            return Err(Error::Precondition(format!("there is no unlock key to rotate, as {remedy}")));
        }
        cluster.unlock_key = None;
    } else if cluster.unlock_key.is_none() || rotation.manager_unlock_key {
        let key = UnlockKey::generate();
        cluster.unlock_key = Some(Sensitive::new(key.expose_bytes().to_vec()));
    }
    Ok(())
}

/// The cluster without the keys that only managers may hold.
fn without_secrets(cluster: &Cluster) -> wire::Cluster {
    let mut cluster = wire::Cluster::from(cluster);
    cluster.network_bootstrap_keys.clear();
    cluster.unlock_keys.clear();
    cluster.replaced_nodes.clear();
    if let Some(root) = &mut cluster.root_ca {
        root.ca_key.clear();
        if let Some(rotation) = &mut root.root_rotation {
            rotation.ca_key.clear();
        }
    }
    cluster
}

fn find<'a>(tables: &'a Tables, id: &str) -> Result<&'a Arc<Cluster>, Error> {
    let cluster = tables.cluster().filter(|cluster| cluster.id.as_str() == id);
    cluster.ok_or_else(|| Error::not_found("cluster", id))
}
