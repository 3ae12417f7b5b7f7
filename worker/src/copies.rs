//! Serves the leader's commands for copies of volumes. See `docs/internals/volume-copies.md`.
//!
//! The engine does the work. This module checks each message, connects to the peer, and reports progress.

mod backups;
mod history;
mod pull;
mod side_copies;

use std::convert::Infallible;
use std::time::Duration;

use engine::Containers;
use engine::copies::{Copies, Error, Job};
use proto::copy::{Command, Event, Failure, Outcome, Progress, command, event, outcome};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::Config;
use crate::peers::Peers;

/// The least time between two reports of progress.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// The end of a command. `None`: it has nothing to report.
type Answer = Result<Option<outcome::Kind>, Failure>;

#[derive(Clone)]
pub(crate) struct Commands {
    copies: Option<Copies>,
    containers: Containers,
    peers: Peers,
}

impl Commands {
    pub fn new(config: &Config, peers: Peers) -> Self {
        Self { copies: config.engine.copies.clone(), containers: config.engine.containers.clone(), peers }
    }

    /// After `cancel`, it returns once the containers are thawed and the closing hooks have run.
    pub async fn serve(&self, command: Command, events: mpsc::Sender<Event>, cancel: CancellationToken) {
        let (progress, changes) = watch::channel(Progress::default());
        let job = Job { progress, cancel };
        let answer = tokio::select! {
            answer = Box::pin(self.run(command, &job)) => answer,
            never = report_progress(changes, &events) => match never {},
        };

        let last = match answer {
            Ok(kind) => event::Kind::Outcome(Outcome { kind }),
            Err(failure) => event::Kind::Failure(failure),
        };
        // The leader repeats a command whose tunnel has closed.
        let _ = events.send(Event { kind: Some(last) }).await;
    }

    async fn run(&self, command: Command, job: &Job) -> Answer {
        match command.kind.ok_or_else(|| refusal("this node does not know the command: upgrade it"))? {
            command::Kind::Inspect(inspect) => side_copies::inspect(self, inspect, job).await,
            command::Kind::Copy(copy) => side_copies::copy(self, copy, job).await,
            command::Kind::Receive(receive) => side_copies::receive(self, receive, job).await,
            command::Kind::Activate(activate) => side_copies::activate(self, activate).await,
            command::Kind::Retire(retire) => side_copies::retire(self, retire).await,
            command::Kind::Remove(remove) => side_copies::remove(self, remove).await,
            command::Kind::Thin(thin) => history::thin(self, thin, job).await,
            command::Kind::ListPoints(list) => history::list_points(self, list).await,
            command::Kind::Rewind(rewind) => history::rewind(self, rewind, job).await,
            command::Kind::Restic(restic) => {
                until_cancelled(job, Box::pin(backups::run(self, restic, job))).await
            }
            command::Kind::Pull(image) => until_cancelled(job, pull::pull(self, image, job)).await,
        }
    }

    fn copies(&self) -> Result<&Copies, Failure> {
        self.copies.as_ref().ok_or_else(|| refusal("this node has no volumes"))
    }
}

/// Drops `work` when the command is cancelled.
async fn until_cancelled<T>(job: &Job, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    job.cancel.run_until_cancelled(work).await.unwrap_or_else(|| Err(Error::Cancelled.into()))
}

/// A failure that no repetition of the command would change.
fn refusal(message: impl ToString) -> Failure {
    Failure { message: message.to_string(), is_transient: false }
}

async fn report_progress(mut changes: watch::Receiver<Progress>, events: &mpsc::Sender<Event>) -> Infallible {
    while changes.changed().await.is_ok() {
        let progress = *changes.borrow_and_update();
        // A closed tunnel cancels the command.
        let _ = events.send(Event { kind: Some(event::Kind::Progress(progress)) }).await;
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
    std::future::pending().await
}
