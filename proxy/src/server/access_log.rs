//! Writes one line of JSON for each request of a route with the option `log`.
//!
//! Invariant: a slow or full disk loses lines, and never delays a request.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::JoinHandle;
use std::time::{Instant, SystemTime};

use http::header::USER_AGENT;
use http::uri::Authority;
use http::{Request, StatusCode};
use proto::printable::abridged_to;
use proto::with_causes;
use serde_json::{Value, json};

use super::backend::TaskFailure;
use super::client::Client;
use super::table::Target;

const FILE: &str = "access.log";
const PREVIOUS_FILE: &str = "access.log.1";
const MAX_FILE_BYTES: u64 = 64 << 20;
const MAX_QUEUED_LINES: usize = 8192;

/// nginx's status for a client that has not waited for the response.
const CLIENT_CLOSED: u16 = 499;

#[derive(Clone)]
pub struct AccessLog(SyncSender<String>);

impl AccessLog {
    /// The thread ends when all clones of the log are dropped.
    pub fn start(directory: PathBuf) -> (Self, JoinHandle<()>) {
        let (sender, lines) = mpsc::sync_channel(MAX_QUEUED_LINES);
        (Self(sender), std::thread::spawn(move || write_all(&directory, &lines)))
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

/// It is written when it is dropped.
pub struct Entry {
    log: AccessLog,
    fields: Value,
    start: Instant,
    /// The size of the response's body so far.
    pub bytes: usize,
}

impl Entry {
    /// The query is left out, because it often contains tokens.
    pub fn begin<B>(
        log: &AccessLog,
        client: &Client,
        target: &Target,
        authority: &Authority,
        request: &Request<B>,
    ) -> Box<Self> {
        let short = |text: &str| abridged_to(text, 500).into_owned();
        let fields = json!({
            "time": humantime::format_rfc3339_millis(SystemTime::now()).to_string(),
            "client": client.address,
            "method": short(request.method().as_str()),
            "host": short(authority.host()),
            "path": short(request.uri().path()),
            "user_agent": request.headers().get(USER_AGENT).and_then(|it| it.to_str().ok()).map(short),
            "service": target.service.name,
            "status": CLIENT_CLOSED,
        });
        Box::new(Self { log: log.clone(), fields, start: Instant::now(), bytes: 0 })
    }

    pub fn failed(&mut self, failure: &TaskFailure) {
        self.fields["failed_task"] = failure.backend.task.as_str().into();
        self.fields["cause"] = failure.error.cause().label().into();
        self.fields["error"] = with_causes(&failure.error).into();
    }

    pub fn answered(&mut self, status: StatusCode, task: Option<&str>) {
        self.fields["status"] = status.as_u16().into();
        self.fields["task"] = task.into();
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.fields["bytes"] = self.bytes.into();
        self.fields["duration_ms"] = (self.start.elapsed().as_micros() as f64 / 1000.0).into();
        let _ = self.log.0.try_send(format!("{}\n", self.fields));
    }
}
