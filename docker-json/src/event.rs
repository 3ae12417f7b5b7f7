//! Describes the change of one of the swarm's objects as Docker's events do.
//!
//! Each function takes the object before and after the change, and returns `None` if users would see no difference.

use std::collections::BTreeMap;

use proto::model::{Mode, Network, Node, Service};

use crate::node::{availability, role, state};
use crate::service::update_state;

#[derive(Debug, PartialEq, Eq)]
pub struct Event {
    /// `create`, `update` or `remove`.
    pub action: &'static str,
    pub attributes: BTreeMap<String, String>,
}

/// The values of which an update names the old and the new one.
type Values = Vec<(&'static str, Option<String>)>;

pub fn service(before: Option<&Service>, after: Option<&Service>) -> Option<Event> {
    let values = |service: &Service| {
        let replicas = match service.spec.mode {
            Mode::Replicated { replicas } => Some(replicas.to_string()),
            _ => None,
        };
        let update = service.update_status.as_ref().map(|status| update_state(status.state).to_owned());
        let image = service.spec.task.container.image.clone();
        vec![("image", Some(image)), ("replicas", replicas), ("updatestate", update)]
    };
    Some(event(after.or(before)?.name(), before.map(values), after.map(values)))
}

pub fn node(before: Option<&Node>, after: Option<&Node>) -> Option<Event> {
    // A node's object also changes with each network and port that its containers use.
    if before.zip(after).is_some_and(|(before, after)| looks_the_same(before, after)) {
        return None;
    }
    let values = |node: &Node| {
        let words = [
            ("availability", availability(node.spec.availability)),
            ("desiredrole", role(node.spec.desired_role)),
            ("role", role(node.role)),
            ("state", state(node.status.state)),
        ];
        words.map(|(name, word)| (name, Some(word.to_owned()))).into()
    };
    let node = after.or(before)?;
    let name = Some(node.spec.annotations.name.as_str()).filter(|name| !name.is_empty());
    Some(event(name.unwrap_or(node.hostname()), before.map(values), after.map(values)))
}

fn looks_the_same(one: &Node, other: &Node) -> bool {
    (&one.spec, &one.description, &one.status, &one.manager, one.role)
        == (&other.spec, &other.description, &other.status, &other.manager, other.role)
}

pub fn network(before: Option<&Network>, after: Option<&Network>) -> Option<Event> {
    Some(event(after.or(before)?.name(), before.map(|_| Vec::new()), after.map(|_| Vec::new())))
}

fn event(name: &str, before: Option<Values>, after: Option<Values>) -> Event {
    let mut attributes = BTreeMap::from([("name".to_owned(), name.to_owned())]);
    let action = match (before, after) {
        (None, _) => "create",
        (_, None) => "remove",
        (Some(before), Some(after)) => {
            for ((name, old), (_, new)) in before.into_iter().zip(after).filter(|(old, new)| old != new) {
                attributes.extend(old.map(|old| (format!("{name}.old"), old)));
                attributes.extend(new.map(|new| (format!("{name}.new"), new)));
            }
            "update"
        }
    };
    Event { action, attributes }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_names_only_the_values_that_differ() {
        let values = |replicas: &str, update: Option<&str>| {
            let values = [("image", Some("web")), ("replicas", Some(replicas)), ("updatestate", update)];
            Some(values.map(|(name, value)| (name, value.map(str::to_owned))).into())
        };
        let update = event("web", values("1", None), values("2", Some("updating")));
        let attributes =
            Vec::from_iter(update.attributes.iter().map(|(name, value)| format!("{name}={value}")));
        assert_eq!(update.action, "update");
        assert_eq!(attributes, ["name=web", "replicas.new=2", "replicas.old=1", "updatestate.new=updating"]);
        let removal = event("web", values("1", None), None);
        assert_eq!((removal.action, removal.attributes.len()), ("remove", 1));
    }
}
