//! Reads the requests that create, join and change a swarm.

use proto::local::{InitRequest, JoinRequest};
use proto::model::RaftConfig;
use proto::wire::{self, external_ca::CaProtocol};
use serde::de::DeserializeOwned;

use super::{AVAILABILITIES, Error, Object, driver, unless_default};
use crate::labels;

/// Docker's client sends this unless the user names another address. Without one, the node also listens on IPv6 if it
/// advertises such an address.
const DEFAULT_LISTEN_ADDR: &str = "0.0.0.0:2377";

pub fn init(json: &Object<'_>) -> Result<InitRequest, Error> {
    let mut spec = wire::ClusterSpec { raft: Some(RaftConfig::default().into()), ..Default::default() };
    change_cluster(&json.object("Spec")?, &mut spec)?;
    spec.encryption_config.get_or_insert_default().auto_lock_managers |=
        json.get::<bool>("AutoLockManagers")?;
    Ok(InitRequest {
        advertise_addr: json.get("AdvertiseAddr")?,
        listen_addr: listen_addr(json)?,
        data_path_addr: json.get("DataPathAddr")?,
        data_path_port: json.get("DataPathPort")?,
        default_addr_pool: json.get("DefaultAddrPool")?,
        default_addr_pool_mask_length: json.get("SubnetSize")?,
        spec: Some(spec),
        availability: json.choice("Availability", &AVAILABILITIES)?.unwrap_or_default(),
        force_new_cluster: json.get("ForceNewCluster")?,
    })
}

pub fn join(json: &Object<'_>) -> Result<JoinRequest, Error> {
    Ok(JoinRequest {
        remote_addrs: json.get("RemoteAddrs")?,
        token: json.get::<String>("JoinToken")?.trim().to_owned(),
        listen_addr: listen_addr(json)?,
        advertise_addr: json.get("AdvertiseAddr")?,
        data_path_addr: json.get("DataPathAddr")?,
        availability: json.choice("Availability", &AVAILABILITIES)?.unwrap_or_default(),
    })
}

fn listen_addr(json: &Object<'_>) -> Result<String, Error> {
    Ok(json.optional("ListenAddr")?.filter(|addr: &String| addr != DEFAULT_LISTEN_ADDR).unwrap_or_default())
}

/// Changes the settings that the JSON has, and leaves the others.
pub fn change_cluster(json: &Object<'_>, spec: &mut wire::ClusterSpec) -> Result<(), Error> {
    if json.object("Labels")?.is_present() {
        labels::apply_to_swarm(json, spec)?;
    }
    if let Some(limit) = json.object("Orchestration")?.optional("TaskHistoryRetentionLimit")? {
        spec.orchestration = Some(wire::OrchestrationConfig { task_history_retention_limit: limit });
    }
    if let Some(period) = json.object("Dispatcher")?.duration("HeartbeatPeriod")?.and_then(unless_default) {
        spec.dispatcher = Some(wire::DispatcherConfig { heartbeat_period: Some(period) });
    }
    if let Some(auto_lock_managers) = json.object("EncryptionConfig")?.optional("AutoLockManagers")? {
        spec.encryption_config = Some(wire::EncryptionConfig { auto_lock_managers });
    }
    if let Some(log_driver) = json.object("TaskDefaults")?.nested("LogDriver", driver)? {
        spec.task_defaults = Some(wire::TaskDefaults { log_driver });
    }
    json.nested("Raft", |json| change_raft(json, spec.raft.get_or_insert_default()))?;
    json.nested("CAConfig", |json| change_ca(json, spec.ca_config.get_or_insert_default()))?;
    Ok(())
}

fn change_raft(json: &Object<'_>, raft: &mut wire::RaftConfig) -> Result<(), Error> {
    raft.keep_old_snapshots = json.optional("KeepOldSnapshots")?.unwrap_or(raft.keep_old_snapshots);
    set(json, "SnapshotInterval", &mut raft.snapshot_interval)?;
    set(json, "LogEntriesForSlowFollowers", &mut raft.log_entries_for_slow_followers)?;
    set(json, "HeartbeatTick", &mut raft.heartbeat_tick)?;
    set(json, "ElectionTick", &mut raft.election_tick)
}

fn change_ca(json: &Object<'_>, ca: &mut wire::CaConfig) -> Result<(), Error> {
    let external = |json: &Object<'_>| {
        Ok(wire::ExternalCa {
            protocol: json.choice("Protocol", &[("cfssl", CaProtocol::Cfssl)])?.unwrap_or_default(),
            url: json.get("URL")?,
            options: json.get("Options")?,
            ca_cert: json.get::<String>("CACert")?.into_bytes(),
        })
    };
    ca.node_cert_expiry = json.duration("NodeCertExpiry")?.and_then(unless_default).or(ca.node_cert_expiry);
    // Docker's clients leave out a list that they have emptied.
    ca.external_cas = json.each("ExternalCAs", external)?;
    ca.signing_ca_cert = json.get::<String>("SigningCACert")?.into_bytes();
    ca.signing_ca_key = json.get::<String>("SigningCAKey")?.into_bytes();
    set(json, "ForceRotate", &mut ca.force_rotate)
}

/// Docker's clients send 0 for a number that they do not set.
fn set<T: DeserializeOwned + Default + PartialEq>(
    json: &Object<'_>,
    name: &str,
    field: &mut T,
) -> Result<(), Error> {
    if let Some(value) = unless_default(json.get(name)?) {
        *field = value;
    }
    Ok(())
}
