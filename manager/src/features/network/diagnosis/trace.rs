//! Carries out one trace: finds the source and the destination, asks their nodes, and checks the answers.
//!
//! `destination` decides to which tasks the packet goes, and `checks` finds the faults on the path. If a node does not
//! answer, its steps are unknown.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use proto::model::{DEFAULT_VXLAN_PORT, Network, NodeId, Task, TaskState};
use proto::network::{
    Facts, Far, Heard, HeardOf, Listen, Look, Loss, Probe, Probed, TraceRequest, TraceResponse, TraceStep,
    Trail, answer, question,
};
use raft_store::View;
use tonic::Status;

use super::Diagnosis;
use super::checks::{self, End, Evidence, StepBuilder, first_wrong};
use super::target::{self, HostAndPort, Target};
use super::url::Url;
use crate::error::Error;
use crate::features::network::underlay::conflicts;
use crate::features::network::{directory, remedy};

/// The number of tasks of a service that a trace checks. Each one causes some questions to its node.
pub(super) const MAX_BACKENDS: usize = 16;
/// The random bits of an ICMP identifier. The node sets the first bit.
const TOKEN_MASK: u32 = 0x7fff;
pub(super) const UNEXPECTED_ANSWER: &str = "the node's answer does not match the question";

/// If the trace cannot continue, the error has the steps so far.
pub(super) type Found<T> = Result<T, Vec<TraceStep>>;

pub(super) struct Trace<'a> {
    diagnosis: &'a Diagnosis,
    pub(super) view: View,
    pub(super) host_and_port: HostAndPort,
    pub(super) source: Arc<Task>,
    pub(super) source_name: String,
    pub(super) source_node: String,
}

/// The tasks to which the packet goes.
pub(super) struct Destination {
    pub(super) network: Arc<Network>,
    pub(super) service: Option<checks::Service>,
    /// Ready tasks. Of a service only the first `MAX_BACKENDS`.
    pub(super) backends: Vec<Arc<Task>>,
    pub(super) ipv6: Option<bool>,
    pub(super) called: String,
}

pub async fn run(diagnosis: &Diagnosis, request: TraceRequest) -> Result<TraceResponse, Status> {
    let view = diagnosis.store.view();
    let url = Url::parse(&request.destination)?;
    let host_and_port = match &url {
        Some(url) => url.host_and_port(),
        None => target::split(&request.destination)?,
    };
    let unknown = || Error::not_found("task or service", &request.source);
    let source = target::find(&view, "source", &request.source)?.ok_or_else(unknown)?;
    let target = target::find(&view, "destination", &host_and_port.host)?;
    let mut steps = Vec::new();
    let shown = |steps, source: &str, destination: &str| {
        let (source, destination) = (source.to_owned(), destination.to_owned());
        Ok(TraceResponse { source, destination, steps })
    };
    let Some(task) = first_source(&view, &source, &mut steps) else {
        return shown(steps, &request.source, &request.destination);
    };
    let (source_name, source_node) = (target::display_name(&view, &task), target::node_of(&view, &task));
    let trace = Trace { diagnosis, view, host_and_port, source: task, source_name, source_node };
    let from = format!("{} on {}", trace.source_name, trace.source_node);
    if let Some(url) = url {
        steps.extend(trace.trace_route(&url, diagnosis.store.wall_clock().now()).await?);
        return shown(steps, &from, &request.destination);
    }
    match trace.resolve_destination(target, &mut steps).await? {
        Err(()) => shown(steps, &from, &request.destination),
        Ok(destination) => {
            let called = format!("{} ({})", request.destination, destination.called);
            let policy = destination
                .backends
                .iter()
                .find_map(|backend| trace.inbound_policy(&destination.network, backend));
            let is_allowed = first_wrong(policy.as_slice()).is_none();
            steps.extend(policy);
            if is_allowed {
                steps.extend(trace.trace_backends(&destination).await);
            }
            shown(steps, &from, &called)
        }
    }
}

