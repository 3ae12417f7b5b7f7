//! Keeps the tasks of a locked manager running.
//!
//! The node's private key is sealed on disk. If only the daemon has restarted, the kernel still has the key, and the worker
//! opens a session with another manager. Otherwise it has none, and serves the tasks from what it has saved.

use identity::Credentials;
use proto::model::{NodeId, Role, TlsInfo};
use tokio::sync::watch;
use worker::Worker;
use worker::own_address::{Known, OwnAddress};

use super::{Context, data_path, worker_config};
use crate::error::Error;
use crate::record;

/// Starts the worker of the locked node. It has to be stopped before the node is unlocked.
pub fn start_locked_worker(context: &Context, node: NodeId) -> Result<Worker, Error> {
    let record = record::load(&context.settings.data_root)?;
    if let (Some(record), Some((identity, root))) = (&record, context.certificates.load_from_keyring()?) {
        let credentials = Credentials::new(identity, root)?;
        let tls = watch::channel(credentials.current().tls_info()).1;
        let own = OwnAddress::new(Known::Fixed(record.advertise.ip()));
        let config = worker_config(context, record, &credentials, own, watch::channel(None).1, tls);
        return Ok(Worker::start(config)?);
    }
    let config = worker::Config {
        node_id: node,
        hostname: context.settings.hostname.clone(),
        labels: Default::default(),
        dial: None,
        managers: Vec::new(),
        local_manager: watch::channel(None).1,
        tls: watch::channel(TlsInfo::default()).1,
        engine: context.engine.for_tasks.clone(),
        data_root: context.settings.data_root.clone(),
        data_path_addr: record.and_then(|record| data_path(&record, Role::Manager)),
        parallel_starts: worker::PARALLEL_STARTS,
        generic_resources: Default::default(),
        tunnel_socket: Default::default(),
        upgrade_socket: Default::default(),
        peer_endpoint: None,
    };
    Ok(Worker::start(config)?)
}
