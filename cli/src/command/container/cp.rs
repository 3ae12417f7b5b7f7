//! `cp`: copies files between a container and this machine, as a stream in the format of tar.

mod pack;
mod plan;
#[cfg(test)]
mod tests;
mod unpack;

use std::fs::File;
use std::io::{self, BufReader, BufWriter, IsTerminal as _};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use docker_json::answer::process::PathStat;
use futures_util::Stream;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::net::unix::pipe;
use tokio::task::spawn_blocking;

pub use self::plan::Transfer;
use self::plan::{Direction, Kind, Plan};
use crate::client::chunks::chunks;
use crate::client::engine_api::{EngineApi, Refused, Response};

/// Stands for a tar archive on standard input or output.
const STANDARD_STREAM: &str = "-";
const STAT_HEADER: &str = "x-docker-container-path-stat";
/// The bit of a directory in the API's modes, which are those of Go.
const DIRECTORY_BIT: u32 = 1 << 31;
/// The capacity of a pipe.
const BUFFER_BYTES: usize = 64 << 10;

#[derive(Debug, Args)]
pub struct Cp {
    #[command(flatten)]
    options: CopyOptions,
    /// CONTAINER:PATH, a path of this machine, or - for a tar archive on standard input
    source: String,
    /// CONTAINER:PATH, a path of this machine, or - for a tar archive on standard output
    destination: String,
}

#[derive(Clone, Copy, Debug, Args)]
pub struct CopyOptions {
    /// Keep the owners of the files
    #[arg(short, long)]
    archive: bool,
    /// If the source is a symbolic link, copy its target
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Accepted for Docker's scripts: no progress is shown anyway
    #[arg(short, long, hide = true)]
    quiet: bool,
}

/// The properties of a path in a container.
struct Stat {
    kind: Kind,
    /// The absolute path to which it leads, if it is a symbolic link.
    link_target: Option<String>,
}

impl Cp {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let transfer = Transfer::parse("container", &self.source, &self.destination)?;
        self.options.copy(api, transfer.container, &transfer).await
    }
}

impl CopyOptions {
    /// `container` takes the place of the name in `transfer`.
    pub async fn copy(self, api: &EngineApi, container: &str, transfer: &Transfer<'_>) -> Result<()> {
        let (files, Transfer { remote, local, .. }) = (Files { api, container }, transfer);
        match (transfer.direction, *local) {
            (Direction::In, STANDARD_STREAM) => {
                ensure!(
                    !io::stdin().is_terminal(),
                    "no archive: redirect one to standard input, or name a path"
                );
                files.put(remote, chunks(tokio::io::stdin())).await
            }
            (Direction::In, local) => self.upload(files, local, remote).await,
            (Direction::Out, STANDARD_STREAM) => {
                let (archive, _) = files.get(remote, self.follow_link).await?;
                Ok(pass_on(archive, tokio::io::stdout()).await??)
            }
            (Direction::Out, local) => self.download(files, remote, local).await,
        }
    }

    async fn upload(self, files: Files<'_>, source: &str, destination: &str) -> Result<()> {
        let unreadable = || format!("cannot read {source}");
        let root = if self.follow_link { Path::new(source).canonicalize() } else { Ok(source.into()) };
        let root = root.with_context(unreadable)?;
        let kind = Kind::of(&root.symlink_metadata().with_context(unreadable)?);
        let (destination, existing) = files.resolve(destination).await?;
        let Plan { directory, name } = Plan::new(source, kind, &destination, existing)?;
        let (writer, reader) = pipe::pipe()?;
        let writer = BufWriter::with_capacity(BUFFER_BYTES, File::from(writer.into_blocking_fd()?));
        let packed = spawn_blocking(move || pack::pack(&root, name.as_deref(), self.archive, writer));
        let sent = files.put(&directory, chunks(reader)).await;
        // A file that cannot be read ends the archive early, and a refusal closes the pipe.
        match packed.await? {
            Err(error) if !crate::is_broken_pipe(&error) => Err(error),
            _ => sent,
        }
    }

