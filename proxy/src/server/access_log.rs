//! Writes one line of JSON for each request that an `observation` chooses to log.
//!
//! Invariant: a slow or full disk loses lines, and never delays a request.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::JoinHandle;

use access_log::{FILE, PREVIOUS_FILE, Record};
use tokio::time::Instant;

const MAX_FILE_BYTES: u64 = 64 << 20;
const MAX_QUEUED_LINES: usize = 8192;

#[derive(Clone)]
pub struct AccessLog(SyncSender<String>);

impl AccessLog {
    /// The thread ends when all clones of the log are dropped.
    pub fn start(directory: PathBuf) -> (Self, JoinHandle<()>) {
        let (sender, lines) = mpsc::sync_channel(MAX_QUEUED_LINES);
        (Self(sender), std::thread::spawn(move || write_all(&directory, &lines)))
    }

    /// `start` is the arrival of the request.
    pub fn entry(&self, record: Record, start: Instant) -> Box<Entry> {
        Box::new(Entry { log: self.clone(), record, start, bytes: 0 })
    }
}

fn write_all(directory: &Path, lines: &Receiver<String>) {
    while let Ok(mut batch) = lines.recv() {
        batch.extend(lines.try_iter().take(MAX_QUEUED_LINES));
        let _ = append(directory, &batch);
    }
}

/// The file is opened for each batch, since another proxy or logrotate may have moved it.
fn append(directory: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().create(true).append(true).open(directory.join(FILE))?;
    file.write_all(text.as_bytes())?;
    if file.metadata()?.len() > MAX_FILE_BYTES {
        fs::rename(directory.join(FILE), directory.join(PREVIOUS_FILE))?;
    }
    Ok(())
}

/// An entry is written when it is dropped.
pub struct Entry {
    log: AccessLog,
    pub record: Record,
    start: Instant,
    /// The size of the response's body so far.
    pub bytes: usize,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.record.bytes = self.bytes as u64;
        self.record.duration_ms = self.start.elapsed().as_micros() as f64 / 1000.0;
        let _ = self.log.0.try_send(self.record.to_line());
    }
}
