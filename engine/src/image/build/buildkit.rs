//! Builds with BuildKit, through its client `buildctl`.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use super::bases::{self, Pulls};
use super::dockerfile::context_name;
use super::job::{Context, IMAGE_FILE, Job};
use super::workspace::SECRET_LINKS;
use super::{BuildError, BuildOptions, NamedContext};
use crate::Error;
use crate::program::find_program;

const PROGRAM: &str = "buildctl";
/// BuildKit's name for the OCI layout with the base images.
const LAYOUT: &str = "swarmd";

#[derive(Clone)]
pub struct BuildKit {
    /// The address of `buildkitd`.
    pub host: String,
}

impl BuildKit {
    /// Says why BuildKit cannot be used.
    pub fn obstacle(&self) -> Option<String> {
        match self.host.strip_prefix("unix://") {
            Some(socket) if !Path::new(socket).exists() => {
                Some(format!("BuildKit's socket {socket} does not exist"))
            }
            _ => find_program(PROGRAM).is_none().then(|| format!("{PROGRAM} is not on swarmd's PATH")),
        }
    }

    pub async fn build(&self, job: &Job<'_>) -> Result<(), BuildError> {
        let (mut command, mut frontend) = (Command::new(PROGRAM), frontend_options(job.options));
        command.args(["--addr", &self.host, "build", "--frontend=dockerfile.v0", "--progress=plain"]);
        command
            .arg("--output=type=docker")
            .env("DOCKER_CONFIG", job.workspace.path("logins"))
            .stdin(Stdio::null());
        if let Context::Folder { folder, .. } = &job.context {
            command
                .args(["context", "dockerfile"].map(|name| format!("--local={name}={}", folder.display())));
        }
        frontend.extend(named_contexts(job, &mut command)?);
        frontend.extend(provide_images(job, &mut command).await?);
        for (position, id) in job.options.secrets.keys().enumerate() {
            let link = job.workspace.path(SECRET_LINKS).join(position.to_string());
            command.arg(format!("--secret=id={id},src={}", link.display()));
        }
        command.args((job.options.network == "host").then_some("--allow=network.host"));
        command.args(frontend.iter().map(|(name, value)| format!("--opt={name}={value}")));
        let path = job.workspace.path(IMAGE_FILE);
        job.execute(command, Some(std::fs::File::create(&path).map_err(Error::io("create", &path))?)).await
    }
}

/// Returns the options for the named contexts, as if this machine had none of their images.
fn named_contexts(job: &Job<'_>, command: &mut Command) -> Result<BTreeMap<String, String>, BuildError> {
    let mut options = BTreeMap::new();
    for (position, (name, context)) in job.options.contexts.iter().enumerate() {
        let source = match context {
            NamedContext::Image(reference) => format!("docker-image://{reference}"),
            NamedContext::Url(url) => url.clone(),
            NamedContext::Folder(path) => {
                command.arg(format!("--local=named{position}={}", job.folder_in_context(path)?.display()));
                format!("local:named{position}")
            }
        };
        options.insert(context_option(name), source);
    }
    Ok(options)
}

fn context_option(name: &str) -> String {
    format!("context:{}", context_name(name).as_deref().unwrap_or(name))
}

/// Writes the base images that this machine has, and returns the options that make BuildKit use them.
async fn provide_images(
    job: &Job<'_>,
    command: &mut Command,
) -> Result<BTreeMap<String, String>, BuildError> {
    let bases = bases::provide(job, Pulls::OfSwarm).await?;
    if !bases.is_empty() {
        let images = Vec::from_iter(bases.values().map(|image| (image, Vec::new())));
        let archive = job.workspace.spool(job.images.store.save(&images).await?, "images.tar").await?;
        let folder = job.workspace.unpack(archive, "images").await?;
        command.arg(format!("--oci-layout={LAYOUT}={}", folder.display()));
    }
    let options = bases
        .iter()
        .map(|(name, image)| (context_option(name), format!("oci-layout://{LAYOUT}@{}", image.id())));
    Ok(options.collect())
}

fn frontend_options(options: &BuildOptions) -> BTreeMap<String, String> {
    #[rustfmt::skip]
    let BuildOptions {
        dockerfile, remote, args, labels, target, pull, no_cache, cache_from, network, extra_hosts, cgroup_parent, shm_size,
        ulimits, tags: _, logins: _, contexts: _, secrets: _, is_for_deploy: _,
    } = options;
    let plain = [
        ("add-hosts", extra_hosts.join(",")),
        ("cache-from", cache_from.join(",")),
        ("cgroup-parent", cgroup_parent.clone()),
        ("context", remote.clone()),
        ("filename", dockerfile.clone()),
        ("force-network-mode", network.clone()),
        ("image-resolve-mode", if *pull { "pull".into() } else { String::new() }),
        ("shm-size", shm_size.clone()),
        ("target", target.clone()),
        ("ulimit", ulimits.join(",")),
    ];
    let plain = plain.into_iter().filter(|(_, value)| !value.is_empty());
    let mut all = BTreeMap::from_iter(plain.map(|(name, value)| (name.to_owned(), value)));
    // Without a value, it means all stages.
    all.extend(no_cache.then(|| ("no-cache".to_owned(), String::new())));
    all.extend(args.iter().map(|(name, value)| (format!("build-arg:{name}"), value.clone())));
    all.extend(labels.iter().map(|(name, value)| (format!("label:{name}"), value.clone())));
    all
}
