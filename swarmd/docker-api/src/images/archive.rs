//! Loads and saves archives of images. Neither is held in memory.

use std::time::Duration;

use async_stream::stream;
use bytes::Bytes;
use docker_json::answer::image::Message;
use engine::Engine;
use futures_util::StreamExt;
use http::StatusCode;
use http::header::CONTENT_LENGTH;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use proto::with_causes;
use tokio::io::{AsyncWriteExt, DuplexStream};

use super::{check_platform, progress};
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

const BUFFER_BYTES: usize = 256 << 10;
/// The longest pause in an archive. In `docker save | docker load`, the first byte takes as long as the whole export.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10 * 60);
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

/// The engine limits the size by the free space of the disk.
pub async fn load(engine: &Engine, mut request: Request) -> Answer {
    check_platform(&request)?;
    let loading = receive(&mut request, |archive| async { Ok(engine.images.load(Box::new(archive)).await?) });
    let message = |name: String| {
        let kind = if name.starts_with("sha256:") { "image ID" } else { "image" };
        Message::line(&format!("Loaded {kind}: {name}"))
    };
    let messages = match Box::pin(loading).await {
        Ok(loaded) => loaded.into_iter().map(message).collect(),
        // SDKs look for the faults of an archive in the stream.
        Err(error) => vec![Message::error(error.message)],
    };
    Ok(progress::lines(futures_util::stream::iter(messages)))
}

/// Passes the body to `consume`. After an error of that, the rest is still read for a while, since many clients see no answer
/// before they have sent all.
pub async fn receive<T, F: Future<Output = Result<T, Error>>>(
    request: &mut Request,
    consume: impl FnOnce(DuplexStream) -> F,
) -> Result<T, Error> {
    let mut body = request.body.take().ok_or_else(|| Error::invalid("the request has no archive"))?;
    let (writer, reader) = tokio::io::duplex(BUFFER_BYTES);
    let outcome = tokio::try_join!(forward(&mut body, writer), consume(reader));
    if outcome.is_err() {
        let discarding = async { while let Some(Ok(_)) = body.frame().await {} };
        let _ = tokio::time::timeout(DISCARD_TIMEOUT, discarding).await;
    }
    outcome.map(|((), consumed)| consumed)
}

async fn forward(body: &mut Incoming, mut writer: DuplexStream) -> Result<(), Error> {
    let stalled = |_| {
        Error::new(
            StatusCode::REQUEST_TIMEOUT,
            format!("no more of the archive arrived within {IDLE_TIMEOUT:?}"),
        )
    };
    while let Some(frame) = tokio::time::timeout(IDLE_TIMEOUT, body.frame()).await.map_err(stalled)? {
        let frame = frame.map_err(|error| Error::invalid(format!("cannot read the archive: {error}")))?;
        // If the engine has stopped reading, its own error says why.
        if writer.write_all(&frame.into_data().unwrap_or_default()).await.is_err() {
            break;
        }
    }
    Ok(())
}

pub async fn save(engine: &Engine, names: &[&str], request: &Request) -> Answer {
    check_platform(request)?;
    if names.is_empty() {
        return Err(Error::invalid("invalid names: name at least one image"));
    }
    let archive = engine.images.save(names).await?;
    let mut chunks = archive.chunks;
    let parts = stream! {
        while let Some(chunk) = chunks.next().await {
            match chunk {
                Ok(chunk) => yield Bytes::from(chunk),
                Err(error) => tracing::warn!(error = with_causes(&error), "cannot save an image"),
            }
        }
    };
    let mut response = response::stream("application/x-tar", parts);
    // An error ends the chunks. The client notices that by the length.
    response.headers_mut().insert(CONTENT_LENGTH, archive.size_bytes.into());
    Ok(response)
}