    async fn download(self, files: Files<'_>, source: &str, destination: &str) -> Result<()> {
        let (archive, kind) = files.get(source, self.follow_link).await?;
        let (destination, existing) = resolve_locally(destination)?;
        let plan = Plan::new(source, kind, &destination, existing)?;
        ensure!(
            Path::new(&plan.directory).is_dir(),
            "the directory {} does not exist: create it",
            plan.directory
        );
        let (writer, reader) = pipe::pipe()?;
        let reader = BufReader::with_capacity(BUFFER_BYTES, File::from(reader.into_blocking_fd()?));
        let unpacked = spawn_blocking(move || unpack::unpack(reader, &plan, self.archive));
        let received = pass_on(archive, writer).await;
        let unpacked = unpacked.await?;
        // The pipe is closed early only if the unpacking has ended, whose result says why.
        received.and(unpacked)
    }
}

/// The files of one container.
#[derive(Clone, Copy)]
struct Files<'a> {
    api: &'a EngineApi,
    container: &'a str,
}

impl Files<'_> {
    async fn get(self, path: &str, follow_link: bool) -> Result<(Response, Kind)> {
        let get = async |path: &str| {
            let archive =
                self.api.get(&["containers", self.container, "archive"]).query("path", path).send().await?;
            Stat::read(&archive).map(|stat| (archive, stat))
        };
        let (mut archive, mut stat) = get(path).await?;
        if let Some(target) = stat.link_target.take().filter(|_| follow_link) {
            (archive, stat) = get(&target).await?;
        }
        Ok((archive, stat.kind))
    }

    async fn put(self, directory: &str, archive: impl Stream<Item = Vec<u8>> + Send + 'static) -> Result<()> {
        let request = self.api.put(&["containers", self.container, "archive"]).query("path", directory);
        request.query("noOverwriteDirNonDir", true).archive(archive).call().await
    }

    /// Returns the place to which a destination leads, and what is there.
    async fn resolve(self, path: &str) -> Result<(String, Option<Kind>)> {
        match self.stat(path).await? {
            Some(Stat { link_target: Some(target), .. }) => {
                let kind = self.stat(&target).await?.map(|stat| stat.kind);
                Ok((target, kind))
            }
            stat => Ok((path.into(), stat.map(|stat| stat.kind))),
        }
    }

    async fn stat(self, path: &str) -> Result<Option<Stat>> {
        match self.api.head(&["containers", self.container, "archive"]).query("path", path).send().await {
            Ok(answer) => Stat::read(&answer).map(Some),
            // This answer has no message. If more is wrong than a missing file, the answer to the upload says it.
            Err(error) if error.is::<Refused>() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl Stat {
    fn read(answer: &Response) -> Result<Self> {
        let json = answer.header(STAT_HEADER).and_then(|header| STANDARD.decode(header).ok());
        let stat = json.and_then(|json| serde_json::from_slice::<PathStat>(&json).ok());
        let stat = stat.context("the daemon's answer does not describe the path")?;
        let is_directory = stat.mode & DIRECTORY_BIT != 0;
        Ok(Self {
            kind: if is_directory { Kind::Directory } else { Kind::File },
            link_target: docker_json::non_empty(stat.link_target),
        })
    }
}

/// Like `Files::resolve`, on this machine.
fn resolve_locally(path: &str) -> Result<(String, Option<Kind>)> {
    let metadata = match Path::new(path).metadata() {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((path.into(), None)),
        Err(error) => return Err(error).with_context(|| format!("cannot write {path}")),
    };
    // A device such as /dev/null would be replaced, and not written.
    ensure!(
        metadata.is_dir() || metadata.is_file(),
        "{path} is neither a file nor a directory: name another path"
    );
    if !Path::new(path).is_symlink() {
        return Ok((path.into(), Some(Kind::of(&metadata))));
    }
    let target = Path::new(path).canonicalize().with_context(|| format!("cannot write {path}"))?;
    let target = target.to_str().with_context(|| format!("{path} leads to a path that is not UTF-8"))?;
    Ok((target.into(), Some(Kind::of(&metadata))))
}

/// Writes the body of `answer` to `output`. The inner error is that of the output.
async fn pass_on(mut answer: Response, mut output: impl AsyncWrite + Unpin) -> Result<io::Result<()>> {
    while let Some(chunk) = answer.chunk().await? {
        if let Err(error) = output.write_all(&chunk).await {
            return Ok(Err(error));
        }
    }
    Ok(output.flush().await)
}
