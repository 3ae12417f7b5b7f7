//! Begins this node's part in a swarm: creates a swarm, joins one, or resumes after a restart.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use engine::Containers;
use identity::bootstrap::Join;
use identity::{Credentials, Dialer, JoinToken, RootCa, Subject, UnlockKey, issuance};
use manager::features::cluster::{FirstNode, Init, NetworkDefaults};
use proto::local::{InitRequest, JoinRequest};
use proto::model::{Availability, ClusterId, ClusterSpec, NodeId, Role, Underlay};
use proto::raft::IdentifyRequest;
use proto::raft::raft_client::RaftClient;
use proto::wire::node_spec;
use proto::with_causes;
use raft_store::Store;

use super::{Context, Swarm, remove_swarm_data, stored_identity};
use crate::addr;
use crate::error::Error;
use crate::manager_availability::ManagerAvailability;
use crate::record::{self, Record};
use crate::running_manager::{LocalNode, RunningManager, ask_to_join, bind, cancel_join, open_store};

/// The time that another machine at the address of this node has to say which node it is.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

impl Swarm {
    /// Creates a new swarm.
    pub async fn init(context: &Arc<Context>, request: InitRequest) -> Result<Self, Error> {
        let locals = addr::locals(&context.netdriver).await?;
        let record = Record::new(
            [&request.listen_addr, &request.advertise_addr, &request.data_path_addr],
            None,
            &locals,
        )?;
        let mut settings = InitSettings::read(request)?;
        settings.choose_underlay(&record, context.netdriver.wireguard.is_some())?;
        let begun = create(context, record, settings).await;
        undo_on_error(context, begun)
    }

    /// Joins the swarm of the manager that the request names.
    pub async fn join(context: &Arc<Context>, request: JoinRequest) -> Result<Self, Error> {
        let token: JoinToken = request.token.parse()?;
        let availability = availability(request.availability)?;
        let manager = addr::manager(request.remote_addrs.first().map_or("", String::as_str))?;
        let default = match request.advertise_addr.as_str() {
            "" => Some(addr::source_address(&manager)?),
            _ => None,
        };
        let locals = addr::locals(&context.netdriver).await?;
        let mut record = Record::new(
            [&request.listen_addr, &request.advertise_addr, &request.data_path_addr],
            default,
            &locals,
        )?;
        record.follows = request.advertise_addr.is_empty() && record.listen.ip().is_unspecified();
        record.managers = vec![manager.clone()];
        let joining = Join { addr: manager, token, availability };
        let begun = join(context, record, joining).await;
        undo_on_error(context, begun)
    }

    /// Resumes this node's part in the swarm to which it belonged before, if there is one.
    pub async fn resume(context: &Arc<Context>) -> Result<Option<Self>, Error> {
        let Some((identity, root)) = stored_identity::load(context).await? else { return Ok(None) };
        let record = record::load(&context.settings.data_root)?;
        let path = record::path(&context.settings.data_root);
        let record = record.ok_or(Error::NoRecord { path })?;
        if record.is_copy {
            return Err(
                refuse_copy(&context.engine.for_tasks.containers, identity.subject().node.clone()).await
            );
        }
        let credentials = Credentials::new(identity, root)?;
        let (manager, problem) = resume_manager(context, &record, &credentials).await?;
        Self::assemble(context, record, credentials, manager, problem).await.map(Some)
    }
}

/// Ends the tasks that this machine still has if it was interrupted after it was turned away as a copy of `node`.
async fn refuse_copy(containers: &Containers, node: NodeId) -> Error {
    if let Err(error) = containers.remove_all().await {
        tracing::error!(
            error = with_causes(&error),
            "cannot stop the tasks on this machine, which is a copy of another node"
        );
    }
    Error::Copy(node)
}

/// The settings of `swarm init`, checked.
struct InitSettings {
    spec: ClusterSpec,
    network: NetworkDefaults,
    availability: Availability,
}

