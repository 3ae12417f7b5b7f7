//! The deploy of a manager's job. It is atomic, and ends as soon as its rollout has begun.

use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use compose::Project;
use proto::decisions::Decisions;
use proto::model::SourceSpec;
use proto::stack::DeployStackRequest;

use super::{Builds, Deployed, Draft, folders, images, translate};
use crate::client::Client;
use crate::command::service::image::ImageOptions;
use crate::output::warning::warn;

pub struct Unattended<'a> {
    /// `None` for a file that was pasted.
    pub source: Option<&'a SourceSpec>,
    pub overwritten: &'a [PathBuf],
    pub left_data: &'a [String],
    pub is_dry_run: bool,
}

impl Unattended<'_> {
    pub async fn run(self, client: Client, project: Project) -> Result<()> {
        // A file that was emptied by mistake must not remove the whole stack.
        let has_services = project.root().entries("services").next().is_some();
        ensure!(has_services, "the project has no services: to remove a stack, use \"swarmctl stack rm\"");

        let mut translation = Box::pin(translate(&client, &project, false, self.overwritten, true)).await?;
        translation.request.dry_run = self.is_dry_run;
        let deployed = Deployed::read(&client, &translation.request.name).await?;

        let options = ImageOptions::of_job(self.source);
        let builds =
            Box::pin(images::choose(&client, &project, &deployed, &mut translation, options, false)).await?;
        if let Some(build) = builds.outdated().first().filter(|_| client.builder().is_none()) {
            bail!(
                "the image {} would have to be built: name an image of a registry, or ask an admin to follow a repository \
                 with --build-on",
                build.image
            );
        }

        if self.source.is_some() {
            warn_of_what_commits_cannot_change(&client, &translation.request, &deployed, &builds);
        }

        let mut request = DeployStackRequest {
            atomic: true,
            prune: self.source.is_some(),
            timeout: Some(
                self.source.map_or(SourceSpec::DEFAULT_TIMEOUT, |source| source.timeout).try_into()?,
            ),
            awaits_result: true,
            left_data: self.left_data.to_vec(),
            ..translation.request
        };
        Box::pin(folders::send(&client, &translation.large_folders, &mut request)).await?;

        // The client's own decisions advise flags that a job does not have.
        let draft =
            Draft { client: &client, project: &project, request, builds, decisions: Decisions::default() };
        if !self.is_dry_run {
            return Box::pin(draft.begin(false)).await.map(drop);
        }

        // The managers put the reasons for a refusal last.
        let mut answer = Box::pin(draft.show()).await?;
        match answer.warnings.pop().filter(|_| answer.would_be_refused) {
            Some(refusal) => bail!(refusal),
            None => Ok(()),
        }
    }
}

/// A deploy by hand may have left these in the stack.
fn warn_of_what_commits_cannot_change(
    client: &Client,
    request: &DeployStackRequest,
    deployed: &Deployed,
    builds: &Builds<'_>,
) {
    for service in request.inactive_services.iter().filter(|name| deployed.service(name).is_some()) {
        warn(format_args!(
            "no commit updates service {service}, since its profile is off: add --profile to the source"
        ));
    }
    for image in builds.images().filter(|_| client.builder().is_none()) {
        warn(format_args!(
            "a commit that changes the image {image} will fail, since the source has no --build-on"
        ));
    }
}
