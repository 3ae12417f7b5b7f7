//! Ends the process of a container: the stop signal, the grace period, and SIGKILL.

use tokio::sync::MutexGuard;

use super::Supervisor;
use crate::container::model::GRACE;
use crate::container::standalone::registry::{Entry, Progress};
use crate::container::{Error, Status, StopOptions};
use crate::runtime::Signal;

impl Supervisor {
    pub(in crate::container::standalone) async fn resume(&self, entry: &Entry) -> Result<(), Error> {
        self.runtime.resume(&entry.id).await?;
        self.store.note(entry, |state| state.status = Status::Running).await;
        self.store.publish(entry, "unpause", &[]);
        Ok(())
    }

    pub(in crate::container::standalone) async fn stop_entry(
        &self,
        entry: &Entry,
        options: StopOptions,
    ) -> Result<bool, Error> {
        let progress = entry.lock().await?;
        match entry.status() {
            Status::Restarting => {
                self.store
                    .note(entry, |state| (state.status, state.is_stopped) = (Status::Exited, true))
                    .await;
                return Ok(true);
            }
            // A full disk must not prevent a stop.
            Status::Running | Status::Paused => self.store.note(entry, |state| state.is_stopped = true).await,
            _ => return Ok(false),
        }
        self.end_process(entry, progress, options).await.map(|()| true)
    }

    pub(in crate::container::standalone) async fn end_process(
        &self,
        entry: &Entry,
        progress: MutexGuard<'_, Progress>,
        options: StopOptions,
    ) -> Result<(), Error> {
        let container = entry.get();
        if container.state.status == Status::Paused {
            self.resume(entry).await?;
        }
        self.signal(entry, options.signal.unwrap_or_else(|| stop_signal(entry))).await?;
        drop(progress);
        let (exits, grace) = (container.state.exits, options.grace.or(container.spec.config.stop_grace));
        if tokio::time::timeout(grace.unwrap_or(GRACE), entry.exited_after(exits)).await.is_err() {
            let progress = entry.lock_in_any_status().await;
            if entry.get().state.exits == exits {
                self.signal(entry, Signal::KILL).await?;
            }
            drop(progress);
            entry.exited_after(exits).await;
        }
        // With `--rm` the container is removed under the same lock as its end is noted.
        drop(entry.lock_in_any_status().await);
        Ok(())
    }

    /// Succeeds if the process has just ended.
    pub(in crate::container::standalone) async fn signal(
        &self,
        entry: &Entry,
        signal: Signal,
    ) -> Result<(), Error> {
        match self.runtime.kill(&entry.id, signal).await {
            Ok(()) => self.store.publish(entry, "kill", &[("signal", signal.number().to_string())]),
            Err(crate::Error::NotRunning { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

pub(in crate::container::standalone) fn stop_signal(entry: &Entry) -> Signal {
    entry.get().spec.config.stop_signal.unwrap_or(Signal::TERM)
}
