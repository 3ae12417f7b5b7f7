//! Lists the tasks of the swarm.

use std::collections::BTreeMap;

use docker_json::answer::task as json;
use proto::model::{Network, NetworkId, Node, Service, Task};
use proto::wire::{TaskState, list_tasks_request};
use swarm_client::Filters;

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

const FILTERS: [&str; 8] =
    ["id", "name", "label", "service", "node", "desired-state", "runtime", "_up-to-date"];
const DESIRED_STATES: [(&str, TaskState); 6] = [
    ("accepted", TaskState::Accepted),
    ("ready", TaskState::Ready),
    ("running", TaskState::Running),
    ("complete", TaskState::Complete),
    ("shutdown", TaskState::Shutdown),
    ("remove", TaskState::Remove),
];

pub async fn list(daemon: &Daemon, request: Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &FILTERS)?;
    let mut wanted = list_tasks_request::Filters {
        id_prefixes: filters.values("id").to_vec(),
        name_prefixes: filters.name_prefixes(),
        runtimes: filters.values("runtime").to_vec(),
        desired_states: filters
            .choices("desired-state", &DESIRED_STATES)?
            .into_iter()
            .map(Into::into)
            .collect(),
        up_to_date: !filters.values("_up-to-date").is_empty(),
        ..Default::default()
    };
    for name in filters.values("service") {
        wanted.service_ids.push(daemon.find::<Service>(name).await?.id.into());
    }
    for name in filters.values("node") {
        wanted.node_ids.push(daemon.find::<Node>(name).await?.id.into());
    }
    let mut tasks = daemon.tasks(wanted).await?;
    // `docker stack ps` finds the tasks by a label of their services.
    tasks.retain(|task| {
        [&task.annotations, &task.service_annotations]
            .iter()
            .any(|of| filters.has_labels("label", &of.labels))
    });
    // A task such as `web.1.<id>` also has the whole names `web` and `web.1`.
    tasks.retain(|task| {
        let name = &task.annotations.name;
        filters.has_text("name", name)
            || name.match_indices('.').any(|(end, _)| filters.has_text("name", &name[..end]))
    });
    let networks = networks(daemon).await?;
    // Docker's client waits with this filter, and counts the slots of a job from 0.
    let is_for_progress = !filters.values("_up-to-date").is_empty();
    Ok(response::long_list(tasks, move |task| {
        let mut json = describe(task, &networks);
        if is_for_progress && task.job_iteration > 0 {
            json.slot = json.slot.saturating_sub(1);
        }
        json
    }))
}

pub async fn inspect(daemon: &Daemon, name: &str) -> Answer {
    Ok(response::json(&describe(&daemon.find(name).await?, &networks(daemon).await?)))
}

async fn networks(daemon: &Daemon) -> Result<BTreeMap<NetworkId, json::NetworkDetails>, Error> {
    let networks = daemon.list::<Network>(Default::default()).await?;
    Ok(networks.iter().map(|network| (network.id.clone(), docker_json::network::of_task(network))).collect())
}

fn describe(task: &Task, networks: &BTreeMap<NetworkId, json::NetworkDetails>) -> json::Task {
    let mut shown = docker_json::task::inspect(task);
    for attachment in &mut shown.networks_attachments {
        attachment.network.details = networks.get(attachment.network.id.as_str()).cloned();
    }
    shown
}
