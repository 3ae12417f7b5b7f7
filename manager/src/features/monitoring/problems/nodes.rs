//! Judges nodes: whether the managers reach them, and what they report about their machines.

use std::time::{Duration, SystemTime};

use proto::model::{Availability, Node, NodeCondition, NodeConditions, NodeState, Reachability, Role};
use proto::stats::{Condition, ProblemCode, Severity};
use raft_store::Tables;

use super::diverged;
use super::snapshot::Snapshot;
use crate::features::copies::state::side_copies;
use crate::features::monitoring::stats::{Sample, Subject};
use crate::rules::condition::{condition, critical, problem, sentence, warning, worst};
use crate::rules::volumes::disks;
use crate::rules::volumes::losses::Losses;

/// Beyond this share of a machine's memory, the kernel may soon kill tasks.
const MEMORY_WARNING: f32 = 0.95;
/// Beyond this share of a machine's CPUs, on average over the period, tasks wait for each other.
const CPU_WARNING: f32 = 0.9;
/// A build or a deploy is usually over sooner.
const CPU_PERIOD: Duration = Duration::from_mins(10);

/// The node's most urgent problem, or else its state.
pub fn judge(snapshot: &Snapshot, node: &Node) -> Condition {
    worst(problems(snapshot, node)).unwrap_or_else(|| match (node.status.state, node.availability()) {
        (NodeState::Down, _) => condition(Severity::Idle, "off"),
        (NodeState::Unknown, _) => condition(Severity::Changing, "connecting"),
        (_, Availability::Drain) => condition(Severity::Idle, "drained"),
        (_, Availability::Pause) => condition(Severity::Idle, "paused"),
        (_, Availability::Active) => condition(Severity::Healthy, "ready"),
    })
}

pub(super) fn problems(snapshot: &Snapshot, node: &Node) -> Vec<Condition> {
    let mut problems = Vec::from_iter(outage(snapshot, node));
    problems.extend(conditions(snapshot, node).to_show().map(|it| of_condition(&snapshot.tables, node, it)));

    // The reports of any other node are outdated.
    if node.status.state == NodeState::Ready {
        problems.extend(lost_tunnel(node));
        problems.extend(taken_port(node));
        problems.extend(low_memory(snapshot, node));
        problems.extend(cpu_pressure(snapshot, node));
    }

    problems.extend(snapshot.certificates.problem(&snapshot.tables, node, snapshot.wall_time));
    problems
}

fn outage(snapshot: &Snapshot, node: &Node) -> Option<Condition> {
    let member = snapshot.members.iter().find(|member| member.node_id == node.id);
    let is_unreachable = member.is_some_and(|member| member.reachability == Reachability::Unreachable);
    let message = &node.status.message;

    match node.status.state {
        NodeState::Down if node.role == Role::Worker && node.availability() == Availability::Drain => None,
        NodeState::Down => {
            let remedy = remedy_for_absence(&snapshot.tables, node);
            Some(critical(ProblemCode::NodeDown, "down", message, &remedy))
        }
        _ if is_unreachable => Some(critical(
            ProblemCode::ManagerUnreachable,
            "unreachable",
            "it does not answer the other managers",
            "Check its daemon and its network. Changes need a majority of the managers.",
        )),
        NodeState::Disconnected => {
            let remedy = remedy_for_absence(&snapshot.tables, node);
            Some(warning(ProblemCode::NodeDisconnected, "disconnected", message, &remedy))
        }
        NodeState::Ready | NodeState::Unknown => None,
    }
}

fn remedy_for_absence(view: &Tables, node: &Node) -> String {
    let remove = format!("`swarmctl node rm --force {}`", node.id);
    let was_manager = node.certificate.role == Role::Manager && node.manager.is_none();

    let remedy = if Losses::of(view).is_some_and(|losses| losses.has_node(&node.id)) {
        "Keep its entry: `swarmctl backup recover` passes its labels and volumes on to a new machine.".into()
    } else if node.has_left() {
        format!("Remove its entry, which deletes no data: {remove}")
    } else if let Some(advice) = disks::handover_advice(view, node) {
        advice
    } else if was_manager {
        format!(
            "It was a manager, so after a restore it may run a second copy of the swarm. If so, run \
             `swarmctl swarm leave --force` there, which stops its tasks and keeps its volumes, and add it again. \
             If it is gone for good: {remove}"
        )
    } else if node.status.state == NodeState::Disconnected {
        "Check its daemon: `systemctl status swarmd`".into()
    } else {
        format!("Check its power, network and daemon. If it is gone for good: {remove}")
    };
    Vec::from_iter(diverged::caution(view, node).into_iter().chain([remedy])).join(" ")
}

/// A store whose disk is full or stalls cannot record its own node's report about that.
fn conditions(snapshot: &Snapshot, node: &Node) -> NodeConditions {
    let reported = node.conditions().iter().filter(|_| node.status.state == NodeState::Ready);
    let of_store = snapshot.store_condition.filter(|_| snapshot.own_node.as_ref() == Some(&node.id));
    reported.chain(of_store).collect()
}

