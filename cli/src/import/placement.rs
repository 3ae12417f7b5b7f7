//! Tells the managers which machine has the imported data, so that tasks start there.

use anyhow::{Context as _, Result};
use proto::model::SlotMount;
use proto::volume::{PlaceRequest, SlotData};

use super::Import;
use super::machine::Machine;
use crate::client::Answer as _;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    pub data: Placed,
    pub machine: Machine,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Placed {
    Named(String),
    /// Its path is that in the container.
    Unnamed(SlotMount),
    /// Its path is that on the machine.
    HostPath(SlotMount),
}

impl Placement {
    /// `stack` is empty for a service without one.
    pub async fn record(&self, import: &Import, stack: &str) -> Result<()> {
        let slot = |mount: &SlotMount, is_host_path| SlotData {
            stack: stack.into(),
            service: mount.service.clone(),
            slot: mount.slot.0,
            path: mount.path.clone(),
            is_host_path,
        };

        let mut request = PlaceRequest { node_id: self.machine.node.clone(), ..PlaceRequest::default() };
        match &self.data {
            Placed::Named(name) => request.name.clone_from(name),
            Placed::Unnamed(mount) => request.slot = Some(slot(mount, false)),
            Placed::HostPath(mount) => request.slot = Some(slot(mount, true)),
        }

        let placed = Box::pin(import.client.volumes().place(request)).await.answer();
        placed
            .map(drop)
            .with_context(|| format!("cannot place {} on {}", self.data.name(), self.machine.name))
    }
}

impl Placed {
    fn name(&self) -> &str {
        match self {
            Self::Named(name) => name,
            Self::Unnamed(mount) | Self::HostPath(mount) => &mount.path,
        }
    }
}
