//! Sends snapshots of the store to clients and receives them, in parts.
//!
//! The store defines the format. Snapshots are written and read on a thread of their own and one at a time, as each may
//! take hundreds of megabytes. When the daemon stops, it aborts these threads and waits for them.

use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;

use proto::local::{InspectSnapshotResponse, SaveSnapshotResponse};
use raft_store::Store;
use raft_store::backup::Backup;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::{Status, Streaming};
use zeroize::Zeroizing;

use crate::error::Error;

/// The largest size of a part.
const PART_BYTES: usize = 256 << 10;
/// The number of parts that are buffered between the thread and the client.
const BUFFERED_PARTS: usize = 8;
/// The largest snapshot that is read.
const MAX_BYTES: u64 = 4 << 30;

pub type Parts = ReceiverStream<Result<SaveSnapshotResponse, Status>>;

/// A message with a part of a file.
pub trait Part {
    fn into_data(self) -> Vec<u8>;
}

#[derive(Clone)]
pub struct Snapshots {
    scratch: PathBuf,
    /// Held while a snapshot is written or read.
    lock: Arc<Mutex<()>>,
    threads: TaskTracker,
    stop: CancellationToken,
}

impl Snapshots {
    /// `stop` aborts what is under way.
    pub fn new(scratch: PathBuf, stop: CancellationToken) -> Self {
        Self { scratch, lock: Arc::default(), threads: TaskTracker::new(), stop }
    }

    /// Waits for the threads to end, after `stop`.
    pub async fn wait(&self) {
        self.threads.close();
        self.threads.wait().await;
    }

    /// Begins to write a snapshot of `store`.
    pub async fn save(&self, store: Store, passphrase: Zeroizing<String>) -> Parts {
        self.send(move |out| Backup::write(&store, &passphrase, out)).await
    }

    /// Sends the output of `write`. The stream ends with an error unless it is complete.
    async fn send(&self, write: impl FnOnce(&mut Outgoing) -> io::Result<()> + Send + 'static) -> Parts {
        let (parts, stream) = mpsc::channel(BUFFERED_PARTS);
        // A slow client leaves no other room in the channel.
        let room_for_error = parts.clone().try_reserve_owned().expect("a new channel is empty");
        let lock = self.lock().await;
        let mut outgoing = Outgoing { parts, stop: self.stop.clone(), runtime: Handle::current() };
        // The thread ends with the stream at the latest, since it cannot send any more then.
        self.threads.spawn_blocking(move || {
            let _lock = lock;
            if write(&mut outgoing).is_err() {
                room_for_error.send(Err(Status::aborted(
                    "swarmd stopped before the snapshot was complete: save it again",
                )));
            }
        });
        ReceiverStream::new(stream)
    }

    /// Reads a snapshot whose first part has been received.
    pub async fn read<T: Part>(
        &self,
        passphrase: Zeroizing<String>,
        first: Vec<u8>,
        mut rest: Streaming<T>,
    ) -> Result<Backup, Status> {
        let (parts, stream) = mpsc::channel(BUFFERED_PARTS);
        let (lock, scratch) = (self.lock().await, self.scratch.clone());
        let reading = self.threads.spawn_blocking(move || {
            let _lock = lock;
            let incoming = Incoming { parts: stream, part: io::Cursor::new(first) };
            Backup::read(&mut incoming.take(MAX_BYTES), &passphrase, &scratch)
        });
        while let Some(part) = rest.message().await? {
            // The reader has failed, and says below why.
            if parts.send(part.into_data()).await.is_err() {
                break;
            }
        }
        drop(parts);
        let read = reading.await.map_err(|error| Status::internal(error.to_string()))?;
        Ok(read.map_err(Error::from)?)
    }

    async fn lock(&self) -> OwnedMutexGuard<()> {
        self.lock.clone().lock_owned().await
    }
}

pub fn describe(backup: &Backup, passphrase: &str) -> InspectSnapshotResponse {
    let view = backup.view();
    let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    InspectSnapshotResponse {
        sealed: backup.sealed,
        taken_at: Some(backup.taken_at.into()),
        cluster_id: view.cluster().map(|cluster| cluster.id.to_string()).unwrap_or_default(),
        index: view.index(),
        managers: count(view.nodes().iter().filter(|node| node.manager.is_some()).count()),
        nodes: count(view.nodes().len()),
        services: count(view.services().len()),
        tasks: count(view.tasks().len()),
        networks: count(view.networks().len()),
        contents: manager::features::copies::recovery::contents(view, passphrase),
    }
}

struct Outgoing {
    parts: mpsc::Sender<Result<SaveSnapshotResponse, Status>>,
    stop: CancellationToken,
    runtime: Handle,
}

impl Write for Outgoing {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let data = &data[..data.len().min(PART_BYTES)];
        let part = SaveSnapshotResponse { data: data.to_vec() };
        let sent = self.runtime.block_on(self.stop.run_until_cancelled(self.parts.send(Ok(part))));
        match sent {
            Some(Ok(())) => Ok(data.len()),
            // The client has gone, or the daemon stops.
            Some(Err(_)) | None => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Incoming {
    parts: mpsc::Receiver<Vec<u8>>,
    part: io::Cursor<Vec<u8>>,
}

impl Read for Incoming {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.part.read(buffer)? {
                0 => match self.parts.blocking_recv() {
                    Some(part) => self.part = io::Cursor::new(part),
                    None => return Ok(0),
                },
                read => return Ok(read),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio_stream::StreamExt as _;

    use super::*;

    #[tokio::test]
    async fn a_slow_client_does_not_block_a_shutdown_and_learns_that_its_snapshot_is_incomplete() {
        let stop = CancellationToken::new();
        let snapshots = Snapshots::new(PathBuf::new(), stop.clone());
        let (filled, full) = oneshot::channel();
        let write = move |out: &mut Outgoing| {
            out.write_all(&vec![0; out.parts.capacity() * PART_BYTES])?;
            filled.send(out.parts.capacity()).unwrap();
            out.write_all(b"more")
        };
        let parts = snapshots.send(write).await;
        assert_eq!(full.await, Ok(0));
        stop.cancel();
        snapshots.wait().await;
        let end = parts.collect::<Result<Vec<_>, _>>().await.err();
        assert_eq!(end.map(|status| status.code()), Some(tonic::Code::Aborted));
    }
}
