//! Traces the path from a task of this node: the name, this node's choice of backends, and probes to each.
//!
//! Without a manager, no other node can be asked where a packet was lost.

use std::net::IpAddr;
use std::sync::Arc;

use engine::endpoints::{Endpoint, NameOwner, NetworkEndpoints};
use engine::network::{NetworkState, Networks};
use futures_util::future::join_all;
use manager::HostAndPort;
use netdriver::{ConnectResult, PingResult, Probe, SandboxKey};
use proto::model::{NodeId, TaskId};
use proto::network::trace_step::{Seen, State};
use proto::network::{TraceRequest, TraceResponse, TraceStep};
use tonic::Status;

use super::display_name;

/// The number of a service's tasks that are listed and probed.
const MAX_BACKENDS: usize = 16;
/// The shortest prefix by which ids are searched.
const MIN_PREFIX_LENGTH: usize = 4;
/// Every link carries a packet of this size.
const PROBE_BYTES: usize = 84;

type Entry<'a> = (&'a TaskId, &'a Arc<Endpoint>);

struct Trace<'a> {
    networks: &'a Networks,
    hostname: &'a str,
    source: SandboxKey,
    /// The networks of the source.
    states: Vec<&'a NetworkState>,
    steps: Vec<TraceStep>,
}

pub async fn trace(
    networks: &Networks,
    own: &NodeId,
    hostname: &str,
    request: &TraceRequest,
) -> Result<TraceResponse, Status> {
    if request.destination.contains("://") {
        return Err(Status::failed_precondition(
            "only a manager can trace a URL: name a service and its port",
        ));
    }
    let HostAndPort { host, port } = manager::split_destination(&request.destination)?;

    let states = networks.network_states().await;
    let entries = states.iter().flat_map(|(_, state)| state.endpoints.iter());
    let sources = entries.filter(|entry| entry.1.node == *own && is_named(*entry, &request.source));
    let (task, endpoint) = sources.max_by_key(|(_, endpoint)| endpoint.ready).ok_or_else(|| {
        Status::not_found(format!(
            "this node has no task {} on a network, and only a manager can trace from other nodes",
            request.source
        ))
    })?;

    let shared = states.iter().map(|(_, state)| state).filter(|state| state.endpoints.get(task).is_some());
    let mut trace = Trace {
        networks,
        hostname,
        source: task.as_str().into(),
        states: shared.collect(),
        steps: Vec::new(),
    };
    let source = format!("{} on {hostname}", display_name(task, endpoint));
    trace.record("source", vec![format!("{source}, traced by this node alone")], None);

    let addresses = trace.resolve(&host).await;
    let targets = trace.backends(&host, &addresses);
    trace.probe(targets, port).await;
    Ok(TraceResponse { source, destination: request.destination.clone(), steps: trace.steps })
}

