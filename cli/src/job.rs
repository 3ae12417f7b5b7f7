//! `swarmctl` as a manager's job, which deploys a project that is not trusted. See `docs/internals/delivery.md`.
//!
//! It starts as root, gets its project, enters the `jail`, and only then reads a file of the project.

mod jail;
mod sops_thread;

use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use git::Remote;
use proto::job::{PROGRAM_NAME, receive, send};
use proto::model::SourceSpec;
use proto::source::{Fetched, Finished, Job};
use tokio::net::UnixStream;
use tokio::task::JoinSet;

use self::jail::Jail;
use crate::client::Client;
use crate::command::stack::deploy::Unattended;
use crate::input::compose_files::LocalFiles;
use crate::input::confinement::{self, CHECKOUT};
use crate::output::warning::warn;

pub fn is_invoked() -> bool {
    std::env::args_os().next().is_some_and(|name| name == PROGRAM_NAME)
}

pub fn main() -> ExitCode {
    // The threads of the runtime must inherit the jail's mounts.
    let jail = Jail::create();

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(Box::pin(serve(jail)))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{PROGRAM_NAME}: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn serve(jail: io::Result<Jail>) -> io::Result<()> {
    let connection = socket(io::stdin().as_fd())?;
    let (mut orders, mut answers) = socket(io::stdout().as_fd())?.into_split();
    nix::unistd::dup2_stdout(io::stderr())?;
    let job: Job = receive(&mut orders).await?;

    // The manager sends nothing more, so the copy ends when it has gone. This task also runs while the project is read.
    let mut watchdog = JoinSet::new();
    watchdog.spawn(async move {
        let _ = tokio::io::copy(&mut orders, &mut tokio::io::sink()).await;
        std::process::exit(1);
    });

    let (commit, spec) = match Box::pin(prepare(jail, &job)).await {
        Ok(prepared) => prepared,
        Err(error) => {
            let is_lasting = error.downcast_ref::<Unreadable>().is_some_and(|it| it.is_lasting);
            return send(
                &mut answers,
                &Fetched { error: format!("{error:#}"), is_lasting, ..Fetched::default() },
            )
            .await;
        }
    };
    send(&mut answers, &Fetched { commit, ..Fetched::default() }).await?;

    let error = Box::pin(deploy(&job, spec.as_ref(), connection)).await.err();
    send(&mut answers, &Finished { error: error.as_ref().map(describe).unwrap_or_default() }).await
}

/// Users know the paths in their repository, and not where a job has it.
fn describe(error: &anyhow::Error) -> String {
    format!("{error:#}")
        .replace(&format!(" {CHECKOUT}/"), " ./")
        .replace(&format!(" {CHECKOUT}"), " the repository")
}

fn socket(descriptor: BorrowedFd<'_>) -> io::Result<UnixStream> {
    let socket = std::os::unix::net::UnixStream::from(descriptor.try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
struct Unreadable {
    reason: String,
    is_lasting: bool,
}

/// Puts the project into the jail, and enters it. Returns the commit and the source, unless the project was pasted.
async fn prepare(jail: io::Result<Jail>, job: &Job) -> Result<(String, Option<SourceSpec>)> {
    let jail = jail.context("cannot mount a file system for the checkout")?;
    let spec = job.source.clone().map(SourceSpec::try_from).transpose()?;

    let commit = match &spec {
        Some(spec) => check_out(spec, &job.credential, &jail.checkout()).await?,
        None => {
            std::fs::create_dir(jail.checkout())?;
            std::fs::write(jail.checkout().join("compose.yaml"), &job.compose_file)?;
            std::fs::write(jail.checkout().join(".env"), &job.env_file)?;
            String::new()
        }
    };

    let key =
        spec.as_ref().and_then(|spec| spec.secrets.sops_key.as_deref()).map(|name| (name, &job.sops_key[..]));
    let decrypt = sops_thread::start(key).context("cannot prepare for sops")?;
    jail.enter().context("cannot confine the deploy")?;
    confinement::begin(decrypt);
    Ok((commit, spec))
}

async fn check_out(spec: &SourceSpec, credential: &[u8], folder: &Path) -> Result<String> {
    let credential = spec.secrets.credential.as_ref().map(|_| credential);
    let remote = Remote::new(spec, credential).map_err(anyhow::Error::msg)?;

    let checkout = remote.check_out(folder).await.map_err(|error| Unreadable {
        reason: error.explain(spec),
        is_lasting: matches!(error, git::Error::TooLarge | git::Error::BadCommit(_)),
    })?;
    if let Some(first) = checkout.omitted.iter().find(|path| path.starts_with(&spec.path)) {
        warn(format_args!("submodules and files in Git LFS, such as {}, are not fetched", first.display()));
    }
    Ok(checkout.commit)
}

async fn deploy(job: &Job, spec: Option<&SourceSpec>, connection: UnixStream) -> Result<()> {
    let project = compose::load(&options(&job.stack, spec)?, &LocalFiles, &mut |warning| warn(warning))?;

    let builder = Some(job.build_node_id.as_str()).filter(|id| !id.is_empty()).map(Into::into);
    let client = Client::of_job(connection, builder).await?;
    let overwritten = Vec::from_iter(job.overwritten.iter().map(PathBuf::from));
    let deploy = Unattended {
        source: spec,
        overwritten: &overwritten,
        left_data: &job.left_data,
        is_dry_run: job.dry_run,
    };
    deploy.run(client, project).await
}

/// The project gets no variable of this process.
fn options(stack: &str, spec: Option<&SourceSpec>) -> Result<compose::Options> {
    let mut options = compose::Options {
        working_directory: CHECKOUT.into(),
        name: Some(stack.into()),
        ..Default::default()
    };
    let Some(spec) = spec else { return Ok(options) };

    options.working_directory = proto::model::clean_path(&format!("{CHECKOUT}/{}", spec.path)).into();
    options.files = spec.files.iter().map(PathBuf::from).collect();
    options.env_files = spec.env_files.iter().map(PathBuf::from).collect();
    options.profiles.clone_from(&spec.profiles);
    // In a repository of several projects, the file above belongs to another stack.
    options.stays_in_directory = true;

    if !options.working_directory.is_dir() {
        bail!(
            "the repository has no folder {}: --path names the project's folder, and -c a file in it",
            spec.path
        );
    }
    Ok(options)
}
