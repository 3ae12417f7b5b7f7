//! Reports the swarm and Raft as this manager's replica knows them.

mod volumes;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::SystemTime;

use metrics::Scrape;
use proto::model::{JobState, Reachability, Task, TaskState};
use raft_store::{Store, Tables};

use crate::features::copies::standbys::failover::status::{self, Status};
use crate::features::copies::state::standbys::groups;
use crate::rules::tasks::count::service_status;

/// Reads every task, so it must not run on a thread of the async runtime.
pub fn collect_metrics(scrape: &Scrape, store: &Store) {
    let view = store.view();
    services(scrape, &view);
    jobs(scrape, &view);
    failovers(scrape, &view, store.clock().now());
    tasks(scrape, &view);
    nodes(scrape, &view);
    networks(scrape, &view);
    routes(scrape, &view);
    multicast(scrape, &view);
    volumes::collect(scrape, &view, store.clock().now());
    raft(scrape, store);
}

fn services(scrape: &Scrape, view: &Tables) {
    let labels = ["service", "stack"];
    let desired =
        scrape.gauge("swarm_service_desired_replicas", "Tasks that should run. Jobs are left out.", labels);
    let running =
        scrape.gauge("swarm_service_running_replicas", "Tasks that run. Jobs are left out.", labels);
    for service in view.services().iter().filter(|service| !service.spec.mode.is_job()) {
        let labels = [service.name(), service.spec.annotations.stack().unwrap_or_default()];
        let status = service_status(view, service.id.to_string());
        desired.add(labels, status.desired_tasks as f64);
        running.add(labels, status.running_tasks as f64);
    }
}

fn jobs(scrape: &Scrape, view: &Tables) {
    let last_success = scrape.gauge(
        "swarm_job_last_success_timestamp_seconds",
        "When a run of the job last completed, or 0.",
        ["service", "stack"],
    );
    for service in
        view.services().iter().filter(|service| service.one_off.is_none() && !service.id.is_sandboxed())
    {
        let Some(job) = &service.job_status else { continue };
        // Managers up to 0.3 have recorded only the start of a run.
        let time = job.completed_at.or(job.started_at.filter(|_| job.state == JobState::Complete));

        let labels = [service.name(), service.spec.annotations.stack().unwrap_or_default()];
        last_success.add(labels, time.map_or(0.0, metrics::timestamp));
    }
}

fn failovers(scrape: &Scrape, view: &Tables, now: SystemTime) {
    let armed =
        scrape.gauge("swarm_volume_failover_armed", "1 if the automatic failover is armed.", ["volume"]);
    for group in groups::all(view) {
        if let Some(status) = status::of(view, &group, now) {
            armed.add([group.anchor.as_str()], f64::from(status == Status::Armed));
        }
    }
}

fn tasks(scrape: &Scrape, view: &Tables) {
    let mut counts = BTreeMap::<_, u32>::new();
    for task in view.tasks().iter() {
        *counts.entry((task.status.state, reason(task))).or_default() += 1;
    }
    let tasks =
        scrape.gauge("swarm_tasks", "Tasks, including the ended ones that are kept.", ["state", "reason"]);
    for ((state, reason), count) in counts {
        tasks.add([state.name(), reason.unwrap_or_default()], count.into());
    }
}

/// Says why a task waits or has failed. The error's own text would make a series for each task.
fn reason(Task { status, .. }: &Task) -> Option<&'static str> {
    Some(match status.state {
        _ if status.err.is_empty() => return None,
        _ if status.is_given_up => "restarts_used_up",
        _ if status.is_node_fault() => "node_fault",
        _ if status.is_registry_fault() => "registry_unavailable",
        _ if status.is_missing_path() => "missing_path",
        TaskState::New => "no_address",
        TaskState::Pending => "no_suitable_node",
        TaskState::Failed if status.container.as_ref().is_some_and(|it| it.exit_code != 0) => "exit_code",
        _ => "other",
    })
}

