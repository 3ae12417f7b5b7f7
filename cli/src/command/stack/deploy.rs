//! `stack deploy` and `stack diff`, which sends the same request as a dry run.

#[cfg(target_os = "linux")]
mod unattended;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use clap::builder::BoolishValueParser;
use compose::Project;
use proto::decisions::Decisions;
use proto::model::RolloutState;
use proto::stack::{Change, DeployStackRequest, Effect, RolloutResponse, Ticket};
use proto::standby;
use translate::{Folders, Translation};

#[cfg(target_os = "linux")]
pub use self::unattended::Unattended;
use super::images::Builds;
use super::images::deployed::Deployed;
use super::{changes, data_step, folders, images, local_networks};
use crate::client::host::HostOptions;
use crate::client::refusal::Refusal;
use crate::client::{Answer as _, Client, idempotent};
use crate::command::service::image::ImageOptions;
use crate::input::checkout;
use crate::input::compose_files::{ComposeFiles, LocalFiles};
use crate::input::left_data::LeftData;
use crate::output::warning::{note, warn};
use crate::progress::{WaitOptions, queue, rollout};
use crate::{exit, units};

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
    /// Make this file or folder of the project as it is here; other versions and other checkouts' files are set aside
    #[arg(long, value_name = "PATH")]
    overwrite: Vec<PathBuf>,
    #[command(flatten)]
    left_data: LeftData,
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
    /// Fail if the deploy takes longer than this, or has to wait longer for its turn
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    timeout: Option<Duration>,
    /// Do not wait for an earlier deploy, and stop its migration if one runs
    #[arg(long)]
    force: bool,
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

/// A project that is translated for the swarm. Its images are not chosen yet.
struct Prepared {
    client: Client,
    project: Project,
    deployed: Deployed,
    translation: Translation,
}

/// A request whose images are chosen, but not built yet.
struct Draft<'a> {
    client: &'a Client,
    project: &'a Project,
    request: DeployStackRequest,
    builds: Builds<'a>,
    decisions: Decisions,
}

impl Deploy {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        let is_quiet = self.wait_options.is_quiet();
        let Prepared { client, project, deployed, mut translation } =
            self.source.prepare(host, false).await?;
        translation.request.checkpoint = self.checkpoint;
        let choosing =
            images::choose(&client, &project, &deployed, &mut translation, self.source.images, self.build);
        let builds = Box::pin(choosing).await?;

        let request = DeployStackRequest {
            atomic: self.atomic,
            force: self.force,
            timeout: self.timeout.map(TryInto::try_into).transpose()?,
            awaits_result: !self.wait_options.is_detached(),
            ..translation.request
        };
        let draft =
            Draft { client: &client, project: &project, request, builds, decisions: translation.decisions };
        let answer = Box::pin(draft.begin(is_quiet)).await?;

        data_step::follow(&client, self.wait_options, &answer).await?;
        self.wait_options.wait_for_rollout(&client, answer.stack).await
    }
}

impl Diff {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        let Prepared { client, project, deployed, mut translation } = self.source.prepare(host, true).await?;
        let choosing =
            images::choose(&client, &project, &deployed, &mut translation, self.source.images, false);
        let builds = Box::pin(choosing).await?;

        let request = DeployStackRequest { awaits_result: true, ..translation.request };
        let draft =
            Draft { client: &client, project: &project, request, builds, decisions: translation.decisions };
        let answer = Box::pin(draft.show()).await?;

        ensure!(!answer.would_be_refused, "the deploy would be refused: see the warnings above");
        exit::with_code(if self.exit_code && !answer.changes.is_empty() { 2 } else { 0 })
    }
}

impl Draft<'_> {
    /// Builds the images, waits for the deploy's turn, and prints the plan of the rollout that has begun.
    async fn begin(self, is_quiet: bool) -> Result<RolloutResponse> {
        let Self { client, project, mut request, builds, decisions } = self;
        let name = &request.name;
        if rollout::find(client, name).await?.is_some_and(|it| it.rollout.state == RolloutState::Removing) {
            note(format_args!("waiting until stack {name} is removed"));
            WaitOptions::wait_for_removal(client, name).await?;
        }

        if !builds.outdated().is_empty() {
            let mut trial = DeployStackRequest { dry_run: true, ..request.clone() };
            builds.pretend(&mut trial);
            check(client, project, trial).await?;
        }
        Box::pin(builds.run(&mut request, is_quiet)).await?;

        let answer = Box::pin(send_in_turn(client, project, request)).await?;
        let is_new = |change: &Change| change.effect() == Effect::Create && change.kind != "checkpoint";
        if !is_quiet && (answer.is_first || !answer.changes.is_empty()) {
            if answer.is_first || answer.changes.iter().any(is_new) {
                print_decisions(&decisions.lines(), &answer)?;
            }
            changes::print(&answer.volumes, &answer.changes)?;
        }
        // They come last, so that a long plan does not hide them.
        answer.warnings.iter().for_each(warn);
        Ok(answer)
    }

    /// Prints what the deploy would do. The request must be a dry run.
    async fn show(self) -> Result<RolloutResponse> {
        let Self { client, project, mut request, builds, decisions } = self;
        builds.outdated().iter().try_for_each(|build| try_println!("build image {}", build.image))?;
        builds.pretend(&mut request);

        let answer = ask(client, project, request).await?;
        print_decisions(&decisions.lines(), &answer)?;
        changes::print(&answer.volumes, &answer.changes)?;
        answer.warnings.iter().for_each(warn);

        if answer.changes.is_empty() && !answer.would_be_refused {
            try_println!("no changes")?;
        }
        Ok(answer)
    }
}

