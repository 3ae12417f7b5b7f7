//! `stack deploy` and `stack diff`, which sends the same request as a dry run.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use compose::Project;
use futures_util::{StreamExt as _, stream};
use proto::model::RolloutState;
use proto::stack::{DeployStackRequest, Effect, RolloutResponse};
use proto::wire::TaskSpec;

use super::changes;
use crate::client::refusal::Refusal;
use crate::client::{Client, idempotent};
use crate::command::service::image::ImageOptions;
use crate::exit;
use crate::input::compose_files::ComposeFiles;
use crate::output::warning::{note, warn};
use crate::progress::{WaitOptions, rollout};
use crate::translate::{self, Translation};

/// The number of images whose digests are looked up at a time.
const CONCURRENT_LOOKUPS: usize = 8;

#[derive(Debug, Args)]
struct Source {
    #[command(flatten)]
    files: ComposeFiles,
    /// Remove the services, networks, secrets and configs that the project no longer has
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    images: ImageOptions,
}

#[derive(Debug, Args)]
pub struct Deploy {
    #[command(flatten)]
    source: Source,
    /// Roll the whole stack back if a service fails
    #[arg(long)]
    atomic: bool,
    #[command(flatten)]
    wait_options: WaitOptions,
}

#[derive(Debug, Args)]
pub struct Diff {
    #[command(flatten)]
    source: Source,
    /// Exit with 2 if a deploy would change something
    #[arg(long)]
    exit_code: bool,
}

impl Deploy {
    pub async fn run(self, host: &str) -> Result<()> {
        let (client, project, Translation { request, decisions }) = self.source.prepare(host).await?;
        let name = &request.name;
        if rollout::find(&client, name).await?.is_some_and(|it| it.rollout.state == RolloutState::Removing) {
            note(format_args!("waiting until stack {name} is removed"));
            WaitOptions::wait_for_removal(&client, name).await?;
        }
        let answer = send(&client, &project, DeployStackRequest { atomic: self.atomic, ..request }).await?;
        if !self.wait_options.is_quiet() {
            if answer.is_first || answer.changes.iter().any(|change| change.effect() == Effect::Create) {
                decisions.iter().try_for_each(|line| try_println!("{line}"))?;
            }
            changes::print(&answer.changes)?;
        }
        self.wait_options.wait_for_rollout(&client, answer.stack).await
    }
}

impl Diff {
    pub async fn run(self, host: &str) -> Result<()> {
        let (client, project, Translation { request, decisions }) = self.source.prepare(host).await?;
        let answer = send(&client, &project, DeployStackRequest { dry_run: true, ..request }).await?;
        decisions.iter().try_for_each(|line| try_println!("{line}"))?;
        if answer.changes.is_empty() {
            return Ok(try_println!("no changes")?);
        }
        changes::print(&answer.changes)?;
        exit::with_code(if self.exit_code { 2 } else { 0 })
    }
}

impl Source {
    /// An error in the project needs no daemon to be found.
    async fn prepare(self, host: &str) -> Result<(Client, Project, Translation)> {
        let project = self.files.load()?;
        let mut translation = translate::translate(&project, &mut warn)?;
        translation.request.prune = self.prune;
        let client = Client::connect(host).await?;
        let services = translation.request.spec.iter_mut().flat_map(|spec| &mut spec.services);
        let keys = project.root().entries("services");
        let tasks = services.zip(keys).filter_map(|(service, (_, node))| {
            Some((service.spec.as_mut()?.task.as_mut()?, node.text_of("pull_policy") != Some("never")))
        });
        resolve_images(&client, self.images, tasks.collect()).await?;
        Ok((client, project, translation))
    }
}

/// Looks up each image once. Each task comes with whether its registry may be asked.
async fn resolve_images(
    client: &Client,
    options: ImageOptions,
    tasks: Vec<(&mut TaskSpec, bool)>,
) -> Result<()> {
    let mut users = BTreeMap::<_, Vec<_>>::new();
    for (task, may_ask) in tasks {
        users.entry((task.container_mut().image.clone(), may_ask)).or_default().push(task);
    }
    let resolve = async |((_, may_ask), mut tasks): ((String, bool), Vec<&mut TaskSpec>)| {
        let container = tasks[0].container_mut();
        options.set_login(container)?;
        let login = container.pull_options.clone();
        let resolved = if may_ask { Some(options.resolve(client, container, "").await) } else { None };
        for task in tasks {
            task.container_mut().pull_options.clone_from(&login);
            let chosen = std::mem::take(&mut task.placement.get_or_insert_default().platforms);
            resolved.iter().for_each(|resolved| resolved.apply(task));
            if !chosen.is_empty() {
                task.placement.get_or_insert_default().platforms = chosen;
            }
        }
        resolved.into_iter().for_each(|resolved| resolved.show_warning());
        Ok(())
    };
    let results = stream::iter(users).map(resolve).buffered(CONCURRENT_LOOKUPS);
    results.collect::<Vec<Result<()>>>().await.into_iter().collect()
}

async fn send(client: &Client, project: &Project, request: DeployStackRequest) -> Result<RolloutResponse> {
    let answer =
        idempotent::send(request, async |request| client.control().deploy_stack(request).await).await;
    let answer = answer.map_err(|error| {
        let located =
            error.downcast_ref::<Refusal>().and_then(|refusal| translate::locate(project, &refusal.cause));
        located.map_or(error, Into::into)
    })?;
    answer.warnings.iter().for_each(warn);
    Ok(answer)
}