impl Trace<'_> {
    /// Returns addresses of one family.
    async fn resolve(&mut self, host: &str) -> Vec<IpAddr> {
        if let Ok(address) = host.parse() {
            return vec![address];
        }
        let mut entries = self.states.iter().flat_map(|state| state.endpoints.iter());
        if let Some((_, endpoint)) =
            entries.find(|entry| entry.1.service_name != host && is_named(*entry, host))
        {
            return Vec::from_iter(endpoint.peer.addresses.first().copied());
        }

        let mut reply = worker::dns_query::resolve(&**self.networks.kernel(), &self.source, host).await;
        let is_ipv4 = reply.addresses.first().is_some_and(IpAddr::is_ipv4);
        reply.addresses.retain(|address| address.is_ipv4() == is_ipv4);
        reply.addresses.truncate(MAX_BACKENDS);

        if reply.addresses.is_empty() {
            let fault =
                (format!("{host} has no address"), "check the name, and that both tasks share a network");
            self.record("name", vec![format!("{host} → no address ({})", reply.code)], Some(fault));
        } else {
            let shown = Vec::from_iter(reply.addresses.iter().map(ToString::to_string));
            self.record("name", vec![format!("{host} → {}", shown.join(", "))], None);
        }
        reply.addresses
    }

    /// Returns the addresses to which connections go, each with its name.
    fn backends(&mut self, host: &str, addresses: &[IpAddr]) -> Vec<(String, IpAddr)> {
        let unnamed = || addresses.iter().map(|address| (address.to_string(), *address)).collect();
        let Some(&first) = addresses.first() else { return unnamed() };
        let Some((state, tasks)) =
            self.states.iter().find_map(|state| Some((*state, tasks_behind(&state.endpoints, host, first)?)))
        else {
            return unnamed();
        };

        let balanced = state.services.get(&first);
        let mut seen = Vec::new();
        let mut used = Vec::new();
        let mut subtracted = Vec::new();
        for (task, endpoint) in tasks.into_iter().take(MAX_BACKENDS) {
            let Some(&address) = endpoint.peer.addresses.iter().find(|it| it.is_ipv4() == first.is_ipv4())
            else {
                continue;
            };
            let name = format!("{} ({address}) on {}", display_name(task, endpoint), endpoint.peer.vtep);

            if state.usable.get(task).is_none_or(|usable| !usable.ready) {
                seen.push(format!("{name}: avoided, since it does not answer or is down"));
                subtracted.push(name);
            } else if balanced.is_some_and(|service| !service.backends.contains(&address)) {
                seen.push(format!("{name}: not used while a local task is ready"));
            } else {
                seen.push(format!("{name}: gets connections"));
                used.push((name, address));
            }
        }

        let fault = if seen.is_empty() {
            seen.push("no task is ready".into());
            Some((format!("{host} has no ready task"), "see `swarmctl service ps` on a manager"))
        } else if subtracted.is_empty() {
            None
        } else {
            Some((
                format!("{} avoids {}", self.hostname, subtracted.join(", ")),
                "see why: `swarmctl status`",
            ))
        };
        self.record("backends", seen, fault);
        used
    }

    async fn probe(&mut self, targets: Vec<(String, IpAddr)>, port: Option<u16>) {
        if targets.is_empty() {
            return;
        }
        let first_token = std::process::id() as u16;
        let probes = targets.iter().zip(0..).map(|((_, address), number)| {
            let sandbox = self.source.clone();
            let token = first_token.wrapping_add(number);
            let probe =
                Probe { sandbox, address: *address, token, full_bytes: PROBE_BYTES, port, virtual_ip: None };
            let kernel = self.networks.kernel().clone();
            async move { kernel.probe(&probe).await }
        });

        let mut seen = Vec::new();
        let mut fault = None;
        for ((name, _), result) in targets.iter().zip(join_all(probes).await) {
            let outcome = result.and_then(|result| match (result.connection, result.small) {
                (Some(ConnectResult::Connected), _) => Ok("accepts the connection"),
                (Some(ConnectResult::Refused), _) => Err("refuses the connection".to_owned()),
                (Some(ConnectResult::TimedOut), _) => Err("does not answer on that port".to_owned()),
                (None, PingResult::Answered(_)) => Ok("answers pings"),
                (None, PingResult::Lost) => Err("does not answer pings".to_owned()),
                (Some(ConnectResult::Failed(error)), _) | (None, PingResult::Unsendable(error)) => {
                    Err(format!("cannot be reached: {error}"))
                }
            });
            match outcome {
                Ok(text) => seen.push(format!("{name} {text}")),
                Err(text) => {
                    seen.push(format!("{name} {text}"));
                    let remedy =
                        "see whether `swarmctl status` names that task; a manager can trace the whole path";
                    fault.get_or_insert((format!("{name} {text}"), remedy));
                }
            }
        }
        self.record("probe", seen, fault);
    }

    /// `fault` comes with its remedy.
    fn record(&mut self, name: &str, seen: Vec<String>, fault: Option<(String, &str)>) {
        let state = if fault.is_some() { State::Wrong } else { State::Ok };
        let (fault, remedy) = fault.unwrap_or_default();
        let seen = seen.into_iter().map(|text| Seen { node: self.hostname.into(), text }).collect();
        self.steps.push(TraceStep {
            name: name.into(),
            state: state.into(),
            seen,
            fault,
            remedy: remedy.into(),
        });
    }
}

/// The ready tasks that the user means by `host`, which has this address. `None` if the network does not have it.
fn tasks_behind<'a>(endpoints: &'a NetworkEndpoints, host: &str, address: IpAddr) -> Option<Vec<Entry<'a>>> {
    let service = match endpoints.address_owner(address)? {
        NameOwner::Service(service) => service,
        NameOwner::Task(task) => {
            let endpoint = endpoints.get(task)?;
            let service = NameOwner::Service(endpoint.service.clone());
            let name = host.to_ascii_lowercase();
            if !endpoints.name_owners(name.trim_start_matches("tasks.")).any(|owner| *owner == service) {
                return Some(vec![(task, endpoint)]);
            }
            &endpoint.service
        }
    };
    Some(endpoints.backends(service, None).collect())
}

/// Returns whether `words` name the task or its service.
fn is_named((task, endpoint): Entry<'_>, words: &str) -> bool {
    [&endpoint.service_name, &endpoint.task_name, &display_name(task, endpoint)]
        .iter()
        .any(|name| *name == words)
        || (words.len() >= MIN_PREFIX_LENGTH && task.as_str().starts_with(words))
}
