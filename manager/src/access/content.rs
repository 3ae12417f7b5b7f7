//! Checks the objects that a call writes against the rights of a token below admin.
//!
//! Invariant: such a token can neither give a task power over its node, nor change what a task with that power runs.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{
    AccessRole, Annotations, Grant, NetworkSpec, Node, NodeSpec, Revision, ServiceSpec, SwarmImage,
};
use raft_store::{Change, Object, Tables, Transaction};

use super::host_access::host_access;
use super::ownership::Ownership;
use super::{needs_role, outside_of_stack};

pub(super) fn check(tx: &Transaction, grant: &Grant) -> Result<(), String> {
    let check = Check { before: tx.base(), after: tx, ownership: Ownership::of(tx), grant };
    tx.changes().try_for_each(|change| check.change(&change))
}

struct Check<'a> {
    before: &'a Tables,
    after: &'a Tables,
    ownership: Ownership<'a>,
    grant: &'a Grant,
}

impl Check<'_> {
    fn change(&self, change: &Change) -> Result<(), String> {
        let (before, after) = (change.before.as_ref(), change.after.as_ref());
        match change.object() {
            // The first published port creates it.
            Object::Network(network) if network.spec.ingress && before.is_none() => Ok(()),
            Object::Network(network) => {
                self.member(before.and_then(annotations), &network.spec.annotations)?;
                self.network(&network.spec)
            }
            Object::DataObject(version) => {
                let earlier =
                    || Some(&self.before.data_by_name(version.spec.kind, version.name())?.spec.annotations);
                self.member(before.and_then(annotations).or_else(earlier), &version.spec.annotations)
            }
            Object::Service(service) => {
                let current = before.and_then(Object::as_service).map(|service| &*service.spec);
                self.member(current.map(|spec| &spec.annotations), &service.spec.annotations)?;
                if current.is_some_and(|current| only_scales_or_restarts(current, &service.spec)) {
                    return Ok(());
                }
                // The managers derive a one-off task from a service, so whoever may change that one may run it.
                let origin = service.one_off.as_ref().and_then(|it| self.before.service_by_name(&it.origin));
                if let Some(origin) = origin {
                    return self.service(Some(&origin.spec), &origin.spec);
                }
                self.service(current, &service.spec)
            }
            Object::Revision(revision) => after.map_or(Ok(()), |_| self.revision(revision)),
            Object::Node(node)
                if before.and_then(Object::as_node).is_some_and(|old| only_drains(old, node)) =>
            {
                Ok(())
            }
            Object::Node(_) => self.refuse("a change to a node's role, name or labels"),
            Object::Volume(volume) if after.is_none() && volume.kind.host_path().is_none() => {
                let owner = volume.owner.as_ref().map(|owner| owner.as_str());
                if Ownership::of(self.before).is_own_volume(owner, volume.id.as_str()) {
                    return Ok(());
                }
                self.refuse(&format!("deleting the volume {}", volume.id))
            }
            Object::Volume(volume) => {
                match before.and_then(Object::as_volume).and_then(|old| old.owner.as_ref()) {
                    Some(owner)
                        if !volume.is_owned_by(owner.as_str())
                            && !self.grant.covers(Some(owner.as_str())) =>
                    {
                        self.refuse(&format!("taking over the volume {}", volume.id))
                    }
                    _ => Ok(()),
                }
            }
            // These follow from a call whose target was checked.
            Object::Task(_) | Object::Stack(_) | Object::Keyring(_) | Object::Token(_) => Ok(()),
            Object::SwarmImage(_) => self.image_names(before, after),
            Object::Cluster(_) | Object::Dashboard(_) | Object::Issuer(_) | Object::HostCertificate(_) => {
                self.refuse("a change to the swarm's settings")
            }
        }
    }

    /// An object stays in its stack, and a new one must not take a name that another stack may need.
    fn member(&self, before: Option<&Annotations>, after: &Annotations) -> Result<(), String> {
        let name = &after.name;
        match (before, self.grant.stack.as_deref()) {
            _ if !self.grant.covers(before.unwrap_or(after).stack()) => {
                Err(outside_of_stack(name, self.grant))
            }
            (Some(before), _) if before.stack() != after.stack() => {
                self.refuse(&format!("moving {name} to another stack"))
            }
            (None, Some(stack)) if !self.ownership.is_own_name(Some(stack), name) => {
                self.refuse(&format!("the name {name}, which may belong to another stack than {stack},"))
            }
            _ => Ok(()),
        }
    }

    /// A service keeps the foreign resources that an admin has given it.
    fn service(&self, current: Option<&ServiceSpec>, spec: &ServiceSpec) -> Result<(), String> {
        let granted = current.map(|current| self.ownership.foreign_resources(current)).unwrap_or_default();
        let added = || self.ownership.foreign_resources(spec).into_iter().find(|it| !granted.contains(it));
        let access =
            [Some(spec), current].into_iter().flatten().find_map(|spec| host_access(self.after, spec));
        match access.or_else(|| Some(added()?.description)) {
            Some(what) => self.refuse(&format!("service {} has {what}, which", spec.annotations.name)),
            None => Ok(()),
        }
    }

    fn network(&self, spec: &NetworkSpec) -> Result<(), String> {
        if spec.ingress {
            return self.refuse("the ingress network");
        }
        if spec.is_node_local() {
            return self.refuse(&format!("a network with the driver {}", spec.driver.name));
        }
        Ok(())
    }

    /// Only the names of the token's stack may lead to another image.
    fn image_names(&self, before: Option<&Object>, after: Option<&Object>) -> Result<(), String> {
        let names = |object: Option<&Object>| match object {
            Some(Object::SwarmImage(image)) => BTreeSet::from_iter(image.tags.clone()),
            _ => BTreeSet::new(),
        };

        for (name, _) in names(before).symmetric_difference(&names(after)) {
            let stack = SwarmImage::stack_of_name(name);
            if stack.is_none() || !self.grant.covers(stack) {
                return self.refuse(&format!("the image name {name}"));
            }
        }
        Ok(())
    }

    /// The leader writes the services of a revision later, with its own rights.
    fn revision(&self, revision: &Revision) -> Result<(), String> {
        for service in &revision.spec.services {
            let current = self.before.services_by_dns_name(service.name()).next().map(|it| &*it.spec);
            self.member(current.map(|spec| &spec.annotations), &service.spec.annotations)?;
            self.service(current, &service.spec)?;
        }
        revision.spec.networks.iter().try_for_each(|network| self.network(network))
    }

    fn refuse(&self, what: &str) -> Result<(), String> {
        Err(needs_role(what, AccessRole::Admin, self.grant))
    }
}

fn annotations(object: &Object) -> Option<&Annotations> {
    let of_network = object.as_network().map(|network| &network.spec.annotations);
    of_network.or_else(|| Some(&object.as_data_object()?.spec.annotations))
}

/// Even labels must stay, since the source of a mount may have a placeholder for them.
fn only_scales_or_restarts(current: &ServiceSpec, next: &ServiceSpec) -> bool {
    let mut next = ServiceSpec { mode: current.mode, autoscale: current.autoscale.clone(), ..next.clone() };
    Arc::make_mut(&mut next.task).force_update = current.task.force_update;
    next == *current
}

fn only_drains(current: &Node, next: &Node) -> bool {
    current.spec == NodeSpec { availability: current.spec.availability, ..next.spec.clone() }
}
