//! The recorded Docker swarm, and an empty swarm of ours on the same machine.

use docker_json::answer::volume::Volume;

use super::disks::{Disk, Disks};
use super::snapshot::Snapshot;
use crate::import::api::engine::Stored;
use crate::import::api::network::Network;
use crate::import::api::node::Node;
use crate::import::fixtures::recorded;

/// Its only node has the host name `vm`.
pub fn docker() -> Snapshot {
    let networks = recorded::<Network>("networks").into_iter().filter(|network| network.scope == "swarm");
    let mut docker = Snapshot {
        info: recorded("info").remove(0),
        nodes: recorded("nodes"),
        services: recorded("services"),
        tasks: recorded("tasks"),
        secrets: recorded("secrets"),
        configs: recorded("configs"),
        networks: networks.map(|network| (network.id.clone(), network)).collect(),
    };

    docker.services.sort_by(|a, b| a.name().cmp(b.name()));
    docker
}

/// Its only node has the same address, but the host name `h1`.
pub fn ours() -> Snapshot {
    let mut node: Node = recorded("nodes").remove(0);
    node.id = "ours".into();
    node.description.hostname = "h1".into();
    Snapshot { nodes: vec![node], ..Snapshot::default() }
}

pub fn disks() -> Disks {
    let node: Node = recorded("nodes").remove(0);
    let volumes: Vec<Volume> = recorded("volumes");
    let containers: Vec<Stored> = recorded("stored-containers");

    let disk = Disk {
        volumes: volumes.into_iter().map(|volume| volume.name).collect(),
        containers: containers.into_iter().map(|stored| (stored.id.clone(), stored.into())).collect(),
        ..Disk::default()
    };
    Disks { of_nodes: [(node.id, Ok(disk))].into(), ..Disks::default() }
}
