//! Finds the tasks and services that the user names for a trace, in the store.
//!
//! An ambiguous name is refused. `checks` reports the problems of a task or service that was found.

use std::net::IpAddr;
use std::sync::Arc;

use proto::model::{HealthState, NetworkId, NodeState, Service, Slot, Task, TaskState};
use raft_store::{AddressOwner, Tables};

use crate::error::Error;

/// The shortest prefix by which ids are searched.
const MIN_PREFIX_LENGTH: usize = 4;

/// The destination of a trace, as the user names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAndPort {
    pub host: String,
    pub port: Option<u16>,
}

/// The task or service that a name stands for.
#[derive(Debug, Clone)]
pub enum Target {
    Task(Arc<Task>),
    Service(Arc<Service>),
}

/// Parses `host`, `host:port`, `[address]:port`, or an address.
pub fn split(destination: &str) -> Result<HostAndPort, Error> {
    let refuse = |remedy: &str| Error::invalid("destination", destination, remedy);
    let (host, port) = match destination.strip_prefix('[') {
        _ if destination.parse::<IpAddr>().is_ok() => (destination, None),
        Some(rest) => match rest.split_once(']') {
            Some((host, "")) => (host, None),
            Some((host, port)) => {
                (host, Some(port.strip_prefix(':').ok_or_else(|| refuse("write [address]:port"))?))
            }
            None => return Err(refuse("write [address]:port")),
        },
        None => match destination.rsplit_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (destination, None),
        },
    };
    let port = port.map(|port| match port.parse() {
        Ok(port) if port > 0 => Ok(port),
        _ => Err(refuse("a port is a number from 1 to 65535")),
    });
    if host.is_empty() || host.len() > 253 || host.contains(char::is_whitespace) {
        return Err(refuse("name a task, a service or an address"));
    }
    Ok(HostAndPort { host: host.into(), port: port.transpose()? })
}

/// Finds a task or service by id, name, `service.slot`, or the beginning of an id.
pub fn find(tables: &Tables, field: &str, words: &str) -> Result<Option<Target>, Error> {
    if let Some(task) = tables.task(&words.into()) {
        return Ok(Some(Target::Task(task.clone())));
    }
    if let Some(service) = tables.service(&words.into()).or_else(|| tables.services().by_name(words)) {
        return Ok(Some(Target::Service(service.clone())));
    }
    if let Some(task) = by_name(tables, words) {
        return Ok(Some(Target::Task(task)));
    }
    if words.len() < MIN_PREFIX_LENGTH {
        return Ok(None);
    }
    let tasks = tables.tasks().by_id_prefix(words).map(|task| Target::Task(task.clone()));
    let services = tables.services().by_id_prefix(words).map(|service| Target::Service(service.clone()));
    let mut found = tasks.chain(services);
    match (found.next(), found.count()) {
        (found, 0) => Ok(found),
        (_, more) => {
            let remedy = format!("the ids of {} tasks or services start with it: add characters", more + 1);
            Err(Error::invalid(field, words, remedy))
        }
    }
}

/// Finds a task by name. Of the tasks of a slot it returns the one that runs, or else the newest.
fn by_name(tables: &Tables, words: &str) -> Option<Arc<Task>> {
    let (service, rest) = words.split_once('.')?;
    let service = tables.services().by_name(service)?;
    let named = |task: &&Arc<Task>| task.annotations.name == words || display_name(tables, task) == words;
    let candidates: Vec<&Arc<Task>> = match rest.parse() {
        Ok(slot) if slot > 0 => tables.tasks().by_slot(&service.id, Slot(slot)).collect(),
        _ => tables.tasks().by_service(&service.id).filter(named).collect(),
    };
    let liveliest =
        |task: &&Arc<Task>| (is_ready(task), !task.status.state.is_terminal(), task.meta.created_at);
    candidates.into_iter().max_by_key(liveliest).cloned()
}

/// Returns the task's name as it is shown: `web.1`, or `web.<node>` for a global service.
pub fn display_name(tables: &Tables, task: &Task) -> String {
    let service =
        tables.service(&task.service).map_or(&*task.service_annotations.name, |service| service.name());
    match (task.slot, &task.node) {
        _ if service.is_empty() => task.id.to_string(),
        (Slot(0), Some(node)) => format!("{service}.{node}"),
        (Slot(slot), _) => format!("{service}.{slot}"),
    }
}

/// Returns the host name of the task's node, or the node's id.
pub fn node_of(tables: &Tables, task: &Task) -> String {
    let Some(id) = &task.node else { return "no node".into() };
    let hostname = tables.node(id).map(|node| node.hostname().to_owned());
    hostname.filter(|name| !name.is_empty()).unwrap_or_else(|| id.to_string())
}

/// Returns whether the task runs and gets connections.
pub fn is_ready(task: &Task) -> bool {
    crate::features::network::directory::is_ready(task)
}

pub fn is_node_down(tables: &Tables, task: &Task) -> bool {
    let node = task.node.as_ref().and_then(|node| tables.node(node));
    node.is_some_and(|node| node.status.state == NodeState::Down)
}

