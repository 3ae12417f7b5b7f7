//! Copies files out of containers and into them, and lists their changes.

use std::fs::Metadata;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use docker_json::answer::process as json;
use engine::Engine;
use engine::container::Container;
use engine::exec::{Change, Download, ExtractOptions, PathStat, Target};
use engine::logs::live::STALL_TIMEOUT;
use futures_util::{TryStreamExt, stream};
use http::{HeaderValue, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::sync::mpsc;

use super::target;
use crate::containers::is_task;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer, Response};

const QUEUED_PARTS: usize = 4;

pub async fn stat(engine: &Engine, container: &Container, request: Request) -> Answer {
    let stat = engine.exec.stat(&with_volumes(engine, container).await?, path(&request)?).await?;
    Ok(with_stat(response::empty(StatusCode::OK), &stat))
}

pub async fn download(engine: &Engine, container: &Container, request: Request) -> Answer {
    let (stat, download) =
        engine.exec.download(&with_volumes(engine, container).await?, path(&request)?).await?;
    Ok(with_stat(archive(download), &stat))
}

pub async fn export(engine: &Engine, container: &Container) -> Answer {
    Ok(archive(engine.exec.export(&target(container)).await?))
}

pub async fn upload(engine: &Engine, container: &Container, mut request: Request) -> Answer {
    let target = with_volumes(engine, container).await?;
    let options = ExtractOptions {
        keep_kinds: request.flag("noOverwriteDirNonDir"),
        to_container_user: request.flag("copyUIDGID"),
    };
    let (body, (sender, parts)) = (request.body.take(), mpsc::channel(QUEUED_PARTS));
    let path = path(&request)?;
    // The body is read to its end also after an error, since a client that is still sending would not see the answer.
    let (received, extracted) =
        tokio::join!(receive(body, sender), engine.exec.upload(&target, path, options, parts));
    received?;
    extracted?;
    Ok(response::empty(StatusCode::OK))
}

pub async fn changes(engine: &Engine, container: &Container) -> Answer {
    let changes = engine.exec.changes(&target(container)).await?;
    Ok(response::list(changes.into_iter().map(|(path, change)| {
        let kind = match change {
            Change::Modified => 0,
            Change::Added => 1,
            Change::Deleted => 2,
        };
        json::Change { path: path.to_string_lossy().into(), kind }
    })))
}

/// Mounts the volumes of a container that has stopped, so that a copy reaches them.
async fn with_volumes(engine: &Engine, container: &Container) -> Result<Target, Error> {
    if !is_task(container) {
        engine.containers.open_volumes(&container.id).await?;
    }
    Ok(target(container))
}

/// Spaces at its ends are a part of the path.
fn path(request: &Request) -> Result<&str, Error> {
    let path = request.query.iter().find(|(name, path)| name == "path" && !path.is_empty());
    path.map(|(_, path)| path.as_str()).ok_or_else(|| Error::invalid("bad parameter: path cannot be empty"))
}

async fn receive(body: Option<Incoming>, parts: mpsc::Sender<Vec<u8>>) -> Result<(), Error> {
    let Some(mut body) = body else { return Ok(()) };
    let stalled = |_| {
        Error::new(
            StatusCode::REQUEST_TIMEOUT,
            format!("no part of the archive arrived within {STALL_TIMEOUT:?}"),
        )
    };
    while let Some(frame) = tokio::time::timeout(STALL_TIMEOUT, body.frame()).await.map_err(stalled)? {
        let frame = frame.map_err(|error| Error::invalid(format!("cannot read the archive: {error}")))?;
        // The extraction may have ended.
        let _ = parts.send(frame.into_data().unwrap_or_default().into()).await;
    }
    Ok(())
}

fn archive(mut download: Download) -> Response {
    let parts = stream::poll_fn(move |context| download.poll_recv(context));
    response::fallible_stream("application/x-tar", parts.map_ok(Bytes::from))
}

fn with_stat(mut response: Response, PathStat { name, metadata, link_target }: &PathStat) -> Response {
    let stat = json::PathStat {
        name: name.clone(),
        size: metadata.len(),
        mode: go_mode(metadata),
        mtime: docker_json::timestamp(metadata.modified().unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH)),
        link_target: link_target.as_ref().map(|target| target.to_string_lossy().into()).unwrap_or_default(),
    };
    let value =
        HeaderValue::try_from(STANDARD.encode(response::line(&stat, ""))).expect("base64 is plain ASCII");
    response.headers_mut().insert("x-docker-container-path-stat", value);
    response
}

/// The API has the bits of Go's `fs.FileMode`.
fn go_mode(metadata: &Metadata) -> u32 {
    let (kind, mode) = (metadata.file_type(), metadata.mode());
    let bits = [
        (31, kind.is_dir()),
        (27, kind.is_symlink()),
        (26, kind.is_block_device() || kind.is_char_device()),
        (25, kind.is_fifo()),
        (24, kind.is_socket()),
        (23, mode & 0o4000 != 0),
        (22, mode & 0o2000 != 0),
        (21, kind.is_char_device()),
        (20, mode & 0o1000 != 0),
    ];
    bits.into_iter().fold(mode & 0o777, |all, (bit, is_set)| all | u32::from(is_set) << bit)
}
