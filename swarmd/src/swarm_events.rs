//! Publishes the changes of the swarm's objects among the events of this machine.
//!
//! A manager has one watch on its own replica for this, however many clients read the events and whichever manager leads.

use std::sync::Arc;

use docker_json::event;
use engine::events::{Event, Events, Kind};
use proto::model::DataKind;
use raft_store::{Change, Object, Store, Tables};
use tokio_util::sync::CancellationToken;

use crate::catch_up::wait_until_caught_up;

/// Runs until `stop`.
pub async fn run(store: Store, events: Events, stop: CancellationToken) {
    let following = async {
        // A replica that starts applies old entries, which are no news.
        wait_until_caught_up(&store).await;
        let mut known = store.view();
        loop {
            let mut watch = store.watch();
            // Finds the changes of commits that were missed.
            known.diff(&watch.view).iter().for_each(|change| publish(&events, change, &watch.view));
            known = watch.view.clone();
            while let Ok(commit) = watch.next().await {
                commit.changes.iter().for_each(|change| publish(&events, change, &commit.view));
                known = commit.view.clone();
            }
        }
    };
    let _ = stop.run_until_cancelled(following).await;
}

/// The swarm's events that this manager still has, the newest first.
pub fn recent(events: &Events) -> Vec<proto::local::Event> {
    let mut past = [events.subscribe().0, events.subscribe_to_tasks().0].concat();
    past.retain(|event| event.kind.scope() == "swarm");
    past.sort_by_key(|event| event.time);
    let convert = |event: &Arc<Event>| proto::local::Event {
        time: Some(event.time.into()),
        kind: event.kind.name().into(),
        action: event.action.clone(),
        id: event.id.clone(),
        attributes: event.attributes.clone(),
    };
    past.iter().rev().map(convert).collect()
}

/// `view` has the change.
fn publish(events: &Events, change: &Change, view: &Tables) {
    let (kind, event) = match change.object() {
        Object::Service(_) => (Kind::Service, describe(change, Object::as_service, event::service)),
        Object::Node(_) => (Kind::Node, describe(change, Object::as_node, event::node)),
        Object::Network(_) => (Kind::SwarmNetwork, describe(change, Object::as_network, event::network)),
        Object::Task(_) => return publish_task(events, change),
        Object::DataObject(object) => {
            let kind = if object.spec.kind == DataKind::Secret { Kind::Secret } else { Kind::Config };
            let is_replaced = view.data_objects().present_version(object).is_some();
            (
                kind,
                describe(change, Object::as_data_object, |before, after| {
                    event::data_object(before, after, is_replaced)
                }),
            )
        }
        _ => return,
    };
    if let Some(event) = event {
        events.publish(kind, event.action, change.id().as_str(), event.attributes);
    }
}

/// A large swarm has thousands of these events a second, and usually nobody reads them.
fn publish_task(events: &Events, change: &Change) {
    if !describe(change, Object::as_task, event::is_task_event) {
        return;
    }
    let change = change.clone();
    events.publish_lazily(Kind::Task, move |time| {
        let event::Event { action, attributes } =
            describe(&change, Object::as_task, event::task).expect("the change is an event");
        Event { time, kind: Kind::Task, action: action.into(), id: change.id().as_str().into(), attributes }
    });
}

fn describe<T, R>(
    change: &Change,
    cast: fn(&Object) -> Option<&Arc<T>>,
    event: impl Fn(Option<&T>, Option<&T>) -> R,
) -> R {
    let [before, after] = [&change.before, &change.after].map(|object| object.as_ref().and_then(cast));
    event(before.map(AsRef::as_ref), after.map(AsRef::as_ref))
}
