//! The queries that join several tables: who uses a network, and who uses a secret or config.

use std::sync::Arc;

use proto::model::{DataId, DataObject, DataReference, NetworkId, NodeId, Service};

use super::data_objects::DataObjects;
use super::networks::Networks;
use super::nodes::Nodes;
use super::revisions::Revisions;
use super::services::Services;
use super::tasks::Tasks;
use crate::state::object::ObjectId;

#[derive(Clone, Copy)]
pub struct NetworkUsage<'a> {
    pub(super) networks: &'a Networks,
    pub(super) nodes: &'a Nodes,
    pub(super) services: &'a Services,
    pub(super) tasks: &'a Tasks,
}

impl<'a> NetworkUsage<'a> {
    /// Nodes on which the network exists, each once: they are attached to it, or have a task on it.
    pub fn nodes_on(self, network: &NetworkId) -> impl Iterator<Item = &'a NodeId> + use<'a> {
        let attached = self.nodes.ids_attached_to(network);
        let is_other = move |node: &&NodeId| attached.is_none_or(|attached| !attached.contains(*node));
        attached.into_iter().flatten().chain(self.tasks.placed().nodes_on(network).filter(is_other))
    }

    /// Returns whether all nodes on the network must check their tasks' packets.
    pub fn has_policy(self, network: &NetworkId) -> bool {
        self.services.has_policy_on(network)
            || self.networks.get(network).is_some_and(|network| network.spec.has_policy())
    }

    pub fn has_any_policy(self) -> bool {
        self.services.has_any_policy() || self.networks.has_any_policy()
    }
}

#[derive(Clone, Copy)]
pub struct DataUsage<'a> {
    pub(super) data_objects: &'a DataObjects,
    pub(super) revisions: &'a Revisions,
    pub(super) services: &'a Services,
    pub(super) tasks: &'a Tasks,
}

impl<'a> DataUsage<'a> {
    /// Returns an object that needs the version: a service for its spec or its previous spec, a task that has not
    /// ended, or the revision of a stack.
    pub fn any_user(self, id: &DataId) -> Option<ObjectId> {
        let services = self.services.using_data(id).map(ObjectId::from);
        let tasks = self.tasks.using_data(id).map(ObjectId::from);
        let revisions = self.revisions.using_data(id).map(ObjectId::from);
        services.chain(tasks).chain(revisions).next()
    }

    /// Returns each reference of a service's spec to `version` or to a retired version of the same secret or config.
    pub fn references_to(
        self,
        version: &'a DataObject,
    ) -> impl Iterator<Item = (&'a Arc<Service>, &'a DataReference)> {
        let retired = self.data_objects.retired_versions_of(&version.origin);
        let versions = std::iter::once(&version.id).chain(retired.filter(|id| **id != version.id));
        versions.flat_map(move |id| {
            let services = self.services.using_data(id);
            services.filter_map(move |service| self.services.get(service)).flat_map(move |service| {
                let references = service.spec.task.container.data_references.iter();
                references.filter(move |found| found.id == *id).map(move |found| (service, found))
            })
        })
    }
}