async fn send_in_turn(
    client: &Client,
    project: &Project,
    mut request: DeployStackRequest,
) -> Result<RolloutResponse> {
    let timeout = proto::convert::duration("timeout", request.timeout)?;
    let mut ticket = Ticket { id: rand::random_range(1..=u64::MAX), has_waited: false };
    let mut waiting = queue::Waiting::new(client, &request.name, ticket.id, timeout);
    loop {
        request.ticket = Some(ticket);
        let answer = ask(client, project, request.clone()).await?;
        if answer.waits_for.is_empty() {
            return Ok(answer);
        }

        waiting.until_turn(answer.waits_for).await?;
        ticket.has_waited = true;
    }
}

impl Source {
    /// An error in the project needs no daemon to be found.
    async fn prepare(&self, host: &HostOptions, is_dry_run: bool) -> Result<Prepared> {
        let project = self.files.load()?;
        let client = match Client::connect(host).await {
            Ok(client) => client,
            Err(error) => {
                translate::translate(&project, &LocalFiles, &Folders::default(), !self.no_build, &mut warn)?;
                return Err(error);
            }
        };
        let deployed = Deployed::start_reading(&client, project.root().text_of("name").unwrap_or_default());
        let mut translation =
            Box::pin(translate(&client, &project, self.in_place, &self.overwrite, !self.no_build)).await?;

        let request = &mut translation.request;
        request.dry_run = is_dry_run;
        request.prune = self.prune;
        request.left_data.clone_from(&self.left_data.names);
        request.project = self.files.project_name(&project);
        request.is_named_after_directory = !project.is_name_chosen();
        request.spec.get_or_insert_default().directory = project.directory().to_string_lossy().into();

        Box::pin(folders::send(&client, &translation.large_folders, request)).await?;
        Ok(Prepared { client, project, deployed: deployed.await?, translation })
    }
}

/// Fails if the managers would refuse the deploy, so that nothing is built for it.
async fn check(client: &Client, project: &Project, trial: DeployStackRequest) -> Result<()> {
    let answer = ask(client, project, trial).await?;
    if answer.would_be_refused {
        answer.warnings.iter().for_each(warn);
    }
    ensure!(!answer.would_be_refused, "nothing was built or deployed: see the warnings above");
    Ok(())
}

fn print_decisions(own: &[String], answer: &RolloutResponse) -> Result<()> {
    Ok(own.iter().chain(&answer.decisions).try_for_each(|line| try_println!("{line}"))?)
}

/// Returns the request of `stack deploy --in-place --no-build`, with the images as the project names them.
pub async fn request_in_place(client: &Client, project: &Project) -> Result<DeployStackRequest> {
    let mut translation = Box::pin(translate(client, project, true, &[], false)).await?;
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
    let mut translation = Box::pin(translate(client, project, false, &[], true)).await?;
    translation.retain_service(&translate::service_name(&translation.request.name, key));

    let deployed = Deployed::read(client, &translation.request.name).await?;
    let builds =
        Box::pin(images::choose(client, project, &deployed, &mut translation, options, false)).await?;
    Box::pin(builds.run(&mut translation.request, false)).await?;
    Box::pin(folders::send(client, &translation.large_folders, &mut translation.request)).await?;
    Ok(translation.request)
}

async fn translate(
    client: &Client,
    project: &Project,
    in_place: bool,
    overwritten: &[PathBuf],
    may_build: bool,
) -> Result<Translation> {
    ensure!(
        !in_place || client.is_local(),
        "--in-place uses the folders of this machine, which tasks cannot reach: run the deploy on a manager, in the \
         project's directory"
    );
    let (mut folders, node_id) = folders::recall(client, project, in_place).await?;
    folders.checkout = Some(checkout::identify(project.directory(), overwritten)?);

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
    let Err(error) = answer else { return answer };

    let located =
        error.downcast_ref::<Refusal>().and_then(|refusal| translate::locate(project, &refusal.cause));
    if located.is_some() {
        local_networks::explain(client, project).await?;
    }
    Err(located.map_or(error, Into::into))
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
