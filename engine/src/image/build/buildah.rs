//! Builds with buildah, which keeps its layers in a cache of swarmd's own.
//!
//! The engine pulls the base images and copies them into the cache, so that its mirrors and certificates apply. Each command
//! runs in its own PID and mount namespaces: when a build is cancelled, no process and no mount of it is left.

use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use tokio::process::Command;
use tokio::sync::RwLock;

use super::job::{Context, IMAGE_FILE, Job};
use super::{BuildError, BuildOptions};
use crate::Error;
use crate::blocking::blocking;
use crate::image::name::Name;
use crate::image::store::CatalogEntry;
use crate::program::find_program;

const PROGRAM: &str = "buildah";

#[derive(Clone)]
pub struct Buildah {
    cache: PathBuf,
    /// Builds share it, and a prune waits for them.
    in_use: Arc<RwLock<()>>,
}

impl Buildah {
    pub fn new(cache: PathBuf) -> Self {
        Self { cache, in_use: Arc::default() }
    }

    pub fn is_installed() -> bool {
        find_program(PROGRAM).is_some()
    }

    pub async fn build(&self, job: &Job<'_>) -> Result<(), BuildError> {
        let _shared = self.in_use.read().await;
        let (mut command, id_file) = (self.command(job, "build"), job.workspace.path("id"));
        command.args(["--layers", "--force-rm", "--format=docker", "--pull=false", "--authfile=/dev/stdin"]);
        command.stdin(job.workspace.logins()?).arg("--iidfile").arg(&id_file).args(flags(job.options));
        for (name, image) in job.base_images(true).await? {
            command.args(self.provide(job, &name, &image).await?);
        }
        if !job.options.cache_from.is_empty() {
            job.say("[Warning] cache-from has no effect: buildah uses only its own cache".into()).await;
        }
        command.args(context_arguments(job).await?);
        job.execute(command, None).await?;

        let id = tokio::fs::read_to_string(&id_file).await.map_err(Error::io("read", &id_file))?;
        let mut export = self.command(job, "push");
        export.args(["--quiet", id.trim(), &archive(job, IMAGE_FILE)]);
        job.execute(export, None).await
    }

    pub async fn prune(&self) -> Result<u64, Error> {
        let (_alone, cache) = (self.in_use.write().await, self.cache.clone());
        blocking(move || {
            let bytes = crate::volume::size_bytes(&cache);
            match std::fs::remove_dir_all(&cache) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(0),
                removed => removed.map(|()| bytes).map_err(Error::io("remove", &cache)),
            }
        })
        .await
    }

    /// Copies a base image into the cache unless it is there. Returns the flag that a name with a digest needs.
    async fn provide(
        &self,
        job: &Job<'_>,
        name: &str,
        image: &CatalogEntry,
    ) -> Result<Option<String>, BuildError> {
        // buildah identifies an image by its configuration.
        let id = job.images.store.describe(image.id()).await?.unwrap_or_default().config_digest.clone();
        let mut inspect = self.command(job, "inspect");
        inspect.args(["--type=image", &id]).stdout(Stdio::null()).stderr(Stdio::null());
        if !inspect.status().await.is_ok_and(|status| status.success()) {
            job.workspace.spool(job.images.store.save(&[(image, Vec::new())]).await?, "base.tar").await?;
            let mut import = self.command(job, "pull");
            import.args(["--quiet", &archive(job, "base.tar")]);
            job.execute(import, std::fs::File::create("/dev/null").ok()).await?;
        }
        if name.contains('@') {
            return Ok(Some(format!("--build-context={name}=container-image://{id}")));
        }
        let mut tag = self.command(job, "tag");
        tag.args([&id, &Name::parse(name)?.full()]);
        job.execute(tag, None).await.map(|()| None)
    }

    fn command(&self, job: &Job<'_>, verb: &str) -> Command {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--fork", "--kill-child", "--mount-proc", "--propagation=slave", PROGRAM]);
        command.arg("--root").arg(self.cache.join("storage")).arg("--runroot").arg(self.cache.join("run"));
        command.args(["--cgroup-manager=cgroupfs", verb]).env("TMPDIR", job.workspace.path(""));
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }
}

fn archive(job: &Job<'_>, file: &str) -> String {
    format!("docker-archive:{}", job.workspace.path(file).display())
}

async fn context_arguments(job: &Job<'_>) -> Result<Vec<PathBuf>, BuildError> {
    let BuildOptions { dockerfile, remote, .. } = job.options;
    match &job.context {
        Context::Folder { folder, dockerfile } => {
            let path = job.workspace.path("Dockerfile");
            tokio::fs::write(&path, dockerfile).await.map_err(Error::io("write", &path))?;
            Ok(vec!["--file".into(), path, folder.clone()])
        }
        // Anything else would be a path of this machine to buildah.
        Context::Remote if ["https://", "http://", "git://"].iter().any(|it| remote.starts_with(it)) => {
            let file = (!dockerfile.is_empty()).then(|| format!("--file={dockerfile}").into());
            Ok(file.into_iter().chain([remote.into()]).collect())
        }
        Context::Remote => {
            Err(BuildError::Context(format!("buildah needs a URL with https, http or git, not {remote}")))
        }
    }
}

fn flags(options: &BuildOptions) -> Vec<String> {
    #[rustfmt::skip]
    let BuildOptions {
        args, labels, target, no_cache, network, extra_hosts, cgroup_parent, shm_size, ulimits,
        // See `Buildah::build`.
        dockerfile: _, remote: _, pull: _, cache_from: _, tags: _, logins: _,
    } = options;
    // A network of buildah's own would change the machine's firewall.
    let network = if network.is_empty() { "host" } else { network };
    let single =
        [("network", network), ("target", target), ("cgroup-parent", cgroup_parent), ("shm-size", shm_size)];
    let single = single.into_iter().filter(|(_, value)| !value.is_empty());
    let mut flags = Vec::from_iter(single.map(|(flag, value)| format!("--{flag}={value}")));
    flags.extend(no_cache.then(|| "--no-cache".into()));
    flags.extend(args.iter().map(|(name, value)| format!("--build-arg={name}={value}")));
    flags.extend(labels.iter().map(|(name, value)| format!("--label={name}={value}")));
    flags.extend(extra_hosts.iter().map(|host| format!("--add-host={}", host.replacen('=', ":", 1))));
    flags.extend(ulimits.iter().map(|limit| format!("--ulimit={limit}")));
    flags
}