/// Returns the task from which the packet goes, if one runs.
fn first_source(view: &View, source: &Target, steps: &mut Vec<TraceStep>) -> Option<Arc<Task>> {
    let mut step = StepBuilder::new("source");
    let (task, chosen) = match source {
        Target::Task(task) => (Some(task.clone()), String::new()),
        Target::Service(service) if service.is_stopped() => {
            step.saw("", format!("{} is stopped", service.name()));
            step.wrong(format!("{} cannot send", service.name()), remedy::no_ready_task(service));
            steps.push(step.done());
            return None;
        }
        Target::Service(service) => {
            let tasks: Vec<_> = view.tasks().by_service(&service.id).collect();
            let running: Vec<_> = tasks.iter().filter(|task| target::is_ready(task)).collect();
            let chosen = match running.len() {
                0 | 1 => String::new(),
                count => format!(", the first of {count} tasks of {} that run", service.name()),
            };
            let latest = tasks
                .iter()
                .max_by_key(|task| (task.status.state < TaskState::Complete, task.meta.created_at));
            (running.first().copied().or(latest).map(|task| Arc::clone(task)), chosen)
        }
    };
    let Some(task) = task else {
        let name = match source {
            Target::Service(service) => service.name().to_owned(),
            Target::Task(task) => task.id.to_string(),
        };
        step.saw("", format!("{name} has no task"));
        step.wrong(format!("service {name} has no task"), "scale it up: `swarmctl service scale`");
        steps.push(step.done());
        return None;
    };
    let (name, node) = (target::display_name(view, &task), target::node_of(view, &task));
    step.saw("", format!("{name} on {node}{chosen}"));
    if task.status.state != TaskState::Running {
        let why = target::unready_reason(view, &task).unwrap_or_default();
        step.wrong(format!("{name} cannot send: {why}"), "see `swarmctl service ps`");
    } else if target::is_node_down(view, &task) {
        let fault = format!("{name} cannot be traced: its node {node} is down");
        step.wrong(fault, "check the node: `swarmctl node ls`");
    } else if task.requested_attachments().next().is_none() {
        step.wrong(format!("{name} is attached to no network"), "`swarmctl service update --network-add …`");
    }
    let well = !step.is_wrong();
    steps.push(step.done());
    well.then_some(task)
}

