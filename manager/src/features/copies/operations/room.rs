//! Checks that nodes have room for the duplicates on which reverts work, before anything starts or stops.
//!
//! A node that does not answer in time passes. Its rebuild then fails if it must, and changes nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::field::FieldError;
use proto::model::NodeId;
use proto::units::rounded_bytes;
use raft_store::Tables;
use tokio::time::timeout;
use tonic::Status;

use super::describe::{node_name, volume_names};
use super::link::Link;
use super::reverting::CONSUME_ADVICE;
use crate::features::copies::state::side_copies::CopySet;
use crate::features::copies::state::standbys::retention;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// Says why a node cannot duplicate its copies.
#[derive(Debug)]
pub struct Shortage(String);

impl Shortage {
    pub fn refusal(self) -> Status {
        Status::failed_precondition(self.0)
    }

    /// Names the field with which the revert can do without the room, so that a client can ask the user.
    pub fn question(self) -> Status {
        let status = Status::failed_precondition(format!("{}, or {CONSUME_ADVICE}", self.0));
        FieldError { field: "consume".into(), value: None, reason: self.0 }.attach_to(status)
    }
}

pub async fn check(link: &Link, view: &Tables, sets: &[CopySet]) -> Result<(), Shortage> {
    let mut nodes = BTreeSet::new();
    nodes.extend(sets.iter().map(|copies| &copies.node).filter(|node| view.node(node).is_some()));

    for node in nodes {
        retention::check_supported(view, node).map_err(|error| Shortage(error.to_string()))?;
        check_node(link, view, node, sets).await?;
    }
    Ok(())
}

async fn check_node(link: &Link, view: &Tables, node: &NodeId, sets: &[CopySet]) -> Result<(), Shortage> {
    let own = || sets.iter().filter(|copies| copies.node == *node);
    let volumes = Vec::from_iter(own().flat_map(|copies| copies.volumes.clone()));
    let Ok(Ok(inspected)) = timeout(ANSWER_TIMEOUT, link.measure(node, &volumes)).await else {
        return Ok(());
    };

    let ids = Vec::from_iter(own().map(|copies| copies.id.as_str()));
    let states = inspected.side_copies.iter();
    let chosen =
        states.filter(|state| state.copy.as_ref().is_some_and(|copy| ids.contains(&copy.id.as_str())));
    let needed = chosen.map(|state| state.duplicate_bytes).fold(0, u64::saturating_add);

    let measured = inspected.volumes.iter().filter(|data| data.copy_refusal.is_empty());
    let Some(free) = measured.map(|data| data.free_bytes).max().filter(|free| *free < needed) else {
        return Ok(());
    };
    let [needed, free] = [needed, free].map(|bytes| rounded_bytes(bytes as f32));
    Err(Shortage(format!(
        "node {} needs {needed} to duplicate the copy of {}, and has only {free}: free some space there",
        node_name(view, node),
        volume_names(&volumes)
    )))
}