impl InitSettings {
    fn choose_underlay(&mut self, record: &Record, has_wireguard: bool) -> Result<(), Error> {
        const LACK: &str =
            "this machine's kernel lacks WireGuard: install the module wireguard, and restart swarmd";
        let address = record.data_path.unwrap_or(record.advertise.ip());

        let reason = match self.spec.underlay {
            None if manager::is_public(address) => {
                self.spec.underlay = Some(Underlay::Wireguard);
                format!(
                    "{address} is a public address, so the traffic of tasks must be encrypted, but {LACK}; or accept \
                     the cleartext with --underlay plain"
                )
            }
            Some(Underlay::Wireguard) => LACK.into(),
            None | Some(Underlay::Plain) => return Ok(()),
        };
        if has_wireguard { Ok(()) } else { Err(Error::Invalid { field: "--underlay", reason }) }
    }

    fn read(request: InitRequest) -> Result<Self, Error> {
        let too_large = |field, value: u32| Error::Invalid { field, reason: format!("{value} is too large") };
        let mut spec = request.spec.unwrap_or_default();
        spec.annotations.get_or_insert_default().name = manager::rules::validate::DEFAULT_CLUSTER_NAME.into();
        let spec = manager::rules::validate::cluster(Some(spec))?;
        if !spec.ca.external.is_empty() {
            let reason = "a new swarm begins with a root of its own, for which no external CA can sign: change to its \
                          root afterwards";
            return Err(Error::Invalid { field: "spec.ca_config.external_cas", reason: reason.into() });
        }
        let mut network = NetworkDefaults::default();
        if !request.default_addr_pool.is_empty() {
            let pools = request.default_addr_pool.iter().map(|pool| pool_in(pool));
            network = network.with_pools(pools.collect::<Result<_, _>>()?);
        }
        if request.default_addr_pool_mask_length != 0 {
            network.subnet_size = u8::try_from(request.default_addr_pool_mask_length).map_err(|_| {
                too_large("--default-addr-pool-mask-length", request.default_addr_pool_mask_length)
            })?;
        }
        if request.data_path_port != 0 {
            network.vxlan_port = u16::try_from(request.data_path_port)
                .map_err(|_| too_large("--data-path-port", request.data_path_port))?;
        }
        network.check()?;
        Ok(Self { spec, network, availability: availability(request.availability)? })
    }
}

fn pool_in<T: std::str::FromStr>(text: &str) -> Result<T, Error> {
    let reason = || format!("{text:?}: expected a subnet such as 10.20.0.0/16");
    text.parse().map_err(|_| Error::Invalid { field: "--default-addr-pool", reason: reason() })
}

/// Creates the root CA, the first certificate and the first entry of the store.
async fn create(context: &Arc<Context>, record: Record, settings: InitSettings) -> Result<Swarm, Error> {
    // The port is opened first, since that fails most often.
    let listener = bind(record.listen).await?;
    let now = SystemTime::now();
    let root_ca = RootCa::generate(now)?;
    let subject = Subject {
        node: NodeId::from_random(rand::random()),
        role: Role::Manager,
        cluster: ClusterId::from_random(rand::random()),
    };
    let identity = root_ca.issue(&subject, settings.spec.ca.node_cert_expiry, now)?;
    let root = root_ca.certificate().clone();
    let credentials = Credentials::new(identity.clone(), root.clone())?;
    let unlock_key = settings.spec.auto_lock_managers.then(UnlockKey::generate);
    context.certificates.seal(unlock_key.clone(), 0)?;
    let node = local_node(context, &record, &credentials);
    let store = open_store(&node).await?;
    let created = async {
        let first = FirstNode {
            id: subject.node,
            availability: settings.availability,
            raft_id: store.raft_id(),
            addr: record.advertise.to_string(),
            certificate: identity.certificate().pem().into(),
        };
        let (cluster, spec, network) = (subject.cluster, settings.spec, settings.network);
        let init = Init { cluster, spec, root_ca: &root_ca, unlock_key, network, node: first };
        store.bootstrap(manager::features::cluster::create(init)?).await?;
        record::save(&context.settings.data_root, &record)?;
        failpoint::reached("init: certificate");
        Ok(context.certificates.save(&identity, &root)?)
    };
    if let Err(error) = created.await {
        store.shutdown().await;
        return Err(error);
    }
    let manager = RunningManager::start(&node, store, listener, context.manager_availability.clone());
    Swarm::assemble(context, record, credentials, Some(manager), None).await
}

