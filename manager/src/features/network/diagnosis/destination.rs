//! Finds the tasks to which the packet of a trace goes, on the networks of its source.
//!
//! An address or id is looked up in the store, and a name also at the name server of the source. The steps have the
//! result, or the fault. The path to an address outside the swarm ends here, with a probe.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use futures_util::future::join_all;
use proto::model::{EndpointMode, Network, NetworkId, Service, Task};
use proto::network::{ListSockets, Probe, Probed, Resolve, Resolved, TraceStep, Trail, answer, question};
use raft_store::AddressOwner;
use tonic::Status;

use super::checks::{self, ExternalProbe, Listeners, Name, NameKind, StepBuilder};
use super::published_port::{self, PublishedPort};
use super::target::{self, Target};
use super::trace::{Destination, Found, MAX_BACKENDS, Trace, UNEXPECTED_ANSWER, random_token};
use crate::features::network::remedy;

/// Ends a trace whose packets would go over a network that is no overlay.
fn not_followed(step: StepBuilder, network: &Network) -> TraceStep {
    let (name, driver) = (network.name(), &network.spec.driver.name);
    step.unknown(format!(
        "the packets go over the {driver} network {name}, and a trace follows only overlays"
    ))
}

impl Trace<'_> {
    pub(super) async fn resolve_destination(
        &self,
        target: Option<Target>,
        steps: &mut Vec<TraceStep>,
    ) -> Result<Result<Destination, ()>, Status> {
        let address: Option<IpAddr> = self.host_and_port.host.parse().ok();
        let found = match (target, address) {
            (_, Some(address)) => self.by_address(address).await,
            (Some(target), None) => self.by_target(&target).await,
            (None, None) => self.by_name(NameKind::Plain).await?,
        };
        Ok(match found {
            Ok((destination, seen)) => {
                steps.extend(seen);
                Ok(destination)
            }
            Err(seen) => {
                steps.extend(seen);
                Err(())
            }
        })
    }

    fn networks(&self) -> Vec<NetworkId> {
        target::networks(&Target::Task(Arc::clone(&self.source)))
    }

    /// Finds the owner of an address on a network of the source.
    async fn by_address(&self, address: IpAddr) -> Found<(Destination, Vec<TraceStep>)> {
        let mut step = StepBuilder::new("network");
        let (view, own) = (&self.view, self.networks());
        let ipv6 = Some(address.is_ipv6());
        match target::owner(view, &own, address) {
            Some((network, AddressOwner::Task(id))) => {
                let task = view.task(&id).cloned();
                self.resolve_target(task.map(Target::Task), &network, ipv6, vec![])
            }
            Some((network, AddressOwner::Service(id))) => {
                let service = view.service(&id).cloned();
                self.resolve_target(service.map(Target::Service), &network, ipv6, vec![])
            }
            Some((network, AddressOwner::Reserved(_)))
                if view.networks().get(&network).is_some_and(|network| network.has_floating_addresses()) =>
            {
                Err(self.trace_floating(step, address).await)
            }
            Some((network, owner)) => {
                let name = target::network_names(view, &[network]);
                step.saw("", format!("{address} on {name}: {owner}"));
                let reason = match owner {
                    AddressOwner::Node(_) => {
                        format!("{address} belongs to a container that a user runs on {owner}")
                    }
                    AddressOwner::Reserved(_) => format!(
                        "{address} is reserved; if a task holds it, other nodes reach it only on a network that was created \
                         with `--opt multicast`"
                    ),
                    _ => format!("{address} belongs to the network {name} itself: {owner}"),
                };
                step.wrong(reason, "trace to a task or a service");
                Err(vec![step.done()])
            }
            None if address.is_multicast() || address == Ipv4Addr::BROADCAST => {
                Err(vec![self.multicast(address)])
            }
            None => Err(self.unowned_address(address).await),
        }
    }

    /// Returns the steps for an address that nobody has on the networks of the source.
    async fn unowned_address(&self, address: IpAddr) -> Vec<TraceStep> {
        let (view, own, task) = (&self.view, self.networks(), &self.source_name);
        let (mut step, names) = (StepBuilder::new("network"), target::network_names(view, &own));
        step.saw("", format!("{task} is on {names}"));
        let all: Vec<NetworkId> = view.networks().iter().map(|network| network.id.clone()).collect();
        let within = |id: &&NetworkId| {
            let state = view.networks().get(id).and_then(|network| network.state.as_ref());
            state.is_some_and(|state| state.subnets.iter().any(|subnet| subnet.net.contains(&address)))
        };
        // A network that the task is not on may have the same subnet as the node's own.
        let node = self.source.node.as_ref().and_then(|node| view.node(node));
        let is_routed = node.is_some_and(|node| node.routes().any(|route| route.contains(&address)));
        if let Some(network) = own.iter().find(within).and_then(|id| view.networks().get(id)) {
            if network.has_floating_addresses() {
                return self.trace_floating(step, address).await;
            }
            step.wrong(
                format!("nobody has {address} on {names}"),
                "it may belong to a task that has ended: resolve the name again; an address that tasks assign themselves \
                 reaches other nodes only on a network that was created with `--opt multicast`",
            );
        } else if let Some(id) = all.iter().find(within).filter(|_| !is_routed) {
            let name = target::network_names(view, std::slice::from_ref(id));
            let service = &self.source.service_annotations.name;
            let remedy = format!("attach it: `swarmctl service update --network-add {name} {service}`");
            step.wrong(format!("{address} is on network {name}, and {task} is on {names}"), remedy);
        } else {
            return self.trace_outside(step, address).await;
        }
        vec![step.done()]
    }

    /// Only the tasks know which of them holds a floating address, so there is no path to check.
    async fn trace_floating(&self, mut step: StepBuilder, address: IpAddr) -> Vec<TraceStep> {
        match self.probe_outside(address).await {
            Err(reason) => return vec![step.unknown(reason)],
            Ok(probed) if probed.small.as_ref().is_some_and(|echo| echo.answered) => {
                step.saw(
                    &self.source_node,
                    format!("{address} is a floating address, and its holder answers"),
                );
            }
            Ok(_) => {
                step.wrong(
                    format!("no task answers at {address}, which the swarm has given to none"),
                    "check which task holds this floating address; on a network with a policy, none may",
                );
            }
        }
        vec![step.done()]
    }

    /// Sends a probe to an address of a node, or one outside the swarm. Its packets leave through the network of the node.
    async fn trace_outside(&self, mut step: StepBuilder, address: IpAddr) -> Vec<TraceStep> {
        let (own, node, task) = (self.networks(), &self.source_node, &self.source_name);
        let is_open =
            |id: &NetworkId| self.view.networks().get(id).is_some_and(|network| !network.spec.internal);
        if !own.iter().any(is_open) {
            let fault = format!("{address} is outside the swarm, and {task} is on internal networks only");
            let service = &self.source.service_annotations.name;
            let remedy =
                format!("attach another network: `swarmctl service update --network-add … {service}`");
            step.wrong(fault, remedy);
            return vec![step.done()];
        }
        let mut open = own.iter().filter(|id| is_open(id)).filter_map(|id| self.view.networks().get(id));
        if let Some(network) = open.find(|network| network.spec.is_node_local()) {
            return vec![not_followed(step, network)];
        }
        let owner = published_port::node_with(&self.view, address);
        let place = owner.map_or("outside the swarm".to_owned(), |owner| format!("node {}", owner.name()));
        step.saw("", format!("{address} is {place}: packets leave through the network of {node}"));
        let mut steps = Vec::from_iter(std::iter::once(step.done()).chain(self.egress_policy(address)));
        if checks::first_wrong(&steps).is_some() {
            return steps;
        }
        let to = owner.zip(self.host_and_port.port);
        if let Some(port) =
            to.and_then(|(owner, port)| PublishedPort::find(&self.view, owner, (address, port).into()))
        {
            return self.trace_published(steps, &port, address).await;
        }
        let probed = self.probe_outside(address).await;
        let outside = ExternalProbe { node: node.clone(), address, port: self.host_and_port.port, probed };
        steps.extend(checks::outside(&outside));
        steps
    }

    async fn trace_published(
        &self,
        mut steps: Vec<TraceStep>,
        port: &PublishedPort<'_>,
        address: IpAddr,
    ) -> Vec<TraceStep> {
        let source_node = self.source.node.as_ref().and_then(|node| self.view.node(node));
        steps.extend(port.steps(source_node.and_then(|node| node.data_path_addr())));
        if checks::first_wrong(&steps).is_none() {
            steps.push(self.programs(port.ready().collect(), port.target()).await);
        }
        if checks::first_wrong(&steps).is_none() {
            steps.push(port.connection(&self.probe_outside(address).await));
        }
        steps
    }

    /// Checks that a program listens in each task. A connection cannot show that: it reaches one task, and a relay may accept it.
    pub(super) async fn programs(&self, tasks: Vec<&Arc<Task>>, port: u16) -> TraceStep {
        let answers = join_all(tasks.iter().take(MAX_BACKENDS).map(|task| self.listeners(task))).await;
        let mut step = StepBuilder::new("program");
        let mut known =
            tasks.iter().zip(&answers).filter_map(|(task, answer)| Some((task, answer.as_ref().ok()?)));
        if let Some((task, listeners)) = known.find(|(_, listeners)| !listeners.serve(port)) {
            let name = format!(
                "{} on {}",
                target::display_name(&self.view, task),
                target::node_of(&self.view, task)
            );
            step.saw("", format!("TCP port {port} of {name}: closed"));
            step.wrong(format!("nobody listens on TCP port {port} of {name}"), listeners.remedy(port));
        } else if let Some(why) = answers.iter().find_map(|answer| answer.as_ref().err()) {
            return step.unknown(why);
        } else {
            step.saw("", format!("listens on TCP port {port}"));
        }
        step.done()
    }

    async fn listeners(&self, task: &Arc<Task>) -> Result<Listeners, String> {
        match self.ask(task, question::Kind::ListSockets(ListSockets {})).await? {
            answer::Kind::Sockets(sockets) => Ok(Listeners::parse(&sockets.listening)),
            _ => Err(UNEXPECTED_ANSWER.into()),
        }
    }

    async fn probe_outside(&self, address: IpAddr) -> Result<Probed, String> {
        let trail = Trail {
            network_id: self.networks().first().map(ToString::to_string).unwrap_or_default(),
            token: random_token(),
            ipv6: address.is_ipv6(),
            local: true,
            ..Trail::default()
        };
        let probe = Probe {
            address: address.to_string(),
            port: self.host_and_port.port.map(u32::from).unwrap_or_default(),
            virtual_ip: String::new(),
            trail: Some(trail),
        };
        self.probe(probe).await
    }

    /// Finds a task or a service that is in the store, and checks that the name server resolves its name.
    async fn by_target(&self, target: &Target) -> Found<(Destination, Vec<TraceStep>)> {
        let (own, theirs) = (self.networks(), target::networks(target));
        let shared = own.iter().find(|id| theirs.contains(id));
        let Some(network) = shared else { return Err(vec![self.no_shared_network(target, &own, &theirs)]) };
        let (destination, mut steps) = self.resolve_target(Some(target.clone()), network, None, vec![])?;
        let query = match target {
            Target::Task(task) => task.annotations.name.clone(),
            Target::Service(service) => service.name().to_owned(),
        };
        let expected = match &destination.service {
            Some(service) => vec![service.virtual_ip],
            None => {
                destination.backends.iter().filter_map(|task| target::address(task, network, None)).collect()
            }
        };
        let answer = self.resolve(&query).await;
        steps.push(checks::name(&self.source_node, &Name { query, kind: NameKind::Plain, expected, answer }));
        Ok((destination, steps))
    }

    fn no_shared_network(&self, target: &Target, own: &[NetworkId], theirs: &[NetworkId]) -> TraceStep {
        let (view, task) = (&self.view, &self.source_name);
        let (own, other) = (target::network_names(view, own), target::network_names(view, theirs));
        let called = match target {
            Target::Task(task) => target::display_name(view, task),
            Target::Service(service) => service.name().to_owned(),
        };
        let mut step = StepBuilder::new("network");
        step.saw("", format!("{task} is on {own}")).saw("", format!("{called} is on {other}"));
        let network = theirs
            .first()
            .and_then(|id| view.networks().get(id))
            .map_or("<network>", |network| network.name());
        let service = &self.source.service_annotations.name;
        let remedy = format!(
            "attach one to a network of the other: `swarmctl service update --network-add {network} {service}`"
        );
        step.wrong(format!("{task} is on {own} and {called} on {other}: they share no network"), remedy);
        step.done()
    }

    /// Resolves a name that only the task's name server has, such as an alias.
    pub(super) async fn by_name(
        &self,
        kind: NameKind,
    ) -> Result<Found<(Destination, Vec<TraceStep>)>, Status> {
        let query = self.host_and_port.host.clone();
        let answer = self.resolve(&query).await;
        let addresses: Vec<IpAddr> = answer
            .iter()
            .flat_map(|resolved| &resolved.addresses)
            .filter_map(|text| text.parse().ok())
            .collect();
        let step = checks::name(&self.source_node, &Name { query, kind, expected: vec![], answer });
        let owner = addresses.iter().find_map(|address| {
            let (network, owner) = target::owner(&self.view, &self.networks(), *address)?;
            Some((*address, network, owner))
        });
        let found = match owner {
            Some((address, network, AddressOwner::Task(id))) => {
                let task = self.view.task(&id).cloned().map(Target::Task);
                self.resolve_target(task, &network, Some(address.is_ipv6()), vec![step])
            }
            Some((address, network, AddressOwner::Service(id))) => {
                let service = self.view.service(&id).cloned().map(Target::Service);
                self.resolve_target(service, &network, Some(address.is_ipv6()), vec![step])
            }
            _ => {
                let mut steps = vec![step];
                // Fewer networks carry IPv6 to the outside.
                if let Some(address) = addresses.iter().min_by_key(|address| address.is_ipv6()) {
                    steps.extend(self.unowned_address(*address).await);
                }
                Err(steps)
            }
        };
        Ok(found)
    }

    async fn resolve(&self, name: &str) -> Result<Resolved, String> {
        match self.ask(&self.source, question::Kind::Resolve(Resolve { name: name.into() })).await? {
            answer::Kind::Resolved(resolved) => Ok(resolved),
            _ => Err(UNEXPECTED_ANSWER.into()),
        }
    }

    /// Adds the steps `network` and `destination`.
    fn resolve_target(
        &self,
        target: Option<Target>,
        network: &NetworkId,
        ipv6: Option<bool>,
        mut steps: Vec<TraceStep>,
    ) -> Found<(Destination, Vec<TraceStep>)> {
        let view = &self.view;
        let (Some(target), Some(network)) = (target, view.networks().get(network).cloned()) else {
            return Err(steps);
        };
        let mut step = StepBuilder::new("network");
        if network.spec.is_node_local() {
            steps.push(not_followed(step, &network));
            return Err(steps);
        }
        let vni = network.vni().unwrap_or_default();
        let encrypted = if network.is_encrypted() { ", encrypted" } else { "" };
        step.saw("", format!("both are on {} (VNI {vni}{encrypted})", network.name()));
        steps.push(step.done());
        let mut step = StepBuilder::new("destination");
        let destination = match &target {
            Target::Task(task) => self.task_destination(task, &network, ipv6, &mut step),
            Target::Service(service) => self.service_destination(service, &network, ipv6, &mut step),
        };
        let well = !step.is_wrong();
        steps.push(step.done());
        if well { Ok((destination, steps)) } else { Err(steps) }
    }

    fn task_destination(
        &self,
        task: &Arc<Task>,
        network: &Arc<Network>,
        ipv6: Option<bool>,
        step: &mut StepBuilder,
    ) -> Destination {
        let (view, name) = (&self.view, target::display_name(&self.view, task));
        let address =
            target::address(task, &network.id, ipv6).map(|address| address.to_string()).unwrap_or_default();
        step.saw("", format!("{name} on {}, {address}", target::node_of(view, task)));
        if let Some(why) = target::unready_reason(view, task) {
            step.wrong(
                format!("{name} is not ready: {why}"),
                "see `swarmctl service ps`; names and service addresses lead to ready tasks only",
            );
        }
        Destination {
            network: network.clone(),
            service: None,
            backends: vec![task.clone()],
            ipv6,
            called: format!("{name}, {address}"),
        }
    }

    fn service_destination(
        &self,
        service: &Arc<Service>,
        network: &Arc<Network>,
        ipv6: Option<bool>,
        step: &mut StepBuilder,
    ) -> Destination {
        let view = &self.view;
        let (ready, unready): (Vec<_>, Vec<_>) = target::placed(view, service, &network.id)
            .partition(|task| target::unready_reason(view, task).is_none());
        let vips = service
            .endpoint
            .virtual_ips
            .iter()
            .filter(|vip| vip.network == network.id)
            .map(|vip| vip.addr.addr());
        let fits = |vip: &IpAddr| ipv6.is_none_or(|ipv6| vip.is_ipv6() == ipv6);
        let vip = vips.clone().find(|vip| vip.is_ipv4() && fits(vip)).or_else(|| vips.clone().find(fits));
        let why = |task: &&Arc<Task>| {
            let why = target::unready_reason(view, task).unwrap_or_default();
            format!("{} on {}: {why}", target::display_name(view, task), target::node_of(view, task))
        };
        let waiting: Vec<String> = unready.iter().map(why).collect();
        let name = service.name();
        let not =
            if waiting.is_empty() { String::new() } else { format!("; not ready: {}", waiting.join("; ")) };
        step.saw("", format!("{name}, {} of {} tasks ready{not}", ready.len(), ready.len() + unready.len()));
        if ready.is_empty() {
            let latest = view.tasks().by_service(&service.id).max_by_key(|task| task.meta.created_at);
            let last = waiting
                .first()
                .cloned()
                .or_else(|| latest.as_ref().map(why))
                .unwrap_or_else(|| "it has none".into());
            step.wrong(format!("no task of {name} is ready: {last}"), remedy::no_ready_task(service));
        }
        let ipv6 = vip.map(|vip| vip.is_ipv6()).or(ipv6);
        let addresses = ready.iter().filter_map(|task| {
            Some((target::address(task, &network.id, ipv6)?, target::display_name(view, task)))
        });
        let dnsrr = service.endpoint.mode == EndpointMode::DnsRoundRobin;
        let called = match vip {
            Some(vip) => format!("{name}, {vip}"),
            None if dnsrr => format!("{name}, by its tasks' addresses"),
            None => name.to_owned(),
        };
        let balanced = vip.map(|virtual_ip| checks::Service { virtual_ip, ready: addresses.collect() });
        let backends = ready.into_iter().take(MAX_BACKENDS).cloned().collect();
        Destination { network: network.clone(), service: balanced, backends, ipv6, called }
    }
}
