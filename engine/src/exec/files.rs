//! Copies files out of a container and into it.
//!
//! The work is done by a thread whose root directory is the container's, so all paths here are those of the container.

use std::fs::Metadata;
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::{Error, ExtractOptions, Processes, Target, archive, extract};
use crate::logs::live::STALL_TIMEOUT;
use crate::runtime::View;

const PART_BYTES: usize = 64 << 10;
const QUEUED_PARTS: usize = 4;

/// The parts of a tar archive. It ends with an error if it is incomplete.
pub type Download = mpsc::Receiver<io::Result<Vec<u8>>>;

#[derive(Debug)]
pub struct PathStat {
    /// The last part of the path; `.` if that asks for the contents of a directory.
    pub name: String,
    /// Symlinks are not followed, unless the path ends with `/` or `/.`.
    pub metadata: Metadata,
    /// The final target of a symlink.
    pub link_target: Option<PathBuf>,
}

impl Processes {
    pub async fn stat(&self, target: &Target, path: &str) -> Result<PathStat, Error> {
        let owned = path.to_owned();
        let found =
            self.runtime.file_systems.with_files(&target.id, View::WithMounts, move |_| stat(&owned)).await?;
        found.map_err(target.file_error("read", path))
    }

    pub async fn download(&self, target: &Target, path: &str) -> Result<(PathStat, Download), Error> {
        let download = self.pack(target, View::WithMounts, path, None).await?;
        target.events.publish(&self.events, "archive-path", &[]);
        Ok(download)
    }

    /// All files of the container, without those of its volumes.
    pub async fn export(&self, target: &Target) -> Result<Download, Error> {
        let (_, download) = self.pack(target, View::RootOnly, "/", Some("")).await?;
        target.events.publish(&self.events, "export", &[]);
        Ok(download)
    }

    /// Extracts the tar archive that comes from `parts` into the directory `path`.
    pub async fn upload(
        &self,
        target: &Target,
        path: &str,
        options: ExtractOptions,
        parts: mpsc::Receiver<Vec<u8>>,
    ) -> Result<(), Error> {
        let directory = Path::new("/").join(path);
        let reader = PartReader { parts, current: io::Cursor::default() };
        let permit = self.runtime.barriers.permit(&target.id).await?;
        let extracted = self.runtime.file_systems.with_files(&target.id, View::WithMounts, move |settings| {
            let _permit = permit;
            extract::extract(reader, &directory, options, settings.owner)
        });
        extracted.await?.map_err(target.file_error("copy to", path))?;
        target.events.publish(&self.events, "extract-to-dir", &[]);
        Ok(())
    }

    /// `name` renames `path` in the archive.
    async fn pack(
        &self,
        target: &Target,
        view: View,
        path: &str,
        name: Option<&'static str>,
    ) -> Result<(PathStat, Download), Error> {
        let ((report, found), (parts, download)) = (oneshot::channel(), mpsc::channel(QUEUED_PARTS));
        let ((report_failure, failure), owned) = (oneshot::channel(), path.to_owned());
        let writer = PartWriter { parts, runtime: Handle::current() };
        let work = move |_| {
            let found = stat(&owned);
            let name = found.as_ref().ok().map(|found| name.unwrap_or(&found.name).to_owned());
            if let (Ok(()), Some(name)) = (report.send(found), name) {
                writer.send_archive(&Path::new("/").join(owned), &name);
            }
        };
        let (runtime, id) = (self.runtime.clone(), target.id.clone());
        self.spawn(async move {
            // The client may have left.
            let _ = report_failure.send(runtime.file_systems.with_files(&id, view, work).await);
        });
        if let Ok(found) = found.await {
            return Ok((found.map_err(target.file_error("read", path))?, download));
        }
        failure.await.unwrap_or(Ok(()))?;
        Err(target.file_error("read", path)(ErrorKind::Interrupted.into()))
    }
}

impl Target {
    pub(super) fn file_error(&self, action: &'static str, path: &str) -> impl FnOnce(io::Error) -> Error {
        let id = self.id.clone();
        let name = self.name.clone();
        let path = path.to_owned();

        move |source| match source.kind() {
            ErrorKind::NotFound => Error::NoSuchFile { path, id, name },
            // Clients look for these words in lower case.
            ErrorKind::NotADirectory if source.raw_os_error().is_some() => {
                Error::File { action, path, name, source: ErrorKind::NotADirectory.into() }
            }
            _ => Error::File { action, path, name, source },
        }
    }
}

fn stat(given: &str) -> io::Result<PathStat> {
    let path = Path::new("/").join(given);
    let metadata = path.symlink_metadata()?;
    let name = match given.trim_end_matches('/').rsplit('/').next() {
        None | Some("") => "/",
        Some("..") => ".",
        Some(name) => name,
    };
    let dangling = |_| path.read_link().map(|target| path.parent().unwrap_or(&path).join(target));
    let link_target = metadata.is_symlink().then(|| path.canonicalize().or_else(dangling)).transpose()?;
    Ok(PathStat { name: name.to_owned(), metadata, link_target })
}

struct PartWriter {
    parts: mpsc::Sender<io::Result<Vec<u8>>>,
    runtime: Handle,
}

impl PartWriter {
    fn send_archive(self, path: &Path, name: &str) {
        // The room for the error is reserved first: a client that has stalled must not take a part of the archive for all of it.
        let Ok(last) = self.parts.clone().try_reserve_owned() else { return };
        let mut writer = BufWriter::with_capacity(PART_BYTES, self);
        if let Err(error) = archive::write(path, name, &mut writer).and_then(|()| writer.flush()) {
            drop(writer.into_parts());
            last.send(Err(error));
        }
    }
}

impl Write for PartWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let sent = self.runtime.block_on(self.parts.send_timeout(Ok(data.to_vec()), STALL_TIMEOUT));
        sent.map(|()| data.len()).map_err(|_| io::Error::other("the client takes no more data"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct PartReader {
    parts: mpsc::Receiver<Vec<u8>>,
    current: io::Cursor<Vec<u8>>,
}

impl Read for PartReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.current.read(buffer)?;
            if length > 0 || buffer.is_empty() {
                return Ok(length);
            }
            let Some(part) = self.parts.blocking_recv() else { return Ok(0) };
            self.current = io::Cursor::new(part);
        }
    }
}