/// Returns the reason why the task gets no connections. None if it does.
pub fn unready_reason(tables: &Tables, task: &Task) -> Option<String> {
    let down = is_node_down(tables, task);
    if is_ready(task) && !down {
        return None;
    }
    let status = &task.status;
    let words = [&status.err, &status.message].into_iter().find(|text| !text.is_empty());
    let words = words.map(|text| format!(": {text}")).unwrap_or_default();
    let leaving = if task.desired > TaskState::Running && !status.state.is_terminal() {
        ", and will be stopped"
    } else {
        ""
    };
    let is_unhealthy = status.health().is_some_and(|health| health.state == HealthState::Unhealthy);
    let unhealthy = if is_unhealthy { ", unhealthy" } else { "" };
    Some(match down {
        true => format!("its node {} is down", node_of(tables, task)),
        false => format!("it is {}{unhealthy}{leaving}{words}", status.state),
    })
}

/// The networks of a task or service, in the order of the interfaces.
pub fn networks(target: &Target) -> Vec<NetworkId> {
    match target {
        Target::Task(task) => {
            task.requested_attachments().map(|attachment| attachment.network.clone()).collect()
        }
        Target::Service(service) => {
            service.spec.task.networks.iter().map(|config| config.network.clone()).collect()
        }
    }
}

pub fn network_names(tables: &Tables, networks: &[NetworkId]) -> String {
    let name = |id: &NetworkId| {
        tables.networks().get(id).map_or_else(|| id.to_string(), |network| network.name().into())
    };
    let names: Vec<String> = networks.iter().map(name).collect();
    if names.is_empty() { "no network".into() } else { names.join(", ") }
}

/// Finds the owner of the address, on the first of the networks on which it is in use.
pub fn owner(tables: &Tables, networks: &[NetworkId], address: IpAddr) -> Option<(NetworkId, AddressOwner)> {
    let mut owners =
        networks.iter().filter_map(|id| Some((id.clone(), tables.addresses().owner(id, address)?.clone())));
    owners.next()
}

/// The tasks of a service that have not ended, with their addresses on the network.
pub fn placed<'a>(
    tables: &'a Tables,
    service: &Service,
    network: &'a NetworkId,
) -> impl Iterator<Item = &'a Arc<Task>> {
    let on =
        move |task: &&Arc<Task>| task.attachments.iter().any(|attachment| attachment.network == *network);
    tables.tasks().by_service(&service.id).filter(|task| task.is_placed()).filter(on)
}

/// The task's address of that family on the network.
pub fn address(task: &Task, network: &NetworkId, ipv6: Option<bool>) -> Option<IpAddr> {
    let attachment = task.attachments.iter().find(|attachment| attachment.network == *network)?;
    let mut addresses = attachment.addresses.iter().map(|net| net.addr());
    match ipv6 {
        Some(ipv6) => addresses.find(|address| address.is_ipv6() == ipv6),
        None => addresses.clone().find(IpAddr::is_ipv4).or_else(|| addresses.next()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{in_state, network, node, put, service, store, task};

    #[test]
    fn a_destination_may_have_a_port() {
        let words = |host: &str, port| HostAndPort { host: host.into(), port };
        for (text, expected) in [
            ("web", words("web", None)),
            ("web:80", words("web", Some(80))),
            ("web.1:65535", words("web.1", Some(65535))),
            ("10.0.9.2:80", words("10.0.9.2", Some(80))),
            ("fd00::1", words("fd00::1", None)),
            ("[fd00::1]", words("fd00::1", None)),
            ("[fd00::1]:80", words("fd00::1", Some(80))),
        ] {
            assert_eq!(split(text).unwrap(), expected, "{text}");
        }
        for bad in ["", ":80", "web:", "web:0", "web:65536", "web:http", "[fd00::1", "[fd00::1]80", "a b"] {
            assert!(split(bad).is_err(), "{bad}");
        }
    }

    #[tokio::test]
    async fn tasks_and_services_are_found_by_name_id_or_prefix() {
        let store = store().await;
        put(&store, [node(1)]).await;
        put(&store, [network(1)]).await;
        let web = service(1, &[1]);
        put(&store, [web.clone()]).await;
        let task = |number, state| in_state(task(number, &web, 1, &[1]), state);
        put(&store, [task(1, TaskState::Running), task(2, TaskState::Starting)]).await;
        let view = store.view();
        let found = |words: &str| match find(&view, "source", words) {
            Ok(Some(Target::Task(task))) => task.id.to_string(),
            Ok(Some(Target::Service(service))) => service.id.to_string(),
            Ok(None) => "nothing".into(),
            Err(error) => error.to_string(),
        };
        for (words, id) in
            [("svc1", "service1"), ("service1", "service1"), ("svc1.2", "task2"), ("task1", "task1")]
        {
            assert_eq!(found(words), id);
        }
        assert_eq!(
            (found("serv"), found("ser"), found("db")),
            ("service1".into(), "nothing".into(), "nothing".into())
        );
        assert_eq!(
            found("task"),
            "source has the value \"task\": the ids of 2 tasks or services start with it: add characters"
        );
        let unready = |id: &str| unready_reason(&view, view.task(&id.into()).unwrap());
        assert_eq!(unready("task1"), None);
        assert_eq!(unready("task2").unwrap(), "it is starting: assigned");
    }
}