impl Trace<'_> {
    /// Traces the paths to all backends, and returns the steps of the one that fails first. If none fails, it returns a
    /// path to another node, which has more steps.
    async fn trace_backends(&self, destination: &Destination) -> Vec<TraceStep> {
        let paths =
            join_all(destination.backends.iter().map(|backend| self.trace_backend(destination, backend)))
                .await;
        let order = |steps: &[TraceStep]| first_wrong(steps).unwrap_or(usize::MAX);
        let wrong = paths.iter().filter(|steps| first_wrong(steps).is_some()).count();
        let is_here = |i: &usize| destination.backends[*i].node == self.source.node;
        let worst = (0..paths.len()).min_by_key(|i| (order(&paths[*i]), is_here(i)));
        let Some(worst) = worst else { return vec![] };
        let mut step = StepBuilder::new("backend");
        let backend = &destination.backends[worst];
        let address = target::address(backend, &destination.network.id, destination.ipv6);
        let address = address.map(|address| address.to_string()).unwrap_or_default();
        let (name, node) = (target::display_name(&self.view, backend), target::node_of(&self.view, backend));
        let others = match (paths.len(), wrong) {
            (1, _) => String::new(),
            (count, 0) => format!(", one of {count} without a fault"),
            (count, wrong) => format!(", one of {count}, {wrong} of which have a fault"),
        };
        step.saw("", format!("{name} on {node}, {address}{others}"));
        let mut steps = paths.into_iter().nth(worst).unwrap_or_default();
        let after = steps.iter().position(|step| step.name != "service").unwrap_or_default();
        if destination.service.is_some() || destination.backends.len() > 1 {
            steps.insert(after, step.done());
        }
        steps
    }

    async fn trace_backend(&self, destination: &Destination, backend: &Arc<Task>) -> Vec<TraceStep> {
        let ends = (self.end(&self.source, destination), self.end(backend, destination));
        let (Some(source_end), Some(backend_end)) = ends else {
            return vec![StepBuilder::new("backend").unknown("it has no address of that family, or no node")];
        };
        let virtual_ip =
            destination.service.as_ref().map(|service| service.virtual_ip.to_string()).unwrap_or_default();
        let (near, far) = tokio::join!(
            self.look(&self.source, destination, virtual_ip.clone(), &backend_end, None),
            self.look(backend, destination, String::new(), &source_end, None),
        );
        let udp_port = self.view.cluster().map(|cluster| cluster.vxlan_port).filter(|port| *port > 0);
        let mut evidence = Evidence {
            network: destination.network.name().to_owned(),
            vni: destination.network.vni().unwrap_or_default(),
            udp_port: udp_port.unwrap_or(DEFAULT_VXLAN_PORT).into(),
            encrypted: destination.network.is_encrypted(),
            service: destination.service.clone(),
            port: self.host_and_port.port,
            source: source_end,
            destination: backend_end,
            near,
            far,
            probed: None,
            captured: None,
        };
        self.send(destination, backend, virtual_ip, &mut evidence).await;
        if !evidence.is_answered() {
            Box::pin(self.gather_clues(destination, backend, &mut evidence)).await;
        }

        let mut steps = checks::path(&evidence);
        if let Some(at) = steps.iter().position(|step| step.name == "underlay") {
            steps.splice(at..at, self.wireguard_path(backend, &evidence));
        }
        steps
    }

    /// Sends a probe, if there is an interface to send it from.
    async fn send(
        &self,
        destination: &Destination,
        backend: &Arc<Task>,
        virtual_ip: String,
        evidence: &mut Evidence,
    ) {
        let Ok(near) = &evidence.near else { return };
        let Some(interface) = &near.interface else { return };
        let trail = trail(destination, evidence, near, interface.mtu);
        let listen = Listen { trail: Some(trail.clone()) };
        let listening = match &evidence.far {
            Ok(_) => self.ask(backend, question::Kind::Listen(listen)).await,
            Err(why) => Err(why.clone()),
        };
        let probe = Probe {
            address: evidence.destination.address.to_string(),
            port: self.host_and_port.port.map(u32::from).unwrap_or_default(),
            virtual_ip,
            trail: Some(trail.clone()),
        };
        evidence.probed = Some(self.probe(probe).await);
        evidence.captured = Some(match listening {
            Ok(_) => self.captured(backend, trail.token).await,
            Err(why) => Err(why),
        });
    }

    /// Asks both nodes what may explain the loss of the probe. Without an answer, the cause stays unknown.
    async fn gather_clues(&self, destination: &Destination, backend: &Arc<Task>, evidence: &mut Evidence) {
        let (Some(Ok(probed)), Ok(near), Ok(far)) = (&evidence.probed, &mut evidence.near, &mut evidence.far)
        else {
            return;
        };
        let loss =
            |heard: Option<HeardOf>| Some(Loss { arrival_device: heard.unwrap_or_default().arrival_device });
        let captured = evidence.captured.clone().and_then(Result::ok);

        let (of_source, of_backend) = tokio::join!(
            self.look(&self.source, destination, String::new(), &evidence.destination, loss(probed.heard)),
            self.look(backend, destination, String::new(), &evidence.source, loss(captured)),
        );
        near.clues = of_source.ok().and_then(|facts| facts.clues);
        far.clues = of_backend.ok().and_then(|facts| facts.clues);
    }

    /// Lets the node of the source send a probe.
    pub(super) async fn probe(&self, probe: Probe) -> Result<Probed, String> {
        match self.ask(&self.source, question::Kind::Probe(probe)).await? {
            answer::Kind::Probed(probed) => Ok(probed),
            _ => Err(UNEXPECTED_ANSWER.into()),
        }
    }

    async fn captured(&self, backend: &Arc<Task>, token: u32) -> Result<HeardOf, String> {
        match self.ask(backend, question::Kind::Heard(Heard { token })).await? {
            answer::Kind::Heard(heard) => Ok(heard),
            _ => Err(UNEXPECTED_ANSWER.into()),
        }
    }

    async fn look(
        &self,
        task: &Arc<Task>,
        destination: &Destination,
        virtual_ip: String,
        other: &End,
        loss: Option<Loss>,
    ) -> Result<Facts, String> {
        let far = Far {
            task_id: other.task.clone(),
            address: other.address.to_string(),
            mac: other.mac.to_vec(),
            vtep: other.vtep.map(|vtep| vtep.to_string()).unwrap_or_default(),
        };
        let look = Look { network_id: destination.network.id.to_string(), virtual_ip, far: Some(far), loss };
        match self.ask(task, question::Kind::Look(look)).await? {
            answer::Kind::Facts(facts) => Ok(facts),
            _ => Err(UNEXPECTED_ANSWER.into()),
        }
    }

    pub(super) async fn ask(&self, task: &Arc<Task>, kind: question::Kind) -> Result<answer::Kind, String> {
        let node: &NodeId = task.node.as_ref().ok_or("it has no node")?;
        self.diagnosis.ask(node, task.id.as_str(), kind).await
    }

    fn end(&self, task: &Arc<Task>, destination: &Destination) -> Option<End> {
        let node = self.view.node(task.node.as_ref()?)?;
        let attachment =
            task.attachments.iter().find(|attachment| attachment.network == destination.network.id)?;
        Some(End {
            task: task.id.to_string(),
            name: target::display_name(&self.view, task),
            node_id: node.id.to_string(),
            node: target::node_of(&self.view, task),
            address: target::address(task, &destination.network.id, destination.ipv6)?,
            mac: directory::mac(attachment)?,
            vtep: node.vtep(),
            shares_vtep_with: conflicts::other_holder(&self.view, node).map(|other| other.name().to_owned()),
        })
    }
}

pub(super) fn random_token() -> u32 {
    rand::random::<u32>() & TOKEN_MASK
}

fn trail(destination: &Destination, evidence: &Evidence, near: &Facts, full_bytes: u32) -> Trail {
    let associations = near.keys.iter().flat_map(|keys| &keys.associations);
    let mut spis: BTreeMap<bool, Vec<u32>> = BTreeMap::new();
    for association in associations {
        spis.entry(association.outgoing).or_default().push(association.spi);
    }
    Trail {
        network_id: destination.network.id.to_string(),
        token: random_token(),
        ipv6: evidence.destination.address.is_ipv6(),
        full_bytes,
        local: evidence.is_local(),
        request_spis: spis.remove(&true).unwrap_or_default(),
        reply_spis: spis.remove(&false).unwrap_or_default(),
    }
}