fn of_condition(view: &Tables, node: &Node, condition: NodeCondition) -> Condition {
    let (code, state, reason) = match condition {
        NodeCondition::DiskStalled => {
            (ProblemCode::DiskStalled, "disk stalled", "writes to its data root hang, so it starts no tasks")
        }
        NodeCondition::DiskErrors => {
            (ProblemCode::DiskErrors, "disk errors", "writes to its data root fail, so it starts no tasks")
        }
        NodeCondition::DiskFull if node.role == Role::Manager => (
            ProblemCode::DiskFull,
            "disk full",
            "its data root has no space left for tasks, or for changes to the swarm",
        ),
        NodeCondition::DiskFull => {
            (ProblemCode::DiskFull, "disk full", "its data root has no space left for tasks")
        }
        NodeCondition::LowDiskSpace => (
            ProblemCode::LowDiskSpace,
            "low on disk space",
            "images, volumes and logs may soon fill its data root",
        ),
        NodeCondition::LowInodes => {
            (ProblemCode::LowInodes, "low on inodes", "its data root has room for few more files, or none")
        }
        NodeCondition::MemoryPressure => (
            ProblemCode::MemoryPressure,
            "memory pressure",
            "so little is available that the kernel may kill tasks",
        ),
        NodeCondition::ClockSkew => {
            (ProblemCode::ClockSkew, "wrong clock", "its time differs from the leader's")
        }
        NodeCondition::ConntrackFull => (
            ProblemCode::ConntrackFull,
            "conntrack full",
            "its kernel can track few more connections, or none",
        ),
        NodeCondition::AppArmorFailed => (
            ProblemCode::ApparmorFailed,
            "no AppArmor profile",
            "it cannot load the profile that confines containers",
        ),
        NodeCondition::SilentBackends => (
            ProblemCode::SilentBackends,
            "silent backends",
            "ready tasks of other nodes do not answer it, so it sends its connections to the remaining ones",
        ),
    };
    let is_critical = condition.blocks_tasks() || condition == NodeCondition::DiskFull;
    let severity = if is_critical { Severity::Critical } else { Severity::Warning };

    problem(code, severity, state, reason, &remedy_for_condition(view, node, condition))
}

fn remedy_for_condition(view: &Tables, node: &Node, condition: NodeCondition) -> String {
    let lacks_room =
        matches!(condition, NodeCondition::DiskFull | NodeCondition::LowDiskSpace | NodeCondition::LowInodes);
    let mut kept = view.volumes().with_side_copies().flat_map(|volume| side_copies::kept(volume));

    let mut remedy = sentence(condition.remedy());
    if lacks_room && kept.any(|copy| *copy.node() == node.id) {
        remedy.push_str(
            " It also keeps earlier data of volumes, which `swarmctl volume copy ls` lists and \
             `swarmctl volume copy rm` deletes.",
        );
    }
    remedy
}

fn lost_tunnel(node: &Node) -> Option<Condition> {
    let reason = "it does not reach all of its WireGuard peers";
    let remedy = "See `swarmctl node ls`. The managers must accept 2377/udp.";
    let is_cut_off = node.wireguard.as_ref()?.report.is_cut_off();
    is_cut_off.then(|| warning(ProblemCode::TunnelDown, "tunnel down", reason, remedy))
}

fn taken_port(node: &Node) -> Option<Condition> {
    let reason = node.taken_ports.first()?.describe(node.name());
    Some(warning(ProblemCode::PortTaken, "port taken", &reason, "Free the port, or publish another one."))
}

fn low_memory(snapshot: &Snapshot, node: &Node) -> Option<Condition> {
    let used = snapshot.usage(&Subject::Node(node.id.clone()))?.memory_bytes;
    let size = node.description.as_ref()?.memory_bytes as f32;

    let reason = "more than 95% of its memory is in use";
    let remedy = "Give its services memory reservations, or add a node.";
    (used > size * MEMORY_WARNING).then(|| warning(ProblemCode::LowMemory, "low on memory", reason, remedy))
}

fn cpu_pressure(snapshot: &Snapshot, node: &Node) -> Option<Condition> {
    let used = lasting_cpus(&snapshot.stats.recent(&Subject::Node(node.id.clone())), snapshot.now)?;
    let size = node.description.as_ref()?.nano_cpus as f32 / 1e9;

    let reason = "its CPUs were more than 90% busy over the last 10 minutes";
    let remedy = "Find the busy services with `swarmctl service stats`, and limit their CPUs, or add a node.";
    (size > 0.0 && used > size * CPU_WARNING)
        .then(|| warning(ProblemCode::CpuPressure, "CPU pressure", reason, remedy))
}

/// The average use during the period. `None` until the samples reach back so far.
fn lasting_cpus(samples: &[Sample], now: SystemTime) -> Option<f32> {
    let (earlier, within) =
        samples.split_at(samples.partition_point(|sample| sample.time() + CPU_PERIOD <= now));
    let sum: f32 = within.iter().map(|sample| sample.usage.cpus).sum();
    (!earlier.is_empty() && !within.is_empty()).then(|| sum / within.len() as f32)
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use proto::stats::Usage;

    use super::*;

    /// One sample for each minute.
    fn lasting(cpus: &[f32]) -> Option<f32> {
        let time = |minute: usize| UNIX_EPOCH + Duration::from_mins(minute as u64);
        let samples = cpus.iter().enumerate().map(|(minute, &cpus)| {
            let mut sample = Sample::empty(time(minute));
            sample.add(0, Usage { cpus, ..Usage::default() });
            sample
        });
        lasting_cpus(&Vec::from_iter(samples), time(cpus.len() - 1))
    }

    #[test]
    fn only_the_average_of_a_whole_period_counts() {
        assert_eq!(lasting(&[4.0; 10]), None);
        assert_eq!(lasting(&[4.0; 11]), Some(4.0));
        assert_eq!(lasting(&[[0.0; 10].as_slice(), &[4.0; 5]].concat()), Some(2.0));
        assert_eq!(lasting(&[[0.0; 5].as_slice(), &[4.0; 10]].concat()), Some(4.0));
    }
}
