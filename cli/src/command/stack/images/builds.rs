//! Builds the images of a project whose input has changed, and lets the swarm hold them.
//!
//! The swarm gets them only when all are built, and each before its bases. So after a failure at any step, the next deploy
//! still finds a changed base, and builds what sits on it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Write};

use anyhow::{Context as _, Result};
use flate2::Compression;
use flate2::write::GzEncoder;
use indicatif::ProgressBar;
use proto::local::InfoRequest;
use proto::model::SwarmImage;
use proto::stack::DeployStackRequest;
use proto::wire::Platform;
use translate::Build;

use super::deployed::Deployed;
use super::plan::{self, Candidate};
use crate::build::tool::Tool;
use crate::build::{self, InputDigests};
use crate::client::{Answer as _, Client};
use crate::command::image::swarm::{self, Held};
use crate::command::image::upload::Upload;
use crate::image_name;
use crate::output::warning::note;

const WITHOUT_BUILD: &str = "push the images to a registry, and deploy with --no-build";

/// The builds of one deploy.
pub struct Builds<'a> {
    client: &'a Client,
    stack: &'a str,
    /// Each comes after its bases.
    all: Vec<Build>,
    digests: BTreeMap<String, InputDigests>,
    /// The images that the swarm holds from the present input, by their names.
    current: BTreeMap<String, Held>,
    /// The platform of each image that the swarm holds from any input.
    platforms: BTreeMap<String, Platform>,
}

/// The names of the project's services, by the image that they name.
pub type Users = BTreeMap<String, Vec<String>>;

async fn candidates<'a>(
    client: &Client,
    builds: &'a [Build],
    users: &Users,
    deployed: &Deployed,
) -> Result<BTreeMap<&'a str, Vec<Candidate>>> {
    let trusts_uploads = !builds.is_empty() && client.builder().is_none() && !client.is_admin().await?;
    let mut candidates = BTreeMap::new();

    for build in builds {
        let uploaded = SwarmImage::name_in_stack(&deployed.stack, &build.image);
        let mut found = Vec::new();
        for (name, is_trusted) in [(&build.image, true), (&uploaded, trusts_uploads)] {
            if let Some((held, input)) = swarm::find(client, name).await? {
                let is_deployed =
                    users.get(&build.image).is_some_and(|names| deployed.all_run(names, &held.image));
                found.push(Candidate { is_deployed, held, input, is_trusted });
            }
        }
        candidates.insert(build.image.as_str(), found);
    }
    Ok(candidates)
}

impl<'a> Builds<'a> {
    /// `is_forced`: all are built, even if the swarm holds an image from the same input.
    pub(super) async fn plan(
        client: &'a Client,
        all: Vec<Build>,
        users: &Users,
        deployed: &'a Deployed,
        is_forced: bool,
    ) -> Result<Self> {
        let digests = build::input_digests(&all)?;
        let candidates = candidates(client, &all, users, deployed).await?;
        let current = if is_forced { BTreeMap::new() } else { plan::current(&all, &digests, &candidates) };

        let platforms =
            candidates.iter().filter_map(|(image, held)| Some((*image, &held.first()?.held.platform)));
        let platforms = platforms.map(|(image, platform)| (image.to_owned(), platform.clone())).collect();
        Ok(Self { client, stack: &deployed.stack, all, digests, current, platforms })
    }

