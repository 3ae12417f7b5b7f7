//! `stack deploy` and `stack diff`, which sends the same request as a dry run.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use clap::builder::BoolishValueParser;
use compose::Project;
use proto::model::RolloutState;
use proto::stack::{Change, DeployStackRequest, Effect, RolloutResponse};
use proto::standby;
use translate::{Folders, Translation};

use super::images::deployed::Deployed;
use super::images::{self, Building};
use super::{changes, data_step, folders};
use crate::client::host::HostOptions;
use crate::client::refusal::Refusal;
use crate::client::{Answer as _, Client, idempotent};
use crate::command::service::image::ImageOptions;
use crate::exit;
use crate::input::compose_files::{ComposeFiles, LocalFiles};
use crate::output::warning::{note, warn};
use crate::progress::{WaitOptions, rollout};

#[derive(Debug, Args)]
struct Source {
    #[command(flatten)]
    files: ComposeFiles,
    /// Remove the services, networks, secrets and configs that the project no longer has
    #[arg(long)]
    prune: bool,
    /// Build no images; use those that the swarm or their registries have
    #[arg(long)]
    no_build: bool,
    /// Use the project's folders where they are on this node, as Compose does; the stack remembers it
    #[arg(long)]
    in_place: bool,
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
    /// Copy the stack's volumes before any service changes, for "stack rollback --with-data"
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    checkpoint: Option<bool>,
    /// Build the images even if their files have not changed
    #[arg(long, conflicts_with = "no_build")]
    build: bool,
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
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        let building = Building::Real { is_forced: self.build, is_quiet: self.wait_options.is_quiet() };
        let (client, project, Translation { request, decisions, .. }) =
            self.source.prepare(host, building).await?;
        let name = &request.name;
        if rollout::find(&client, name).await?.is_some_and(|it| it.rollout.state == RolloutState::Removing) {
            note(format_args!("waiting until stack {name} is removed"));
            WaitOptions::wait_for_removal(&client, name).await?;
        }

        let request = DeployStackRequest { atomic: self.atomic, checkpoint: self.checkpoint, ..request };
        let answer = send(&client, &project, request).await?;
        if !self.wait_options.is_quiet() {
            let is_new = |change: &Change| change.effect() == Effect::Create && change.kind != "checkpoint";
            if answer.is_first || answer.changes.iter().any(is_new) {
                decisions.iter().chain(&answer.decisions).try_for_each(|line| try_println!("{line}"))?;
            }
            if answer.is_first || !answer.changes.is_empty() {
                changes::print_volumes(&answer.volumes)?;
            }
            changes::print(&answer.changes)?;
        }
        data_step::follow(&client, self.wait_options, &answer).await?;
        self.wait_options.wait_for_rollout(&client, answer.stack).await
    }
}

impl Diff {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        let (client, project, Translation { request, decisions, .. }) =
            self.source.prepare(host, Building::DryRun).await?;
        let answer = send(&client, &project, request).await?;
        decisions.iter().chain(&answer.decisions).try_for_each(|line| try_println!("{line}"))?;
        changes::print_volumes(&answer.volumes)?;
        changes::print(&answer.changes)?;

        ensure!(!answer.would_be_refused, "the deploy would be refused: see the warnings above");
        if answer.changes.is_empty() {
            return Ok(try_println!("no changes")?);
        }
        exit::with_code(if self.exit_code { 2 } else { 0 })
    }
}

impl Source {
    /// An error in the project needs no daemon to be found.
    async fn prepare(self, host: &HostOptions, building: Building) -> Result<(Client, Project, Translation)> {
        let project = self.files.load()?;
        let client = match Client::connect(host).await {
            Ok(client) => client,
            Err(error) => {
                translate::translate(&project, &LocalFiles, &Folders::default(), !self.no_build, &mut warn)?;
                return Err(error);
            }
        };
        let deployed = Deployed::start_reading(&client, project.root().text_of("name").unwrap_or_default());
        let mut translation = Box::pin(translate(&client, &project, self.in_place, !self.no_build)).await?;
        translation.request.dry_run = matches!(building, Building::DryRun);
        translation.request.prune = self.prune;
        translation.request.project = self.files.project_name(&project);
        Box::pin(images::assign(
            &client,
            &project,
            &deployed.await?,
            &mut translation,
            self.images,
            building,
        ))
        .await?;
        Box::pin(folders::send(&client, &translation.large_folders, &mut translation.request)).await?;
        Ok((client, project, translation))
    }
}

/// Returns the request of `stack deploy --in-place --no-build`, with the images as the project names them.
pub async fn request_in_place(client: &Client, project: &Project) -> Result<DeployStackRequest> {
    let mut translation = Box::pin(translate(client, project, true, false)).await?;
    Box::pin(folders::send(client, &translation.large_folders, &mut translation.request)).await?;
    Ok(translation.request)
}

/// Returns the request that would deploy one service of the project alone. Its image is built if necessary.
pub async fn request_for_service(
    client: &Client,
    project: &Project,
    key: &str,
    options: ImageOptions,
) -> Result<DeployStackRequest> {
    let mut translation = Box::pin(translate(client, project, false, true)).await?;
    translation.retain_service(&translate::service_name(&translation.request.name, key));

    let deployed = Deployed::read(client, &translation.request.name).await?;
    let building = Building::Real { is_forced: false, is_quiet: false };
    Box::pin(images::assign(client, project, &deployed, &mut translation, options, building)).await?;
    Box::pin(folders::send(client, &translation.large_folders, &mut translation.request)).await?;
    Ok(translation.request)
}

async fn translate(
    client: &Client,
    project: &Project,
    in_place: bool,
    may_build: bool,
) -> Result<Translation> {
    ensure!(
        !in_place || client.is_local(),
        "--in-place uses the folders of this machine, which tasks cannot reach: run the deploy on a manager, in the \
         project's directory"
    );
    let (folders, node_id) = folders::recall(client, project, in_place).await?;

    let mut translation = translate::translate(project, &LocalFiles, &folders, may_build, &mut warn)?;
    translation.request.client_node_id = node_id;
    Ok(translation)
}

/// Sends a request, and prints the managers' warnings.
pub async fn send(
    client: &Client,
    project: &Project,
    request: DeployStackRequest,
) -> Result<RolloutResponse> {
    let answer = ask(client, project, request).await?;
    answer.warnings.iter().for_each(warn);
    Ok(answer)
}

/// Sends a request. A refusal names its place in the project.
pub async fn ask(client: &Client, project: &Project, request: DeployStackRequest) -> Result<RolloutResponse> {
    check_copies_are_supported(client, &request).await?;
    let answer =
        idempotent::send(request, async |request| client.control().deploy_stack(request).await).await;
    answer.map_err(|error| {
        let located =
            error.downcast_ref::<Refusal>().and_then(|refusal| translate::locate(project, &refusal.cause));
        located.map_or(error, Into::into)
    })
}

/// A manager of an earlier release would skip these fields, and deploy without the protection.
async fn check_copies_are_supported(client: &Client, request: &DeployStackRequest) -> Result<()> {
    let has_settings = request.spec.as_ref().is_some_and(|spec| spec.storage.is_some());
    if has_settings || request.checkpoint == Some(true) {
        let probe = standby::ListRequest { stack: request.name.clone(), more_stacks: Vec::new() };
        let answer = client.standbys().list(probe).await.answer();
        answer.context("cannot use checkpoints, standbys or backups")?;
    }
    Ok(())
}
