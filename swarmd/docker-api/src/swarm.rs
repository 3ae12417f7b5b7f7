//! Creates, joins, changes and leaves a swarm.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use docker_json::answer::cluster as json;
use docker_json::read::{self, Object};
use http::StatusCode;
use identity::certificate::Issuer;
use proto::local::info_response::State;
use proto::local::{InfoRequest, LeaveRequest, UnlockRequest};
use proto::model::{Cluster, TlsInfo};
use proto::wire::{ClusterSpec, GetUnlockKeyRequest, KeyRotation, UpdateClusterRequest};

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

pub async fn inspect(daemon: &Daemon) -> Answer {
    let cluster = daemon.cluster_with_join_tokens().await?;
    let join_tokens = Some(docker_json::cluster::join_tokens(&cluster));
    Ok(response::json(&json::Cluster { join_tokens, ..describe(&cluster) }))
}

/// Contains no join tokens.
pub fn describe(cluster: &Cluster) -> json::Cluster {
    let root = &cluster.root_ca;
    // During a rotation the new root signs. Clients follow it by comparing the issuers of the nodes with this one.
    let signing = root.rotation.as_ref().map_or(&root.cert, |rotation| &rotation.cert);
    let issuer = Issuer::of_root(&String::from_utf8_lossy(signing));
    let (issuer_subject, issuer_public_key) =
        issuer.map(|issuer| (issuer.subject, issuer.public_key)).unwrap_or_default();
    let tls = TlsInfo { trust_root: root.cert.clone(), issuer_subject, issuer_public_key };
    json::Cluster { tls_info: Some(tls_info(&tls)), ..docker_json::cluster::info(cluster) }
}

pub fn tls_info(tls: &TlsInfo) -> json::TlsInfo {
    json::TlsInfo {
        trust_root: String::from_utf8_lossy(&tls.trust_root).into(),
        cert_issuer_subject: STANDARD.encode(&tls.issuer_subject),
        cert_issuer_public_key: STANDARD.encode(&tls.issuer_public_key),
    }
}

pub async fn init(daemon: &Daemon, mut request: Request) -> Answer {
    let body = request.json().await?;
    let json = Object::new(&body)?;
    let init = read::init(&json)?;
    check_listen_addr(daemon, &json, init.force_new_cluster).await?;

    let node = daemon.node().init(init).await.map_err(Error::of_node)?.into_inner().node_id;
    Ok(response::json(&node))
}

pub async fn join(daemon: &Daemon, mut request: Request) -> Answer {
    let body = request.json().await?;
    let json = Object::new(&body)?;
    let join = read::join(&json)?;
    check_listen_addr(daemon, &json, false).await?;

    daemon.node().join(join).await.map_err(Error::of_node)?;
    Ok(response::empty(StatusCode::OK))
}

/// As in Docker, a node that is in a swarm says that first, unless the request is meant for such a node.
async fn check_listen_addr(daemon: &Daemon, json: &Object<'_>, is_for_member: bool) -> Result<(), Error> {
    if !json.get::<String>("ListenAddr")?.is_empty() {
        return Ok(());
    }

    let state = daemon.node().info(InfoRequest::QUICK).await?.into_inner().state();
    if state != State::Inactive && !is_for_member {
        return Ok(());
    }
    Err(json.error("ListenAddr", "invalid empty address: use one such as 0.0.0.0:2377").into())
}

pub async fn leave(daemon: &Daemon, request: Request) -> Answer {
    daemon.node().leave(LeaveRequest { force: request.flag("force") }).await.map_err(Error::of_node)?;
    Ok(response::empty(StatusCode::OK))
}

pub async fn update(daemon: &Daemon, mut request: Request) -> Answer {
    let (json, cluster) = (request.json().await?, daemon.cluster().await?);
    let mut spec = ClusterSpec::from(&cluster.spec);
    read::change_cluster(&Object::new(&json)?, &mut spec)?;
    let update = UpdateClusterRequest {
        cluster_id: cluster.id.into(),
        cluster_version: Some(request.object_version()?),
        spec: Some(spec),
        rotation: Some(KeyRotation {
            worker_join_token: request.flag("rotateWorkerToken"),
            manager_join_token: request.flag("rotateManagerToken"),
            manager_unlock_key: request.flag("rotateManagerUnlockKey"),
        }),
    };
    daemon.control().update_cluster(update).await?;
    Ok(response::empty(StatusCode::OK))
}

pub async fn unlock_key(daemon: &Daemon) -> Answer {
    let key = daemon.ca().get_unlock_key(GetUnlockKeyRequest {}).await?.into_inner().unlock_key;
    let key =
        if key.is_empty() { String::new() } else { format!("SWMKEY-1-{}", STANDARD_NO_PAD.encode(key)) };
    Ok(response::json(&json::UnlockKey { unlock_key: key }))
}

pub async fn unlock(daemon: &Daemon, mut request: Request) -> Answer {
    let unlock_key = Object::new(&request.json().await?)?.get("UnlockKey")?;
    daemon.node().unlock(UnlockRequest { unlock_key }).await.map_err(Error::of_node)?;
    Ok(response::empty(StatusCode::OK))
}
