//! Translates `depends_on`.

use std::collections::{BTreeMap, VecDeque};

use compose::Node;
use proto::model::{Condition, Dependency};

use super::namespaces::any_owner;
use super::{Context, is_set};

pub(super) struct Dependencies<'a> {
    root: &'a Node,
    /// The services that must complete, each with one that waits for that.
    waiters: BTreeMap<&'a str, &'a str>,
}

impl<'a> Dependencies<'a> {
    pub fn of(root: &'a Node) -> Self {
        let mut dependencies = Self { root, waiters: BTreeMap::new() };
        for (waiter, _) in root.entries("services") {
            let awaited =
                dependencies.direct(waiter).filter(|(_, condition, _)| *condition == Condition::Completed);
            awaited.for_each(|(key, ..)| _ = dependencies.waiters.entry(key).or_insert(waiter));
        }
        dependencies
    }

    pub fn waiter_for(&self, key: &str) -> Option<&'a str> {
        self.waiters.get(key).copied()
    }

    /// A job passes its own dependencies on. It does not run again after a power cut, and the order must still hold then.
    pub fn of_service(&self, context: &Context<'_>, key: &str) -> Vec<Dependency> {
        let (mut found, mut unread) = (BTreeMap::new(), VecDeque::from_iter(self.direct(key)));
        while let Some((key, condition, is_optional)) = unread.pop_front() {
            if found.contains_key(key) {
                continue;
            }
            found.insert(key, Dependency { service: context.service_name(key), condition, is_optional });
            if condition == Condition::Completed {
                unread.extend(
                    self.direct(key).map(|(key, condition, own)| (key, condition, own || is_optional)),
                );
            }
        }
        found.into_values().collect()
    }

    /// A task that shares a namespace of another one is replaced with it in any case.
    pub fn restarts_with(&self, context: &Context<'_>, service: &Node) -> Vec<String> {
        let owner = any_owner(self.root, service);
        let restarting = service.entries("depends_on").filter(|(key, node)| {
            is_set(node, "restart")
                && Some(key.as_str()) != owner
                && self.root.at(&["services", key]).is_some()
        });
        restarting.map(|(key, _)| context.service_name(key)).collect()
    }

    /// The dependencies that the project has, each with its condition and whether it is optional.
    fn direct(&self, key: &str) -> impl Iterator<Item = (&'a str, Condition, bool)> + use<'a> {
        let root = self.root;
        let service = root.at(&["services", key]);
        let entries = service.into_iter().flat_map(|service| service.entries("depends_on"));
        let listed =
            entries.filter(move |(key, _)| root.at(&["services", key]).is_some()).map(|(key, node)| {
                let condition = match node.text_of("condition") {
                    Some("service_healthy") => Condition::Healthy,
                    Some("service_completed_successfully") => Condition::Completed,
                    _ => Condition::Started,
                };
                (key.as_str(), condition, node.bool_of("required") == Some(false))
            });
        // Compose lists the owner only if the project names it as a service.
        let owner = service.and_then(|service| any_owner(root, service));
        listed.chain(owner.map(|key| (key, Condition::Started, false)))
    }
}
