//! Moves the services of one step, or takes them back to Docker.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures_util::stream;
use proto::wire::{CreateServiceRequest, ServiceSpec};
use serde_json::Value;

use super::plan::Planned;
use super::volumes::Copies;
use super::{Import, docker_service, snapshot, text, verdict};
use crate::client::{engine_api, idempotent};
use crate::command::image::swarm;
use crate::output::warning::{note, warn};
use crate::progress::unless_interrupted;

/// The time for which the same tasks must run before their services count as moved.
const STABLE_FOR: Duration = Duration::from_secs(5);
const ENDED: [&str; 6] = ["complete", "shutdown", "failed", "rejected", "orphaned", "remove"];

/// The changes that a failed step takes back.
#[derive(Default)]
struct Done {
    copies: Copies,
    has_stopped: bool,
    has_created: bool,
}

/// All services of `step` can move.
pub async fn run(import: &Import, step: &[Planned]) -> Result<()> {
    let mut done = Done::default();
    let moved =
        unless_interrupted(Box::pin(advance(import, step, &mut done)), "The import has stopped.".into())
            .await;
    let Err(error) = moved else { return import.clean_up().await };
    let taking_back = async {
        if done.has_stopped {
            note("starting Docker's services again");
            undo(import, &Vec::from_iter(step.iter().map(|planned| &planned.source)), done.has_created)
                .await?;
        }
        import.clean_up().await?;
        // Tasks may have written to them.
        if done.has_created { Ok(()) } else { done.copies.discard(import).await }
    };
    if let Err(second) = unless_interrupted(Box::pin(taking_back), String::new()).await {
        warn(format_args!("not everything was taken back; try --undo: {second:#}"));
    }
    Err(error)
}

/// Starts Docker's `services` again. With `removes_ours`, this swarm's services of the same names end first.
pub async fn undo(import: &Import, services: &[&Value], removes_ours: bool) -> Result<()> {
    let (api, mut removed) = (import.client.engine(), Vec::new());
    for name in services.iter().map(|service| snapshot::name(service)).filter(|_| removes_ours) {
        let ours = match api.get(&["services", name]).json::<Value>().await {
            Err(error) if engine_api::is_not_found(&error) => continue,
            ours => ours?,
        };
        if snapshot::name(&ours) == name {
            api.delete(&["services", text(&ours["ID"])]).call().await?;
            removed.push(ours["ID"].clone());
        }
    }
    let have_ended = async || {
        let tasks: Vec<Value> = api.get(&["tasks"]).json().await?;
        Ok(unended(tasks.iter().filter(|task| removed.contains(&task["ServiceID"]))))
    };
    import.until(have_ended).await?;
    for service in services {
        docker_service::start(&import.docker, text(&service["ID"])).await?;
    }
    Ok(())
}

async fn advance(import: &Import, step: &[Planned], done: &mut Done) -> Result<()> {
    let mut specs = Vec::new();
    for planned in step {
        let mut spec = verdict::service_spec(import, planned)?;
        if verdict::needs_copy(import, &spec).await? {
            copy_image(import, &mut spec)
                .await
                .with_context(|| format!("cannot copy the image of {}", planned.name))?;
        }
        specs.push(spec);
    }
    done.copies.prepare(import, step).await?;

    done.has_stopped = true;
    for planned in step {
        note(format_args!("stopping {} in Docker", planned.name));
        let machine = planned.placed.first().and_then(|volume| planned.volumes[volume].first());
        docker_service::stop(&import.docker, &planned.source, machine.map_or("", |it| &it.docker_node))
            .await?;
    }
    let theirs = Vec::from_iter(step.iter().map(|planned| text(&planned.source["ID"])));
    import.until(async || Ok(unended(snapshot::tasks(&import.docker, &theirs).await?.iter()))).await?;
    done.copies.fill().await?;

    let mut ours = Vec::new();
    for (planned, spec) in step.iter().zip(specs) {
        note(format_args!("starting {}", planned.name));
        done.has_created = true;
        let request = CreateServiceRequest { spec: Some(spec) };
        let created =
            idempotent::send(request, async |request| import.client.control().create_service(request).await);
        ours.push(
            created
                .await
                .with_context(|| format!("cannot create {}", planned.name))?
                .service
                .unwrap_or_default()
                .id,
        );
    }
    until_stable(import, step, &Vec::from_iter(ours.iter().map(String::as_str))).await
}

/// Tasks may fail for a while: Docker's services have no order, so an application may start before its database.
async fn until_stable(import: &Import, step: &[Planned], ids: &[&str]) -> Result<()> {
    let mut seen = (BTreeSet::new(), Instant::now());
    let is_stable = async || {
        let tasks = snapshot::tasks(import.client.engine(), ids).await?;
        let running = tasks.iter().filter(|task| snapshot::is_running(task));
        let now = BTreeSet::from_iter(running.clone().map(|task| text(&task["ID"]).to_owned()));
        if now != seen.0 {
            seen = (now, Instant::now());
        }
        for (planned, id) in step.iter().zip(ids) {
            let is_own = |task: &&Value| task["ServiceID"] == *id;
            // This swarm may have fewer nodes.
            let wanted = if planned.spec["Mode"]["Global"].is_object() {
                planned.running.min(1)
            } else {
                planned.running
            };
            let count = running.clone().filter(is_own).count();
            if count < wanted {
                let trouble = snapshot::trouble(tasks.iter().filter(is_own));
                return Ok(Err(format!("{count} of the {wanted} tasks of {} run{trouble}", planned.name)));
            }
        }
        Ok((seen.1.elapsed() >= STABLE_FOR)
            .then_some(())
            .ok_or_else(|| format!("tasks still restart{}", snapshot::trouble(tasks.iter()))))
    };
    import.until(is_stable).await
}

fn unended<'a>(mut tasks: impl Iterator<Item = &'a Value>) -> Result<(), String> {
    let may_run =
        |task: &&Value| !text(&task["NodeID"]).is_empty() && !ENDED.contains(&text(&task["Status"]["State"]));
    tasks.find(may_run).map_or(Ok(()), |task| Err(format!("task {} has not stopped", text(&task["ID"]))))
}

/// The copy has another digest, so the service gets that one.
async fn copy_image(import: &Import, spec: &mut ServiceSpec) -> Result<()> {
    let image = &mut spec.task.get_or_insert_default().container_mut().image;
    let name = image.split('@').next().unwrap_or_default().to_owned();
    note(format_args!("copying image {name}"));
    let id: Value = import.docker.get(&["images", image, "json"]).json().await?;
    let saved = import.docker.get(&["images", text(&id["Id"]), "get"]).send().await?;
    // The daemon reports an archive that breaks off.
    let parts = stream::unfold(saved, async |mut saved| Some((saved.chunk().await.ok()??.to_vec(), saved)));
    let (api, mut loaded) = (import.client.engine(), String::new());
    let read_id = |message: Value| {
        anyhow::ensure!(message["error"].is_null(), "{}", text(&message["error"]));
        loaded.extend(text(&message["stream"]).trim().strip_prefix("Loaded image ID: "));
        Ok(())
    };
    api.post(&["images", "load"]).archive(parts).send().await?.for_each_line(read_id).await?;
    let (repository, tag) = crate::image_name::split(&name);
    api.post(&["images", &loaded, "tag"]).query("repo", repository).query("tag", tag).call().await?;
    *image = swarm::push(&import.client, &name, "").await?.image;
    Ok(())
}
