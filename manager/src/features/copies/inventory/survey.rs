//! The questions that a manager asks nodes about their data, and the answers.

use std::collections::BTreeMap;

use proto::capabilities::Capability;
use proto::model::{Node, NodeId, NodeState, Volume, VolumeCopy, VolumeName};
use proto::volume::{self as wire, Holding, InventoryItem, Question, Report};
use raft_store::Tables;

use crate::rules::volumes::disks;

/// The most items of one node's inventory that count.
const MAX_ITEMS: usize = 10_000;
/// The name of a host path contains the path.
const MAX_NAME_BYTES: usize = 4400;

/// The questions to each node.
#[derive(Debug, Default)]
pub struct Questions {
    /// The Compose project whose containers count as writers of a path.
    pub project: String,
    pub by_node: BTreeMap<NodeId, wire::Survey>,
    /// The questions that every node gets.
    pub to_all: wire::Survey,
    /// Asks all nodes for their inventory of the stack `project`.
    pub takes_inventory: bool,
    /// The inventories also list data outside of the nodes' directories of volumes.
    pub with_external_data: bool,
}

#[derive(Debug, Default)]
pub struct Survey {
    pub reports: BTreeMap<NodeId, Report>,
    /// The nodes that have not answered, each with the reason.
    pub failures: BTreeMap<NodeId, String>,
}

impl Questions {
    /// Asks about the current copy, if a node has it.
    pub fn about_copy(&mut self, view: &Tables, volume: &Volume, question: Question) {
        if let Some(node) = disks::node_of(view, volume) {
            self.ask(node, volume, question);
        }
    }

    /// Asks about the current copy and the former ones.
    pub fn about_all_copies(&mut self, view: &Tables, volume: &Volume, question: &Question) {
        for node in volume.copies().filter_map(|copy| disks::holder(view, copy)) {
            self.ask(node, volume, question.clone());
        }
    }

    fn ask(&mut self, node: &Node, volume: &Volume, question: Question) {
        let survey = self.by_node.entry(node.id.clone()).or_default();
        match volume.kind.host_path() {
            Some(path) => survey.paths.push(path.into()),
            None => add(survey, &volume.id.local_name().into(), question),
        }
    }

    pub fn about_volume_everywhere(&mut self, name: &VolumeName, question: Question) {
        add(&mut self.to_all, name, question);
    }

    pub fn is_empty(&self) -> bool {
        self.by_node.is_empty() && self.to_all == wire::Survey::default() && !self.takes_inventory
    }

    /// The whole request to each node that has a question.
    pub fn requests<'a>(&'a self, view: &'a Tables) -> impl Iterator<Item = (&'a Node, wire::Survey)> {
        let asks_all = self.to_all != wire::Survey::default();
        let asked = view.nodes().iter().filter(move |node| {
            let is_concerned = asks_all || (self.takes_inventory && node.can(Capability::VolumeObjects));
            (is_concerned && !node.has_left()) || self.by_node.contains_key(&node.id)
        });
        asked.map(|node| {
            let mut request = self.by_node.get(&node.id).cloned().unwrap_or_default();
            request.volumes.extend(self.to_all.volumes.clone());
            request.paths.extend(self.to_all.paths.clone());
            request.images.clone_from(&self.to_all.images);
            request.remove_logs = self.to_all.remove_logs;
            request.paths.sort();
            request.paths.dedup();
            request.project.clone_from(&self.project);
            request.measure = true;
            request.with_external_data = self.with_external_data;
            request.take_inventory |= self.takes_inventory;
            (&**node, request)
        })
    }
}

/// A question with an index is not replaced by one without, and neither is the search for written files.
fn add(survey: &mut wire::Survey, name: &VolumeName, question: Question) {
    let known = survey.volumes.entry(name.to_string()).or_default();
    if known.index.is_empty() && !known.find_written {
        *known = question;
    }
}

impl Survey {
    /// The items of all inventories, each with its node.
    pub fn inventory(&self) -> impl Iterator<Item = (&NodeId, &InventoryItem)> {
        self.reports.iter().flat_map(|(node, report)| {
            let items = report.inventory.iter().take(MAX_ITEMS);
            items.filter(|item| (1..=MAX_NAME_BYTES).contains(&item.name.len())).map(move |item| (node, item))
        })
    }

    /// Returns each node's answer about this volume.
    pub fn volume<'a>(&'a self, name: &'a VolumeName) -> impl Iterator<Item = (&'a NodeId, &'a Holding)> {
        self.reports.iter().filter_map(|(node, report)| Some((node, report.volumes.get(name.as_str())?)))
    }

    pub fn path<'a>(&'a self, path: &'a str) -> impl Iterator<Item = (&'a NodeId, &'a Holding)> {
        self.reports.iter().filter_map(move |(node, report)| Some((node, report.paths.get(path)?)))
    }

    /// Returns the answer of the node that holds the current copy.
    pub fn copy(&self, view: &Tables, volume: &Volume) -> Option<&Holding> {
        self.holding(view, volume, volume.current.as_ref()?)
    }

    /// Returns the answer of the node that holds this copy.
    pub fn holding(&self, view: &Tables, volume: &Volume, copy: &VolumeCopy) -> Option<&Holding> {
        let report = self.reports.get(&disks::holder(view, copy)?.id)?;
        match volume.kind.host_path() {
            Some(path) => report.paths.get(path),
            None => report.volumes.get(volume.id.local_name()),
        }
    }
}

/// Returns whether it is worth waiting for the node's answer.
pub fn may_answer(node: &Node) -> bool {
    matches!(node.status.state, NodeState::Ready | NodeState::Unknown)
}
