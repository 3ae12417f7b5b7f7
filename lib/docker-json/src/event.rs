//! Describes the change of one of the swarm's objects as Docker's events do.
//!
//! Each function takes the object before and after the change, and returns `None` if users would see no difference.

use std::collections::BTreeMap;

use proto::model::{DataObject, Mode, Network, Node, Service, ServiceSpec, Task};

use crate::node::{availability, role, state};
use crate::service::{job_state, update_state};

#[derive(Debug, PartialEq, Eq)]
pub struct Event {
    /// `create`, `update` or `remove`.
    pub action: &'static str,
    pub attributes: BTreeMap<String, String>,
}

/// The values of which an update names the old and the new one.
type Values = Vec<(&'static str, Option<String>)>;

pub fn service(before: Option<&Service>, after: Option<&Service>) -> Option<Event> {
    if before.zip(after).is_some_and(|(before, after)| before.one_off != after.one_off) {
        // The client of a one-off task has renewed its lease.
        return None;
    }
    let values = |service: &Service| {
        let replicas = match service.spec.mode {
            Mode::Replicated { replicas } => Some(replicas.to_string()),
            _ => None,
        };
        let update = service.update_status.as_ref().map(|status| update_state(status.state).to_owned());
        let image = service.spec.task.container.image.clone();
        let job = service.job_status.as_ref();
        let (run, state) =
            (job.map(|job| job.iteration.to_string()), job.map(|job| job_state(job.state).to_owned()));
        vec![
            ("image", Some(image)),
            ("replicas", replicas),
            ("updatestate", update),
            ("jobiteration", run),
            ("jobstate", state),
        ]
    };
    let mut event = event(after.or(before)?.name(), before, after, values);
    let [earlier, latest] = [before, after].map(|service| service?.scalings.last());
    let scaling = latest.filter(|_| latest != earlier);
    event.attributes.extend(scaling.map(|scaling| ("autoscale".to_owned(), scaling.reason.clone())));

    let settings = before.zip(after).and_then(|(before, after)| changed_settings(&before.spec, &after.spec));
    event.attributes.extend(settings.map(|settings| ("changed".to_owned(), settings)));
    Some(event)
}

/// Names the settings that differ, without their values. The image and the replicas have attributes of their own.
fn changed_settings(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let [old_task, new_task] = [&old.task, &new.task];
    let [old_container, new_container] = [&old_task.container, &new_task.container];
    let settings = [
        (
            "command",
            (&old_container.command, &old_container.args) != (&new_container.command, &new_container.args),
        ),
        ("environment", old_container.env != new_container.env),
        ("secrets or configs", old_container.data_references != new_container.data_references),
        ("mounts", old_container.mounts != new_container.mounts),
        ("health check", old_container.health_check != new_container.health_check),
        (
            "resources",
            (&old_task.limits, &old_task.reservations) != (&new_task.limits, &new_task.reservations),
        ),
        ("placement", old_task.placement != new_task.placement),
        ("networks", old_task.networks != new_task.networks),
        ("ports", old.ports != new.ports),
        ("routes", old.routes != new.routes),
        ("network policy", (&old.inbound, &old_task.egress) != (&new.inbound, &new_task.egress)),
        ("autoscaling", old.autoscale != new.autoscale),
        ("update policy", (&old.update, &old.rollback) != (&new.update, &new.rollback)),
        ("restart policy", old_task.restart != new_task.restart),
        ("labels", old.annotations.labels != new.annotations.labels),
        ("forced restart", old_task.force_update != new_task.force_update),
    ];

    let changed = Vec::from_iter(settings.into_iter().filter_map(|(name, differs)| differs.then_some(name)));
    let has_own_attribute = old_container.image != new_container.image || old.mode != new.mode;
    match &changed[..] {
        [] if has_own_attribute || old == new => None,
        [] => Some("other settings".into()),
        names => Some(names.join(", ")),
    }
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
    Some(event(name.unwrap_or(node.hostname()), before, after, values))
}

fn looks_the_same(one: &Node, other: &Node) -> bool {
    (&one.spec, &one.description, &one.status, &one.manager, one.role)
        == (&other.spec, &other.description, &other.status, &other.manager, other.role)
}

pub fn network(before: Option<&Network>, after: Option<&Network>) -> Option<Event> {
    Some(event(after.or(before)?.name(), before, after, |_| Vec::new()))
}

/// A new version is an update of the secret or config, although the store has another object for it. `is_replaced` says that
/// the name has a present version after the change.
pub fn data_object(
    before: Option<&DataObject>,
    after: Option<&DataObject>,
    is_replaced: bool,
) -> Option<Event> {
    let is_present = |object: &&DataObject| !object.is_retired;
    let revision = |number: u64| vec![("revision", Some(number.to_string()))];
    match (before.filter(is_present), after.filter(is_present)) {
        (None, None) => None,
        (Some(before), None) => {
            (!is_replaced).then(|| event(before.name(), Some(before.revision), None, revision))
        }
        (before, Some(after)) => {
            let earlier = before.map_or(after.revision - 1, |before| before.revision);
            Some(event(after.name(), (earlier > 0).then_some(earlier), Some(after.revision), revision))
        }
    }
}

/// Returns whether [`task`] has an event for this change.
pub fn is_task_event(before: Option<&Task>, after: Option<&Task>) -> bool {
    let states = |task: &Task| (task.status.state, task.desired);
    before.map(states) != after.map(states)
}

/// Docker has no events of tasks.
pub fn task(before: Option<&Task>, after: Option<&Task>) -> Option<Event> {
    let values = |task: &Task| {
        vec![
            ("state", Some(task.status.state.name().to_owned())),
            ("desiredstate", Some(task.desired.name().to_owned())),
        ]
    };
    if !is_task_event(before, after) {
        return None;
    }
    let task = after.or(before)?;
    let mut event = event(&task.annotations.name, before, after, values);
    let ended = task.status.container.as_ref().filter(|_| task.status.state.is_terminal());
    let details = [
        ("service", Some(task.service_annotations.name.clone())),
        ("serviceid", Some(task.service.to_string())),
        ("nodeid", task.node.as_ref().map(ToString::to_string)),
        ("exitCode", ended.map(|container| container.exit_code.to_string())),
        ("error", Some(task.status.err.clone()).filter(|error| !error.is_empty())),
    ];
    event.attributes.extend(details.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
    Some(event)
}

fn event<T>(name: &str, before: Option<T>, after: Option<T>, values: impl Fn(T) -> Values) -> Event {
    let mut attributes = BTreeMap::from([("name".to_owned(), name.to_owned())]);
    let action = match (before, after) {
        (None, _) => "create",
        (_, None) => "remove",
        (Some(before), Some(after)) => {
            let pairs = values(before).into_iter().zip(values(after));
            for ((name, old), (_, new)) in pairs.filter(|(old, new)| old != new) {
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
        let values = |(replicas, update): (&str, Option<&str>)| {
            let values = [("image", Some("web")), ("replicas", Some(replicas)), ("updatestate", update)];
            values.map(|(name, value)| (name, value.map(str::to_owned))).into()
        };
        let update = event("web", Some(("1", None)), Some(("2", Some("updating"))), values);
        let attributes =
            Vec::from_iter(update.attributes.iter().map(|(name, value)| format!("{name}={value}")));
        assert_eq!(update.action, "update");
        assert_eq!(attributes, ["name=web", "replicas.new=2", "replicas.old=1", "updatestate.new=updating"]);
        let removal = event("web", Some(("1", None)), None, values);
        assert_eq!((removal.action, removal.attributes.len()), ("remove", 1));
    }
}
