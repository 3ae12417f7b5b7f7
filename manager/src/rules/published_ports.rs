//! Gives a service its published ports and its routes, in the transaction that writes the service.
//!
//! So the answer to a request has the ports that were chosen, and a service with a port that is not free is never made.
//! If two managers take the same port at once, the store refuses the second, which then sees the first.

pub(crate) mod ingress;

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{
    DYNAMIC_HOST_PORTS, DYNAMIC_MESH_PORTS, Endpoint, Mode, NetworkId, Node, Port, PortConfig, PortIndex,
    Protocol, Service, ServiceId, ServiceSpec, Task, TaskState,
};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::rules::validate::port_refusal as refusal;
use crate::rules::{capabilities, placement, routes};

/// The choices of one attempt to write a service. They are the same on each manager that repeats the request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    pub id: u128,
    pub is_first: bool,
}

/// Returns the service's endpoint for `spec`. `current` is the service before an update.
pub(crate) fn publish(
    tx: &mut Transaction,
    id: &ServiceId,
    spec: &ServiceSpec,
    current: Option<&Service>,
    attempt: Attempt,
) -> Result<Endpoint, Error> {
    let endpoint = current.map(|service| service.endpoint.clone()).unwrap_or_default();
    let are_same = current.map_or(spec.ports.is_empty(), |current| current.spec.ports == spec.ports);
    if !are_same || current.is_some_and(|current| replicas(spec) > replicas(&current.spec)) {
        check_room(tx, id, spec)?;
    }
    if are_same && current.map_or(spec.routes.is_empty(), |current| current.spec.routes == spec.routes) {
        // A service whose route has moved away leaves the ingress network when its tasks are replaced anyway.
        let needs_ingress = !spec.routes.is_empty() || spec.ports.iter().any(|config| config.is_in_mesh());
        let keeps_tasks = current.is_some_and(|current| current.spec.task == spec.task);
        return Ok(if needs_ingress || keeps_tasks {
            endpoint
        } else {
            Endpoint { ingress: None, ..endpoint }
        });
    }
    routes::check(tx, id, spec)?;
    check_managers(tx, spec)?;
    spec.ports.iter().try_for_each(|config| check_free(tx, id, config))?;
    let ports = choose_ports(tx, spec, current, attempt)?;
    capabilities::check_ports(tx, id, &ports)?;
    let ingress = ingress::find_or_create(tx, NetworkId::from_random(!attempt.id), spec)?;
    Ok(Endpoint { ports, ingress, ..endpoint })
}

/// The least number of nodes on which the service must find room.
fn replicas(spec: &ServiceSpec) -> u64 {
    match spec.mode {
        Mode::Replicated { replicas } => replicas,
        Mode::Global | Mode::ReplicatedJob { .. } | Mode::GlobalJob => 1,
    }
}

/// Refuses the ports of the swarm itself. Those of managers differ from the default if their operators have said so.
fn check_managers(tables: &Tables, spec: &ServiceSpec) -> Result<(), Error> {
    let listen_port = |node: &Node| node.manager.as_ref()?.addr.rsplit_once(':')?.1.parse().ok();
    let control = tables.nodes().managers().filter_map(|node| listen_port(node));
    let control = control.chain(tables.dashboard().map(|dashboard| dashboard.listen.port()));
    let control = control.map(|number| Port { protocol: Protocol::Tcp, number });
    let tunnels =
        tables.cluster().map(|cluster| Port { protocol: Protocol::Udp, number: cluster.vxlan_port });
    let own: BTreeSet<Port> = control.chain(tunnels).collect();
    if let Some(config) =
        spec.ports.iter().find(|config| config.port().is_some_and(|port| own.contains(&port)))
    {
        return Err(refusal(config, "the swarm itself uses this port: choose another one"));
    }
    Ok(())
}

/// Refuses a port that another service has published, or that the scheduler has chosen for its task.
fn check_free(tables: &Tables, id: &ServiceId, config: &PortConfig) -> Result<(), Error> {
    let Some(port) = config.port() else { return Ok(()) };
    let service = tables.services().port_conflict(id, config).map(|other| other.name());
    let overlaps = |own: &PortConfig| own.port() == Some(port) && own.is_on(config.host_ip);
    let was_chosen_for =
        |task: &&Task| task.service != *id && task.is_placed() && task.host_ports().any(overlaps);
    let task = || {
        let may_be_chosen = config.is_in_mesh() && DYNAMIC_HOST_PORTS.contains(&port.number);
        let mut tasks =
            may_be_chosen.then(|| tables.tasks().iter()).into_iter().flatten().map(|task| &**task);
        tasks.find(was_chosen_for).map(|task| task.service_annotations.name.as_str())
    };
    match service.or_else(task) {
        Some(other) => {
            Err(refusal(config, format!("port {port} is in use by service {other:?}: choose another one")))
        }
        None => Ok(()),
    }
}

