//! Sets aside data that may still be live on a node, although it is not current: the old data after a switch,
//! or a copy whose activation was never followed by one.
//!
//! Invariant: the node of a volume's current copy is never told to retire it.

use proto::copy::command::Kind;
use proto::copy::{self, Retire, SetAside, SideCopyRef};
use proto::model::{ActivationState, CopyId, NodeId, VolumeName};
use raft_store::{Tables, Transaction};

use super::failure::Failure;
use super::link::Link;
use crate::features::copies::state::side_copies;
use crate::rules::volumes::edit;

pub(super) struct Retirement {
    node: NodeId,
    pending: Vec<copy::Retirement>,
    /// The part of `pending` for the node. The rest has become current again, as by `volume place`.
    command: Retire,
}

impl Retirement {
    /// Returns `None` if none of the chosen copies may be live.
    pub fn of(
        view: &Tables,
        node: &NodeId,
        volumes: &[VolumeName],
        is_chosen: impl Fn(&CopyId) -> bool,
    ) -> Option<Self> {
        let mut retirement = Self { node: node.clone(), pending: Vec::new(), command: Retire::default() };
        for volume in side_copies::stored(view, volumes) {
            for copy in volume.side_copies.iter().filter(|copy| copy.node() == node && is_chosen(&copy.id)) {
                let ActivationState::MayBeLive { retire_before: epoch } = copy.activation else { continue };
                let item = copy::Retirement { copy: Some(SideCopyRef::new(volume, &copy.id)), epoch };
                if volume.node() != Some(node) {
                    retirement.command.volumes.push(item.clone());
                }
                retirement.pending.push(item);
            }
        }
        (!retirement.pending.is_empty()).then_some(retirement)
    }

    pub async fn send(&self, link: &Link) -> Result<SetAside, Failure> {
        if self.command.volumes.is_empty() {
            return Ok(SetAside::default());
        }
        let answer = link.set_aside(&self.node, Kind::Retire(self.command.clone())).await?;

        let is_set_aside =
            |item: &&copy::Retirement| answer.copies.iter().any(|state| state.copy == item.copy);
        for copy in self.command.volumes.iter().filter(is_set_aside).filter_map(|item| item.copy.as_ref()) {
            let volume = copy.volume_name();
            tracing::info!(volume, node = %self.node, copy = copy.id, "set data aside, since another copy is current");
        }
        Ok(answer)
    }

    pub fn record(&self, tx: &mut Transaction, answer: &SetAside) {
        for item in &self.pending {
            let Some(reference) = &item.copy else { continue };
            let state = answer.copies.iter().find(|state| state.copy == item.copy);
            let is_missing = state.is_none() && self.command.volumes.contains(item);

            edit::change(tx, &reference.volume_name().into(), |volume| {
                let activation = ActivationState::MayBeLive { retire_before: item.epoch };
                let mut copies = volume.side_copies.iter();
                let found =
                    copies.position(|it| it.id.as_str() == reference.id && it.activation == activation);
                let Some(index) = found else { return };

                let copy = &mut volume.side_copies[index];
                copy.activation = ActivationState::SetAside;
                copy.generation = state.map_or(0, |state| state.generation);
                // The janitor forgets a discarded copy, together with a record that exists only for it.
                if is_missing && !copy.is_discarded() {
                    volume.side_copies.remove(index);
                }
            });
        }
    }
}
