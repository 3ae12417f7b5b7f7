//! Streams the changes to the objects of this machine, and on a manager to those of the swarm.

use std::future::pending;
use std::time::{SystemTime, UNIX_EPOCH};

use async_stream::stream;
use bytes::Bytes;
use docker_json::answer::system as json;
use engine::Engine;
use engine::events::{Event, Kind};
use futures_util::future::OptionFuture;
use swarm_client::Filters;
use tokio::sync::broadcast::Receiver;

use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

const FILTERS: [&str; 15] = [
    "config",
    "container",
    "daemon",
    "event",
    "image",
    "label",
    "network",
    "node",
    "plugin",
    "scope",
    "secret",
    "service",
    "task",
    "type",
    "volume",
];
/// The filters that name an object.
const OBJECTS: [&str; 11] = [
    "config",
    "container",
    "daemon",
    "image",
    "network",
    "node",
    "plugin",
    "secret",
    "service",
    "task",
    "volume",
];

pub fn events(engine: &Engine, request: &Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &FILTERS)?;
    filters.check_words("type", &[&OBJECTS[..], &["builder"]].concat())?;
    filters.check_words("scope", &["local", "swarm"])?;
    let since = request.time("since")?;
    let until = request.time("until")?;
    if since.zip(until).is_some_and(|(since, until)| since > until) {
        return Err(Error::invalid("`since` cannot be after `until`"));
    }
    let (mut past, mut live) = engine.events.subscribe();
    // Docker has no events of tasks, so its clients get them only by a filter.
    let with_tasks = request.flag("tasks")
        || !filters.values("task").is_empty()
        || filters.values("type").iter().any(|kind| kind.eq_ignore_ascii_case("task"));
    let (past_of_tasks, mut of_tasks) = with_tasks.then(|| engine.events.subscribe_to_tasks()).unzip();
    past.extend(past_of_tasks.into_iter().flatten());
    past.sort_by_key(|event| event.time);
    let is_wanted = move |event: &Event| {
        since.is_none_or(|since| event.time >= since)
            && until.is_none_or(|until| event.time <= until)
            && matches(&filters, event)
    };
    let parts = stream! {
        for event in past.into_iter().filter(|event| (since.is_some() || until.is_some()) && is_wanted(event)) {
            yield line(&event);
        }
        loop {
            let received = tokio::select! {
                biased;
                received = live.recv() => received,
                Some(received) = OptionFuture::from(of_tasks.as_mut().map(Receiver::recv)) => received,
                () = reached(until) => break,
            };
            // A client that has fallen too far behind sees the end, and can ask again with `since`.
            let Ok(event) = received else { break };
            if is_wanted(&event) {
                yield line(&event);
            }
        }
    };
    Ok(response::stream("application/json", parts))
}

async fn reached(time: Option<SystemTime>) {
    match time {
        Some(time) => tokio::time::sleep(time.duration_since(SystemTime::now()).unwrap_or_default()).await,
        None => pending().await,
    }
}

fn matches(filters: &Filters, event: &Event) -> bool {
    let attribute = |name: &str| event.attributes.get(name).map_or("", String::as_str);
    let is_object = |filter: &str, wanted: &str| match filter {
        "image" => [event.id.as_str(), attribute("name"), attribute("image")].iter().any(|image| {
            image.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with([':', '@']))
        }),
        "service" if event.kind == Kind::Task => {
            attribute("service") == wanted || attribute("serviceid").starts_with(wanted)
        }
        _ => filter == event.kind.name() && (event.id.starts_with(wanted) || attribute("name") == wanted),
    };
    // Actions such as `exec_start: sh` have details after a colon.
    filters.any("event", |wanted| wanted == event.action || event.action.split(':').next() == Some(wanted))
        && filters.any("type", |wanted| wanted.eq_ignore_ascii_case(event.kind.name()))
        && filters.any("scope", |wanted| wanted.eq_ignore_ascii_case(event.kind.scope()))
        && filters.has_labels("label", &event.attributes)
        && OBJECTS.iter().all(|filter| filters.any(filter, |wanted| is_object(filter, wanted)))
}

fn line(event: &Event) -> Bytes {
    let time = event.time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut shown = json::Event {
        kind: event.kind.name().into(),
        action: event.action.clone(),
        actor: json::Actor { id: event.id.clone(), attributes: event.attributes.clone() },
        scope: event.kind.scope().into(),
        time: time.as_secs(),
        time_nano: docker_json::units::nanos(time),
        ..json::Event::default()
    };
    if matches!(event.kind, Kind::Container | Kind::Image) {
        shown.status.clone_from(&event.action);
        shown.id.clone_from(&event.id);
    }
    if event.kind == Kind::Container {
        shown.from = event.attributes.get("image").cloned();
    }
    response::line(&shown, "\n")
}