/// Each task needs a node of its own on which no other service has its ports. Nodes that are down count, since they may
/// come back, and if no node meets the constraints, the labels may be set next.
fn check_room(tables: &Tables, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Error> {
    let fixed = spec.ports.iter().filter(|config| !config.is_in_mesh() && config.published.is_some());
    let Some(first) = fixed.clone().min_by_key(|config| config.port()) else { return Ok(()) };
    let fixed = PortIndex::from_iter(fixed);
    let has_port = |task: &&Task| {
        let stays =
            task.is_placed() && task.desired <= TaskState::Running && tables.service(&task.service).is_some();
        let competes = |own: &PortConfig| fixed.overlapping(own).next().is_some();
        stays && task.service != *id && task.host_ports().any(competes)
    };
    let eligible = tables.nodes().iter().filter(|node| placement::is_eligible(tables, &spec.task, node));
    let holders: Vec<Option<&Task>> =
        eligible.map(|node| tables.tasks().by_node(&node.id).map(|task| &**task).find(has_port)).collect();
    let free = holders.iter().filter(|holder| holder.is_none()).count() as u64;
    if holders.is_empty() || free >= replicas(spec) {
        return Ok(());
    }
    let other = holders.iter().flatten().next().map(|task| &task.service_annotations.name);
    let other = other.map(|name| format!(" (service {name:?} has it too)")).unwrap_or_default();
    let remedy = format!(
        "in host mode each task needs a node on which the port is free, and there is room for {free} of {}{other}: \
         use fewer replicas, another port, or mode=ingress",
        replicas(spec)
    );
    Err(refusal(first, remedy))
}

/// Returns the ports of the spec, each port of the mesh with a published port. One that was chosen earlier stays.
fn choose_ports(
    tables: &Tables,
    spec: &ServiceSpec,
    current: Option<&Service>,
    attempt: Attempt,
) -> Result<Vec<PortConfig>, Error> {
    let mut ports = spec.ports.clone();
    if let Some(current) = current {
        keep_chosen_ports(tables, current, &mut ports);
    }
    let taken: BTreeSet<Port> = ports.iter().filter_map(PortConfig::port).collect();
    // Requests that have competed for the lowest free port do not meet again.
    let skipped = if attempt.is_first { 0 } else { (attempt.id % DYNAMIC_MESH_PORTS.len() as u128) as usize };
    let mut candidates =
        Protocol::ALL.map(|_| DYNAMIC_MESH_PORTS.cycle().skip(skipped).take(DYNAMIC_MESH_PORTS.len()));
    for config in unchosen(&mut ports) {
        let protocol = config.protocol;
        let is_free =
            |port: &Port| !taken.contains(port) && tables.services().by_port(*port).next().is_none();
        let free =
            candidates[protocol as usize].by_ref().map(|number| Port { protocol, number }).find(is_free);
        let Some(port) = free else {
            let (first, last) = DYNAMIC_MESH_PORTS.into_inner();
            return Err(refusal(
                config,
                format!("all ports from {first} to {last} are in use: name a published port"),
            ));
        };
        config.published = Some(port.number);
    }
    Ok(ports)
}

/// Gives each port the number that was chosen earlier for its target, preferably on the same address.
fn keep_chosen_ports(tables: &Tables, current: &Service, ports: &mut [PortConfig]) {
    let fixed: BTreeSet<Port> = ports.iter().filter_map(PortConfig::port).collect();
    let mut earlier = BTreeMap::<_, Vec<&PortConfig>>::new();
    for (wanted, chosen) in current.spec.ports.iter().zip(&current.endpoint.ports) {
        if wanted.published.is_none() && chosen.port().is_some_and(|port| !fixed.contains(&port)) {
            earlier.entry((chosen.protocol, chosen.target)).or_default().push(chosen);
        }
    }
    for may_move in [false, true] {
        for config in unchosen(ports) {
            let Some(candidates) = earlier.get_mut(&(config.protocol, config.target)) else { continue };
            let is_free = |published| {
                tables
                    .services()
                    .port_conflict(&current.id, &PortConfig { published, ..config.clone() })
                    .is_none()
            };
            let fits = |chosen: &&PortConfig| {
                chosen.host_ip == config.host_ip || (may_move && is_free(chosen.published))
            };
            if let Some(index) = candidates.iter().position(fits) {
                config.published = candidates.remove(index).published;
            }
        }
    }
}

fn unchosen(ports: &mut [PortConfig]) -> impl Iterator<Item = &mut PortConfig> {
    ports.iter_mut().filter(|config| config.is_in_mesh() && config.published.is_none())
}