    #[cfg(target_os = "linux")]
    pub fn images(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|build| build.image.as_str())
    }

    pub fn outdated(&self) -> Vec<Build> {
        self.all.iter().filter(|build| !self.current.contains_key(&build.image)).cloned().collect()
    }

    /// Prepares a dry run, in which an image that would be built has the digest of its input.
    pub fn pretend(&self, request: &mut DeployStackRequest) {
        let mut images = self.current.clone();
        for Build { image, .. } in self.outdated() {
            let platform = self.platforms.get(&image).cloned().unwrap_or_default();
            let held = Held { image: image_name::with_digest(&image, &self.digests[&image].whole), platform };
            images.insert(image, held);
        }
        assign(&images, request);
    }

    pub async fn run(mut self, request: &mut DeployStackRequest, is_quiet: bool) -> Result<()> {
        match self.client.manager_host() {
            _ if self.outdated().is_empty() => {}
            Some(_) => self.run_here(is_quiet).await?,
            None => self.run_on_daemon(is_quiet).await?,
        }
        assign(&self.current, request);
        Ok(())
    }

    async fn run_on_daemon(&mut self, is_quiet: bool) -> Result<()> {
        let outdated = self.outdated();
        let mut references =
            BTreeMap::from_iter(self.current.iter().map(|(name, held)| (name.clone(), held.image.clone())));

        for build in &outdated {
            let image = &build.image;
            announce(image, is_quiet);
            let bases =
                build.bases.iter().map(|(name, base)| (name.as_str(), references[base].clone())).collect();
            let named = Build { image: self.name_on_node(image), ..build.clone() };
            let built = Box::pin(build::daemon::build(self.client.engine(), &named, &bases, is_quiet)).await;
            built.with_context(|| format!("cannot build {image}"))?;

            let digest = swarm::inspect(self.client, &named.image).await?.id;
            references.insert(image.clone(), image_name::with_digest(&named.image, &digest));
        }

        for Build { image, .. } in outdated.iter().rev() {
            let origin = swarm::Origin {
                build_digest: &self.digests[image].whole,
                built_for: self.stack,
                stacks: &[],
            };
            let held = swarm::push(self.client, &self.name_on_node(image), origin).await?;
            self.current.insert(image.clone(), held);
        }
        Ok(())
    }

    /// A repository must not take over a name that another stack uses.
    fn name_on_node(&self, image: &str) -> String {
        if self.client.builder().is_some() {
            SwarmImage::name_in_stack(self.stack, image)
        } else {
            image.into()
        }
    }

    async fn run_here(&mut self, is_quiet: bool) -> Result<()> {
        let outdated = self.outdated();
        let tool = Tool::find().with_context(|| {
            format!(
                "cannot build {}: over https://, this machine builds the images, and it has neither buildah nor a \
                 running Docker; install one, or {WITHOUT_BUILD}",
                outdated[0].image
            )
        })?;
        let platform = self.platform_of_manager().await?;

        for build in with_bases(&self.all, &outdated) {
            announce(&build.image, is_quiet);
            let built = tool.build(build, platform.as_deref(), is_quiet);
            built.with_context(|| {
                format!("cannot build {} on this machine (or {WITHOUT_BUILD})", build.image)
            })?;
        }

        for Build { image, .. } in outdated.iter().rev() {
            let held = Box::pin(self.upload(tool, image, is_quiet)).await;
            let held = held.with_context(|| format!("cannot upload {image} (or {WITHOUT_BUILD})"))?;
            self.current.insert(image.clone(), held);
        }
        Ok(())
    }

    /// Returns `None` if this machine has the same platform. With a platform, buildah asks the registry even for a local base.
    async fn platform_of_manager(&self) -> Result<Option<String>> {
        let info = self.client.node().info(InfoRequest::QUICK).await.answer()?;
        if info.architecture == std::env::consts::ARCH {
            return Ok(None);
        }

        // A node reports Rust's name of its architecture, and images have Go's.
        let architecture = match info.architecture.as_str() {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        Ok(Some(format!("linux/{architecture}")))
    }

    async fn upload(&self, tool: Tool, image: &str, is_quiet: bool) -> Result<Held> {
        let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
        let path = folder.path().join("image.tar");
        tool.save(image, &path)?;
        let archive = File::open(&path)?;

        let upload = Upload { stack: self.stack, name: image, build_digest: &self.digests[image].whole };
        let progress =
            if is_quiet { ProgressBar::hidden() } else { upload.show_progress(archive.metadata()?.len())? };
        let compress = move |output: &mut dyn Write| {
            let mut encoder = GzEncoder::new(output, Compression::fast());
            io::copy(&mut progress.wrap_read(archive), &mut encoder)?;
            encoder.finish()?;
            Ok(())
        };
        upload.send(self.client, compress).await
    }
}

/// `images` are by the names that the project gives them.
fn assign(images: &BTreeMap<String, Held>, request: &mut DeployStackRequest) {
    for (_, task) in super::tasks(request) {
        if let Some(held) = images.get(&task.container_mut().image) {
            task.container_mut().image.clone_from(&held.image);
            task.placement.get_or_insert_default().platforms = vec![held.platform.clone()];
        }
    }
}

/// Adds the bases of the `outdated` builds. A tool on this machine cannot read them from the swarm.
fn with_bases<'a>(all: &'a [Build], outdated: &'a [Build]) -> Vec<&'a Build> {
    let mut needed = BTreeSet::from_iter(outdated.iter().map(|build| &build.image));
    for build in all.iter().rev() {
        if needed.contains(&build.image) {
            needed.extend(build.bases.values());
        }
    }
    all.iter().filter(|build| needed.contains(&build.image)).collect()
}

fn announce(image: &str, is_quiet: bool) {
    if !is_quiet {
        note(format_args!("building {image}"));
    }
}
