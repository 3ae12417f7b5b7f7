//! The JSON of a node, as `node inspect` prints it.

use proto::model::{Availability, Node, NodeDescription, NodeState, Reachability, Role};

use crate::answer::node as json;
use crate::parts;

pub const fn state(state: NodeState) -> &'static str {
    match state {
        NodeState::Unknown => "unknown",
        NodeState::Down => "down",
        NodeState::Ready => "ready",
        NodeState::Disconnected => "disconnected",
    }
}

pub const fn availability(availability: Availability) -> &'static str {
    match availability {
        Availability::Active => "active",
        Availability::Pause => "pause",
        Availability::Drain => "drain",
    }
}

pub const fn role(role: Role) -> &'static str {
    match role {
        Role::Worker => "worker",
        Role::Manager => "manager",
    }
}

const fn reachability(reachability: Reachability) -> &'static str {
    match reachability {
        Reachability::Unknown => "unknown",
        Reachability::Unreachable => "unreachable",
        Reachability::Reachable => "reachable",
    }
}

pub fn inspect(node: &Node) -> json::Node {
    json::Node {
        id: node.id.to_string(),
        meta: parts::meta(&node.meta),
        spec: json::NodeSpec {
            annotations: parts::annotations(&node.spec.annotations),
            role: role(node.spec.desired_role).into(),
            availability: availability(node.spec.availability).into(),
        },
        description: json::Description { machine: node.description.as_ref().map(machine), tls_info: None },
        status: json::NodeStatus {
            state: state(node.status.state).into(),
            message: node.status.message.clone(),
            addr: node.status.addr.clone(),
        },
        manager_status: node.manager.as_ref().map(|manager| json::ManagerStatus {
            leader: manager.leader,
            reachability: reachability(manager.reachability).into(),
            addr: manager.addr.clone(),
            lag: manager.lag,
        }),
    }
}

fn machine(description: &NodeDescription) -> json::Machine {
    let engine = &description.engine;
    let plugins =
        engine.plugins.iter().map(|(kind, name)| json::Plugin { kind: kind.clone(), name: name.clone() });
    json::Machine {
        hostname: description.hostname.clone(),
        platform: parts::platform(&description.platform),
        resources: json::Resources {
            nano_cpus: description.nano_cpus,
            memory_bytes: description.memory_bytes,
            generic_resources: description.generic_resources.iter().map(parts::generic_resource).collect(),
        },
        engine: json::Engine {
            engine_version: engine.version.clone(),
            labels: engine.labels.to_map(),
            plugins: plugins.collect(),
        },
    }
}