/// Writes the record first: once the node has its certificate, it is part of the swarm, even if it is interrupted then.
async fn join(context: &Arc<Context>, record: Record, joining: Join) -> Result<Swarm, Error> {
    record::save(&context.settings.data_root, &record)?;
    let joined = joining.run(&context.certificates, SystemTime::now()).await?;
    let role = joined.identity.subject().role;
    let credentials = Credentials::new(joined.identity, joined.root)?;
    let (manager, problem) = match role {
        Role::Worker => (None, None),
        Role::Manager => match become_manager(context, &record, &credentials).await {
            Ok(begun) => begun,
            Err(error) => {
                cancel_join(&Dialer::new(credentials), &record.managers).await;
                return Err(error);
            }
        },
    };
    Swarm::assemble(context, record, credentials, manager, problem).await
}

/// Fails if the other managers refuse this node. If they cannot add it now, it asks again later.
async fn become_manager(
    context: &Arc<Context>,
    record: &Record,
    credentials: &Credentials,
) -> Result<(Option<RunningManager>, Option<Error>), Error> {
    let manager = open_manager(context, record, credentials, &record.managers).await?;
    let dialer = Dialer::new(credentials.clone());
    match ask_to_join(&dialer, record.advertise, &record.managers).await {
        Ok(_) => Ok((Some(manager), None)),
        Err(error) if error.is_refusal() => {
            manager.stop(ManagerAvailability::Absent).await;
            Err(with_closed_port(context, record, error).await)
        }
        Err(error) => Ok((Some(manager), Some(error))),
    }
}

/// Adds the rule that closes this manager's port, if there is one. Once the join is undone, `swarmctl info` no
/// longer looks for it.
async fn with_closed_port(context: &Context, record: &Record, mut error: Error) -> Error {
    let obstacles =
        context.netdriver.inbound_obstacles(Some(record.advertise), None).await.unwrap_or_default();
    if let (Error::Join { reason, .. }, Some(obstacle)) = (&mut error, obstacles.first()) {
        *reason = format!("{reason}; {obstacle}");
    }
    error
}

/// If the manager cannot start, the worker runs without it.
async fn resume_manager(
    context: &Arc<Context>,
    record: &Record,
    credentials: &Credentials,
) -> Result<(Option<RunningManager>, Option<Error>), Error> {
    if credentials.current().identity().subject().role == Role::Worker {
        // Completes a demotion that was interrupted.
        Store::discard(&context.raft_dir())?;
        context.manager_availability.send_replace(ManagerAvailability::Absent);
        return Ok((None, None));
    }
    match open_manager(context, record, credentials, &record.managers).await {
        Ok(manager) => Ok((Some(manager), None)),
        Err(error) => {
            let reason = with_causes(&error);
            tracing::error!(error = reason, "the manager on this node does not run; it is tried again");
            context.manager_availability.send_replace(ManagerAvailability::Failed(reason));
            Ok((None, Some(error)))
        }
    }
}

