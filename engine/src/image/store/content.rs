//! Reads and writes blobs in containerd's content store. containerd verifies a blob only when it is written.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use async_stream::try_stream;
use containerd_api::content::{
    DeleteContentRequest, Info, InfoRequest, ReadContentRequest, UpdateRequest, WriteAction,
    WriteContentRequest, WriteContentResponse,
};
use futures_util::Stream;
use prost_types::FieldMask;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::Error;
use crate::containerd::lease::Lease;
use crate::containerd::{Client, failed, or_absent};
use crate::image::manifest::{self, DOCUMENT_BYTES};

pub(crate) type Labels = HashMap<String, String>;

/// Bytes of a blob in one message. containerd accepts messages of up to 16 MiB.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;
/// The actions in error messages.
const READ: &str = "read image data";
const WRITE: &str = "store image data";

/// A blob that is being written. If it is dropped before [`commit`](Self::commit), containerd removes the unfinished
/// data with the lease.
pub(crate) struct Ingest {
    requests: mpsc::Sender<WriteContentRequest>,
    responses: Streaming<WriteContentResponse>,
    template: WriteContentRequest,
    /// Another writer has stored the blob since this one was opened.
    is_stored: bool,
}

impl Ingest {
    /// `None` if the blob exists already. The client's lease protects it then.
    pub(crate) async fn open(client: &Client, digest: &str, size: u64) -> Result<Option<Self>, Error> {
        let ingest = Self::open_unless_stored(client, digest, size).await?;
        if ingest.is_none()
            && !is_large_and_whole(client, digest, size).await
            && discard_if_damaged(client, digest).await?
        {
            return Self::open_unless_stored(client, digest, size).await;
        }
        Ok(ingest)
    }

    async fn open_unless_stored(client: &Client, digest: &str, size: u64) -> Result<Option<Self>, Error> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        // Each writer needs another name, since containerd allows one writer for a name at a time.
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let template = WriteContentRequest {
            action: WriteAction::Stat.into(),
            r#ref: format!("swarm-{}-{count}-{digest}", std::process::id()),
            total: size.try_into().unwrap_or(i64::MAX),
            expected: digest.to_owned(),
            ..WriteContentRequest::default()
        };
        let (requests, receiver) = mpsc::channel(1);
        let first = requests.send(template.clone());
        first.await.expect("the receiver is right here");
        let opened = async {
            let mut responses = client.content().write(ReceiverStream::new(receiver)).await?.into_inner();
            responses.message().await?;
            Ok::<_, Status>(responses)
        };
        match opened.await {
            Ok(responses) => Ok(Some(Self { requests, responses, template, is_stored: false })),
            Err(status) if status.code() == Code::AlreadyExists => Ok(None),
            Err(status) => Err(failed(WRITE)(status)),
        }
    }

    pub(crate) fn offset(&self) -> u64 {
        self.template.offset.try_into().unwrap_or(0)
    }

    pub(crate) async fn write(&mut self, data: Vec<u8>) -> Result<(), Error> {
        let length = i64::try_from(data.len()).expect("a chunk is far smaller");
        let request =
            WriteContentRequest { action: WriteAction::Write.into(), data, ..self.template.clone() };
        if !self.is_stored {
            match self.exchange(request).await {
                Err(status) if status.code() == Code::AlreadyExists => self.is_stored = true,
                written => written.map_err(failed(WRITE))?,
            }
        }
        self.template.offset += length;
        Ok(())
    }

    /// Fails if the digest does not match.
    pub(crate) async fn commit(mut self, client: &Client, labels: Labels) -> Result<(), Error> {
        if self.is_stored {
            // The client's lease protects the blob only once it was opened with it.
            let size = self.template.total.try_into().unwrap_or(0);
            return match Self::open_unless_stored(client, &self.template.expected, size).await? {
                None => Ok(()),
                Some(_) => Err(failed(WRITE)(Status::unavailable("the blob was removed meanwhile"))),
            };
        }
        let request =
            WriteContentRequest { action: WriteAction::Commit.into(), labels, ..self.template.clone() };
        match self.exchange(request).await {
            Err(status) if status.code() != Code::AlreadyExists => Err(failed(WRITE)(status)),
            _ => Ok(()),
        }
    }

    async fn exchange(&mut self, request: WriteContentRequest) -> Result<(), Status> {
        // If the channel is closed, the call has ended, and its answer has the reason.
        let _ = self.requests.send(request).await;
        let answer = self.responses.message().await?;
        answer.map(drop).ok_or_else(|| Status::unavailable("the write ended early"))
    }
}

/// Recognises containerd's refusal to commit a blob whose content does not have the expected digest.
pub(super) fn has_other_digest(error: &Error) -> bool {
    matches!(error, Error::Containerd { reason, .. } if reason.contains("unexpected commit digest"))
}

