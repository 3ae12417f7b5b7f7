//! Starts, stops, kills, pauses, restarts and removes containers on request.
//!
//! None of this holds the container's lock while it waits for the end, so a `kill` can cut a `stop` short.

use futures_util::future::join_all;

use super::registry::Entry;
use super::supervisor::stop::stop_signal;
use super::{UserContainers, warn_if_failed};
use crate::container::{Error, Status, StopOptions};
use crate::runtime::Signal;

impl UserContainers {
    /// Returns false if the container runs already.
    pub async fn start(&self, id: &str) -> Result<bool, Error> {
        self.operate(id, |this, entry| async move { this.supervisor.start_entry(&entry).await }).await
    }

    /// Returns when the container has ended; false if it did not run.
    pub async fn stop(&self, id: &str, options: StopOptions) -> Result<bool, Error> {
        self.operate(id, |this, entry| async move {
            let was_running = this.supervisor.stop_entry(&entry, options).await?;
            if was_running {
                this.store.publish(&entry, "stop", &[]);
            }
            Ok(was_running)
        })
        .await
    }

    /// Ends all containers because the machine shuts down. Unlike after a stop, their restart policies apply at the next
    /// start of the daemon.
    pub async fn end_all(&self) {
        self.supervisor.shutdown.cancel();
        let entries = Vec::from_iter(self.store.registry.read().entries().cloned());
        let end = async |entry: &Entry| {
            let progress = entry.lock_in_any_status().await;
            if entry.status().has_process() {
                let ended = self.supervisor.end_process(entry, progress, StopOptions::default()).await;
                warn_if_failed(&entry.id, "stop a container", ended);
            }
        };
        join_all(entries.iter().map(|entry| end(entry))).await;
    }

    /// After SIGKILL it returns when the container has ended. That signal and the stop signal count as a stop.
    pub async fn kill(&self, id: &str, signal: Signal) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            if signal == Signal::KILL {
                let was_running = this.supervisor.stop_entry(&entry, StopOptions::KILL).await?;
                return if was_running { Ok(()) } else { Err(Error::NotRunning(entry.name())) };
            }
            let _lock = entry.lock().await?;
            if !entry.status().has_process() {
                return Err(Error::NotRunning(entry.name()));
            }
            if signal == stop_signal(&entry) {
                this.store.commit(&entry, |container| container.state.is_stopped = true).await?;
            }
            this.supervisor.signal(&entry, signal).await
        })
        .await
    }

    pub async fn restart(&self, id: &str, options: StopOptions) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            entry.lock().await?.restarts_in_progress += 1;
            let stopped = this.stop(&entry.id, options).await;
            entry.lock_in_any_status().await.restarts_in_progress -= 1;
            stopped?;
            this.supervisor.start_entry(&entry).await?;
            this.store.publish(&entry, "restart", &[]);
            Ok(())
        })
        .await
    }

    pub async fn pause(&self, id: &str) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let _lock = entry.lock().await?;
            match entry.status() {
                Status::Running => this.runtime.pause(&entry.id).await?,
                Status::Paused => return Err(Error::Paused(entry.name())),
                _ => return Err(Error::NotRunning(entry.name())),
            }
            this.store.note(&entry, |state| state.status = Status::Paused).await;
            this.store.publish(&entry, "pause", &[]);
            Ok(())
        })
        .await
    }

    pub async fn unpause(&self, id: &str) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let _lock = entry.lock().await?;
            if entry.status() != Status::Paused {
                return Err(Error::NotPaused(entry.name()));
            }
            this.supervisor.resume(&entry).await
        })
        .await
    }

    /// `force` kills a container that runs.
    pub async fn remove(&self, id: &str, force: bool, with_volumes: bool) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            loop {
                let progress = entry.lock_in_any_status().await;
                match entry.status() {
                    // `--rm` has removed it meanwhile.
                    Status::Removed => return Ok(()),
                    status if !status.is_active() => {
                        return this.supervisor.remove_ended(&entry, with_volumes).await;
                    }
                    Status::Paused if !force => return Err(Error::PausedAtRemoval(entry.name())),
                    _ if !force => return Err(Error::Running(entry.name())),
                    _ => drop(progress),
                }
                match this.supervisor.stop_entry(&entry, StopOptions::KILL).await {
                    Ok(_) | Err(Error::NotFound(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        })
        .await
    }
}
