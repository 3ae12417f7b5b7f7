//! The generic resources of one node that no task has, and the choice among them.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{GenericResource, Node, Task, TaskSpec};

#[derive(Default)]
pub struct GenericResources<'a>(BTreeMap<&'a str, Free<'a>>);

/// The free resources of one kind.
#[derive(Default)]
struct Free<'a> {
    names: BTreeSet<&'a str>,
    count: u64,
}

impl<'a> GenericResources<'a> {
    pub fn of(node: &'a Node) -> Self {
        let mut kinds: BTreeMap<&str, Free<'_>> = BTreeMap::new();
        for resource in node.description.iter().flat_map(|description| &description.generic_resources) {
            let free = kinds.entry(resource.kind()).or_default();
            match resource {
                GenericResource::Named { name, .. } => {
                    free.names.insert(name);
                }
                GenericResource::Discrete { count, .. } => free.count = free.count.saturating_add(*count),
            }
        }
        Self(kinds)
    }

    /// Counts the resources that the task was given.
    pub fn reserve(&mut self, task: &Task) {
        for resource in &task.generic_resources {
            let Some(free) = self.0.get_mut(resource.kind()) else { continue };
            match resource {
                GenericResource::Named { name, .. } => {
                    free.names.remove(name.as_str());
                }
                GenericResource::Discrete { count, .. } => free.count = free.count.saturating_sub(*count),
            }
        }
    }

    /// Undoes [`Self::reserve`], except for names that the node no longer offers.
    pub fn release(&mut self, task: &'a Task, node: &Node) {
        for resource in &task.generic_resources {
            let Some(free) = self.0.get_mut(resource.kind()) else { continue };
            match resource {
                GenericResource::Named { name, .. } => {
                    let is_offered =
                        node.description.iter().any(|it| it.generic_resources.contains(resource));
                    free.names.extend(is_offered.then_some(name.as_str()));
                }
                GenericResource::Discrete { count, .. } => free.count = free.count.saturating_add(*count),
            }
        }
    }

    /// The kinds of which the spec reserves more than is free.
    pub fn lacking<'s>(&self, spec: &'s TaskSpec) -> impl Iterator<Item = &'s str> {
        let free = |kind: &str| {
            self.0.get(kind).map_or(0, |free| free.count.saturating_add(free.names.len() as u64))
        };
        let lacking = spec.generic_resources.iter().filter(move |(kind, count)| free(kind) < **count);
        lacking.map(|(kind, _)| kind.as_str())
    }

    /// Chooses and counts the resources for a task of the spec, of which none is `lacking`.
    pub fn choose(&mut self, spec: &TaskSpec) -> Vec<GenericResource> {
        let mut chosen = Vec::new();
        for (kind, wanted) in &spec.generic_resources {
            let Some(free) = self.0.get_mut(kind.as_str()) else { continue };
            let mut count = *wanted;
            while count > 0
                && let Some(name) = free.names.pop_first()
            {
                chosen.push(GenericResource::Named { kind: kind.clone(), name: name.into() });
                count -= 1;
            }
            if count > 0 {
                free.count = free.count.saturating_sub(count);
                chosen.push(GenericResource::Discrete { kind: kind.clone(), count });
            }
        }
        chosen
    }
}
