//! Finds the tasks that a user names: by id or name, as `<service>.<slot>`, or by their service alone.

use anyhow::{Context as _, Result, bail, ensure};
use proto::model::{Node, Service, Task, TaskState};
use proto::wire;
use proto::wire::list_tasks_request::Filters;

use crate::client::Client;
use crate::client::resolve::{self, Named as _};

/// Returns the task that is meant. Only one that is named by itself may have ended.
pub async fn one(client: &Client, wanted: &str) -> Result<Task> {
    let first = all(client, wanted).await?.into_iter().next();
    let service = wanted.split('.').next().unwrap_or_default();
    first.with_context(|| format!("{wanted} has no running task; see \"swarmctl service ps {service}\""))
}

/// Returns the tasks that are meant, the one with the lowest slot first.
pub async fn all(client: &Client, wanted: &str) -> Result<Vec<Task>> {
    ensure!(!wanted.is_empty(), "the name of a task is empty");
    // One request is enough for the usual forms.
    let by_name = named_after(client, wanted).await?;
    if !by_name.is_empty() {
        return Ok(by_name);
    }
    let found = match Vec::from_iter(wanted.splitn(3, '.'))[..] {
        [service, place] => of_service(client, service, Some(place)).await?,
        // The output of `service logs` has names with a shortened id.
        [_, _, id] if !id.is_empty() => {
            let task = resolve::find_optional::<Task>(client, id).await?;
            task.filter(|task| task.annotations.name.starts_with(wanted)).map(|task| vec![task])
        }
        _ => match of_service(client, wanted, None).await? {
            None => resolve::find_optional::<Task>(client, wanted).await?.map(|task| vec![task]),
            tasks => tasks,
        },
    };
    match found {
        Some(tasks) => Ok(tasks),
        None => bail!("no such task or service: {wanted}"),
    }
}

/// Lists the running tasks of `<service>` or `<service>.<slot or node's id>`. A task's name is that and its id, and a
/// service's name has no dot.
pub async fn named_after(client: &Client, stem: &str) -> Result<Vec<Task>> {
    running(client, Filters { name_prefixes: vec![format!("{stem}.")], ..Default::default() }).await
}

/// Returns `None` if there is no such service. `place` is a slot, or the name or id of a node.
async fn of_service(client: &Client, service: &str, place: Option<&str>) -> Result<Option<Vec<Task>>> {
    let Some(service) = resolve::find_optional::<Service>(client, service).await? else { return Ok(None) };
    let mut tasks =
        running(client, Filters { service_ids: vec![service.id.to_string()], ..Default::default() }).await?;
    if let Some(place) = place {
        let nodes = Node::list(client, vec![place.into()], vec![]).await?;
        tasks.retain(|task| match (place.parse::<u64>(), &task.node) {
            (Ok(slot), _) => task.slot.0 == slot,
            (_, Some(node)) => node.as_str() == place || nodes.iter().any(|named| named.id == *node),
            (_, None) => false,
        });
    }
    Ok(Some(tasks))
}

/// Lists the tasks that run and shall go on. Those that still wait for their health check come last.
pub async fn running(client: &Client, filters: Filters) -> Result<Vec<Task>> {
    let desired_states = [wire::TaskState::Running, wire::TaskState::Complete].map(Into::into).into();
    let mut tasks = resolve::tasks(client, Filters { desired_states, ..filters }).await?;
    tasks.retain(runs);
    tasks.sort_by_cached_key(|task| {
        (task.status.state != TaskState::Running, task.slot, task.annotations.name.clone())
    });
    Ok(tasks)
}

pub fn runs(task: &Task) -> bool {
    task.status.state.is_started() && !task.status.has_died()
}