/// Stores a document and returns its digest.
pub(crate) async fn put(client: &Client, document: &[u8], labels: Labels) -> Result<String, Error> {
    let digest = manifest::digest(document);
    if let Some(mut ingest) = Ingest::open(client, &digest, document.len() as u64).await? {
        ingest.write(document.to_vec()).await?;
        ingest.commit(client, labels).await?;
    }
    Ok(digest)
}

/// `None` if there is no such blob, or if it is damaged.
pub(super) async fn get(client: &Client, digest: &str) -> Result<Option<Vec<u8>>, Error> {
    let document = read(client, ReadContentRequest { digest: digest.to_owned(), offset: 0, size: 0 }).await?;
    Ok(document.filter(|document| manifest::is_digest_of(digest, document)))
}

/// Each new version of an image meets its large base layers again, so only their last byte is read.
async fn is_large_and_whole(client: &Client, digest: &str, size: u64) -> bool {
    let offset = i64::try_from(size).unwrap_or(i64::MAX) - 1;
    let request = ReadContentRequest { digest: digest.to_owned(), offset, size: 1 };
    size > CHUNK_BYTES as u64 && matches!(read(client, request).await, Ok(Some(last)) if last.len() == 1)
}

/// Returns true if the blob is missing now, so that it can be stored again. Only the blob's own digest
/// decides: a manifest that lies about a size must not remove the layer of another image.
pub(super) async fn discard_if_damaged(client: &Client, digest: &str) -> Result<bool, Error> {
    if !digest.starts_with("sha256:") || Box::pin(actual_digest(client, digest)).await? == digest {
        return Ok(false);
    }

    let request = DeleteContentRequest { digest: digest.to_owned() };
    if or_absent(client.content().delete(request).await).map_err(failed(WRITE))?.is_some() {
        tracing::warn!(digest, "removed a damaged blob of an image");
        // Until containerd has deleted the file, it would take it for the next copy.
        Box::pin(async { Lease::take(client).await?.release_and_collect().await }).await?;
    }
    Ok(true)
}

async fn actual_digest(client: &Client, digest: &str) -> Result<String, Error> {
    let mut hash = Sha256::new();
    for offset in (0..).step_by(CHUNK_BYTES) {
        let request = ReadContentRequest { digest: digest.to_owned(), offset, size: CHUNK_BYTES as i64 };
        let chunk = read(client, request).await?.unwrap_or_default();
        hash.update(&chunk);
        if chunk.len() < CHUNK_BYTES {
            break;
        }
    }
    Ok(manifest::digest_text(&hash.finalize()))
}

/// Reads a blob of any size from the byte `start` on. Each chunk is a request of its own: an answer that waits for a slow
/// reader would fill the window of the connection, which all requests to containerd share.
pub(super) fn chunks(
    client: Client,
    blob: manifest::Descriptor,
    start: u64,
) -> impl Stream<Item = Result<Vec<u8>, Error>> + Send {
    let [start, size] = [start, blob.size].map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
    try_stream! {
        for offset in (start..size).step_by(CHUNK_BYTES) {
            let size = (size - offset).min(CHUNK_BYTES as i64);
            let chunk = read(&client, ReadContentRequest { digest: blob.digest.clone(), offset, size }).await?;
            let incomplete = || Error::Containerd { action: READ, reason: format!("{} is incomplete", blob.digest) };
            yield chunk.filter(|chunk| chunk.len() as i64 == size).ok_or_else(incomplete)?;
        }
    }
}

async fn read(client: &Client, request: ReadContentRequest) -> Result<Option<Vec<u8>>, Error> {
    let digest = request.digest.clone();
    let mut document = Vec::new();
    let mut stream = match client.content().read(request).await {
        Ok(response) => response.into_inner(),
        Err(status) if status.code() == Code::NotFound => return Ok(None),
        Err(status) => return Err(failed(READ)(status)),
    };
    loop {
        match stream.message().await {
            Ok(Some(chunk)) => document.extend(chunk.data),
            Ok(None) => return Ok(Some(document)),
            Err(status) if status.code() == Code::NotFound => return Ok(None),
            Err(status) => return Err(failed(READ)(status)),
        }
        if document.len() > DOCUMENT_BYTES {
            return Err(Error::Containerd { action: READ, reason: format!("{digest} is too big") });
        }
    }
}

/// Empty if there is no such blob.
pub(super) async fn labels(client: &Client, digest: &str) -> Result<Labels, Error> {
    let request = InfoRequest { digest: digest.to_owned() };
    let answer = or_absent(client.content().info(request).await).map_err(failed(READ))?;
    Ok(answer.and_then(|answer| answer.into_inner().info).unwrap_or_default().labels)
}

/// Sets one label of a blob.
pub(super) async fn label(client: &Client, digest: &str, key: String, value: &str) -> Result<(), Error> {
    let paths = vec![format!("labels.{key}")];
    let labels = Labels::from([(key, value.to_owned())]);
    let info = Info { digest: digest.to_owned(), labels, ..Info::default() };
    let request = UpdateRequest { info: Some(info), update_mask: Some(FieldMask { paths }) };
    client.content().update(request).await.map_err(failed(WRITE)).map(drop)
}