pub(super) async fn open_manager(
    context: &Arc<Context>,
    record: &Record,
    credentials: &Credentials,
    others: &[String],
) -> Result<RunningManager, Error> {
    let node = local_node(context, record, credentials);
    let has_replica = context.raft_dir().exists();
    if has_replica {
        check_not_copied(&node).await?;
    }
    let listener = bind(record.listen).await?;
    if !has_replica {
        fetch_unlock_key(context, &node.dialer, record, others).await?;
    }
    let store = open_store(&node).await?;
    Ok(RunningManager::start(&node, store, listener, context.manager_availability.clone()))
}

/// Refuses to start the manager if it already runs on another machine, at the address that the others know: two members
/// with the same vote could elect two leaders. No answer is needed: behind NAT, a node may not reach that address.
async fn check_not_copied(node: &LocalNode<'_>) -> Result<(), Error> {
    // An address of this machine does not lead to another one.
    if std::net::UdpSocket::bind((node.advertise.ip(), 0)).is_ok() {
        return Ok(());
    }
    let mut manager = RaftClient::new(node.dialer.channel(&node.advertise.to_string()));
    let answer = tokio::time::timeout(IDENTIFY_TIMEOUT, manager.identify(IdentifyRequest {})).await;
    match answer {
        Ok(Ok(answer)) if answer.get_ref().node_id == node.node_id.as_str() => {
            Err(Error::Copy(node.node_id.clone()))
        }
        _ => Ok(()),
    }
}

/// Gets the unlock key from another manager before the replica is created, so that no data of a locked swarm is ever on
/// this disk unsealed. If no manager answers, the files are sealed as soon as the replica has the key.
async fn fetch_unlock_key(
    context: &Context,
    dialer: &Dialer,
    record: &Record,
    others: &[String],
) -> Result<(), Error> {
    let own = record.advertise.to_string();
    for addr in others.iter().filter(|addr| **addr != own) {
        match issuance::unlock_key(dialer.channel(addr)).await {
            Ok((key, version)) => return Ok(context.certificates.seal(key, version)?),
            Err(error) => {
                let error = with_causes(&error);
                tracing::debug!(%addr, error, "cannot get the unlock key from a manager");
            }
        }
    }
    Ok(())
}

pub(super) fn local_node<'a>(
    context: &'a Context,
    record: &Record,
    credentials: &Credentials,
) -> LocalNode<'a> {
    LocalNode {
        data_root: &context.settings.data_root,
        socket: &context.settings.socket,
        certificates: &context.certificates,
        node_id: credentials.current().identity().subject().node.clone(),
        advertise: record.advertise,
        credentials: credentials.clone(),
        dialer: Dialer::new(credentials.clone()),
        peer_port: context.peer_port.clone(),
        events: context.engine.events.clone(),
        images: context.engine.images.clone(),
    }
}

/// Removes all data of the swarm if the node could not become part of it.
pub(super) fn undo_on_error(context: &Context, begun: Result<Swarm, Error>) -> Result<Swarm, Error> {
    if begun.is_err()
        && let Err(error) = remove_swarm_data(context)
    {
        tracing::warn!(error = %with_causes(&error), "cannot clean up after a failed start");
    }
    begun
}

pub(super) fn availability(value: i32) -> Result<Availability, Error> {
    let known = node_spec::Availability::try_from(value);
    known
        .map(Into::into)
        .map_err(|error| Error::Invalid { field: "--availability", reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use engine::runtime::fake::Fake;
    use engine::runtime::{ContainerConfig, Status};

    use super::*;

    #[tokio::test]
    async fn a_copy_ends_the_tasks_that_an_interruption_has_left() {
        let runtime = Arc::new(Fake::new());
        let task = ContainerConfig { id: "t1".into(), ..ContainerConfig::default() };
        runtime.put(task, Status::Running { pid: 1 });
        let containers: Containers = Containers::new(engine::Owner::SwarmTask, runtime, Default::default());
        let refused = refuse_copy(&containers, "n1".into()).await;
        assert!(matches!(refused, Error::Copy(_)), "{refused}");
        assert!(containers.list().await.unwrap().is_empty());
    }
}
