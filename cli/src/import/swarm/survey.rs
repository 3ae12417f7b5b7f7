//! Reads both swarms, and plans the steps from what they and their machines have.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::disks::Disks;
use super::machines::{self, Machines};
use super::plan::{self, Step};
use super::snapshot::Snapshot;
use super::verdict;
use crate::import::Import;
use crate::output::warning::warn;

const BESIDE_DOCKER: &str = "create one beside Docker's with \
    \"swarmctl swarm init --listen-addr 0.0.0.0:2378 --data-path-port 4790\"";

/// Both swarms at one moment.
pub struct Survey {
    pub docker: Snapshot,
    pub ours: Snapshot,
    pub machines: Machines,
}

impl Survey {
    /// `from` and `docker_roots` are the values of the flags.
    pub async fn of(import: &Import, from: &str, docker_roots: &[String]) -> Result<Self> {
        let docker = Box::pin(Snapshot::read(&import.docker, from)).await?;
        ensure!(import.client.is_manager().await, "this node is not the manager of a swarm: {BESIDE_DOCKER}");
        let ours = Box::pin(Snapshot::read(import.client.engine(), "this node")).await?;
        ensure!(
            docker.info.swarm.node_id != ours.info.swarm.node_id,
            "--from {from}: this is swarmd's socket, not Docker's"
        );

        let machines = machines::pair(&docker, &ours, docker_roots)?;
        let port = docker.data_path_port();
        ensure!(
            machines.is_empty() || port != ours.data_path_port(),
            "both swarms use {port}/udp for their overlay networks: leave this swarm, and {BESIDE_DOCKER}"
        );
        Ok(Self { docker, ours, machines })
    }

    pub fn warn_of_missing_nodes(&self) {
        for node in self.docker.nodes.iter().filter(|node| !self.machines.contains_key(&node.id)) {
            let host = node.hostname();
            let address = node.address();
            warn(format_args!("Docker's node {host} ({address}) has not joined this swarm"));
        }
    }

    /// Returns the steps that move `units`.
    pub async fn steps(&self, import: &Import, units: &BTreeSet<String>) -> Result<Vec<Step>> {
        let Self { docker, ours, machines } = self;
        let disks = Box::pin(Disks::observe(import, docker, machines)).await?;

        let mut steps = plan::plan(docker, ours, machines, &disks);
        steps.retain(|step| step.iter().any(|planned| units.contains(&planned.unit)));
        for step in &mut steps {
            Box::pin(verdict::complete(import, docker, ours, machines, step)).await?;
        }
        Ok(steps)
    }
}