fn nodes(scrape: &Scrape, view: &Tables) {
    let nodes = scrape.gauge("swarm_nodes", "Nodes of the swarm.", ["role", "state", "availability"]);
    let name = |variant: &dyn Debug| format!("{variant:?}").to_lowercase();
    for node in view.nodes().iter() {
        nodes.add(
            [&name(&node.role), &name(&node.status.state), &name(&view.nodes().availability(node))],
            1.0,
        );
    }
}

fn networks(scrape: &Scrape, view: &Tables) {
    let labels = ["network", "subnet"];
    let free = scrape.gauge("swarm_network_free_addresses", "Addresses left for tasks and services.", labels);
    let used = scrape.gauge(
        "swarm_network_used_addresses",
        "Addresses in use, including the network's own.",
        labels,
    );
    for network in view.networks().iter() {
        for subnet in network.state.iter().flat_map(|state| &state.subnets) {
            let usage = subnet.usage(view.addresses().on_network(&network.id).map(|(address, _)| *address));
            let labels = [network.name(), &subnet.net.to_string()];
            free.add(labels, usage.available as f64);
            used.add(labels, usage.in_use as f64);
        }
    }
}

fn multicast(scrape: &Scrape, view: &Tables) {
    let nodes = scrape.gauge(
        "swarm_network_multicast_nodes",
        "Nodes that get a network's multicast and broadcast.",
        ["network"],
    );
    for network in view.networks().iter().filter(|network| network.spec.has_multicast()) {
        nodes.add([network.name()], view.network_usage().nodes_on(&network.id).count() as f64);
    }
}

fn routes(scrape: &Scrape, view: &Tables) {
    let start = scrape.gauge(
        "swarm_route_certificate_start_timestamp_seconds",
        "The start of a host name's certificate.",
        ["host"],
    );
    let expiry = scrape.gauge(
        "swarm_route_certificate_expiry_timestamp_seconds",
        "The end of a host name's certificate.",
        ["host"],
    );
    let failing = scrape.gauge(
        "swarm_route_certificate_failing",
        "1 if the last attempt to get the certificate has failed.",
        ["host"],
    );
    for certificate in view.routes().hosts().filter_map(|host| view.host_certificates().get(host)) {
        let labels = [certificate.id.as_str()];
        failing.add(labels, certificate.failure.is_some().into());
        if let Some(issued) = &certificate.issued {
            start.add(labels, metrics::timestamp(issued.not_before));
            expiry.add(labels, metrics::timestamp(issued.not_after));
        }
    }
}

fn raft(scrape: &Scrape, store: &Store) {
    let (view, leadership) = (store.view(), *store.leadership().borrow());
    let gauge = |name, help, value| scrape.gauge(name, help, []).add([], value);
    gauge(
        "swarm_raft_has_leader",
        "1 if this manager is in contact with a leader.",
        leadership.leader.is_some().into(),
    );
    gauge("swarm_raft_is_leader", "1 on the leader.", leadership.leading.is_some().into());
    gauge(
        "swarm_raft_applied_index",
        "The last log entry that this manager has applied.",
        view.index() as f64,
    );
    let Some(term) = leadership.leading else { return };
    gauge("swarm_raft_term", "The leader's term, which grows with each election.", term.0 as f64);
    // Two managers may have the same hostname.
    let labels = ["member", "member_id"];
    let reachable =
        scrape.gauge("swarm_raft_member_reachable", "1 if the leader reaches the manager.", labels);
    let lag = scrape.gauge("swarm_raft_member_lag_entries", "Log entries that the manager lacks.", labels);
    for member in store.membership().members() {
        let labels = [view.node(&member.node_id).map_or("", |node| node.hostname()), member.node_id.as_str()];
        reachable.add(labels, (member.reachability == Reachability::Reachable).into());
        member.lag.into_iter().for_each(|entries| lag.add(labels, entries as f64));
    }
}
