//! Stops, kills, pauses and restarts containers on request.
//!
//! None of this holds the container's turn while it waits for the end, so a `kill` can cut a `stop` short.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::MutexGuard;

use super::registry::{Entry, Turn};
use super::{Error, Status, UserContainers, warn_if_failed};
use crate::runtime::{Runtime, Signal};

/// Docker's default time between the stop signal and SIGKILL.
pub(crate) const GRACE: Duration = Duration::from_secs(10);

/// For an absent field the container's setting applies.
#[derive(Debug, Clone, Copy, Default)]
pub struct StopOptions {
    pub signal: Option<Signal>,
    pub grace: Option<Duration>,
}

impl StopOptions {
    pub const KILL: Self = Self { signal: Some(Signal::KILL), grace: None };
}

impl UserContainers {
    /// Returns when the container has ended; false if it did not run.
    pub async fn stop(&self, id: &str, options: StopOptions) -> Result<bool, Error> {
        self.operate(id, |this, entry| async move {
            let was_running = this.stop_entry(&entry, options).await?;
            if was_running {
                this.publish(&entry, "stop", &[]);
            }
            Ok(was_running)
        })
        .await
    }

    /// Ends all containers because the machine shuts down. Unlike after a stop, their restart policies apply at the next
    /// start of the daemon.
    pub async fn end_all(&self) {
        self.shutdown.cancel();
        let entries = Vec::from_iter(self.registry.read().entries().cloned());
        let end = async |entry: &Entry| {
            let turn = entry.turn_in_any_status().await;
            if entry.status().has_process() {
                let ended = self.end_process(entry, turn, StopOptions::default()).await;
                warn_if_failed(&entry.id, "stop a container", ended);
            }
        };
        join_all(entries.iter().map(|entry| end(entry))).await;
    }

    /// After SIGKILL it returns when the container has ended. That signal and the stop signal count as a stop.
    pub async fn kill(&self, id: &str, signal: Signal) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            if signal == Signal::KILL {
                let was_running = this.stop_entry(&entry, StopOptions::KILL).await?;
                return if was_running { Ok(()) } else { Err(Error::NotRunning(entry.name())) };
            }
            let _turn = entry.turn().await?;
            if !entry.status().has_process() {
                return Err(Error::NotRunning(entry.name()));
            }
            if signal == stop_signal(&entry) {
                this.commit(&entry, |container| container.state.is_stopped = true).await?;
            }
            this.signal(&entry, signal).await
        })
        .await
    }

    pub async fn restart(&self, id: &str, options: StopOptions) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            entry.turn().await?.restarts_in_progress += 1;
            let stopped = this.stop(&entry.id, options).await;
            entry.turn_in_any_status().await.restarts_in_progress -= 1;
            stopped?;
            this.start_entry(&entry).await?;
            this.publish(&entry, "restart", &[]);
            Ok(())
        })
        .await
    }

    pub async fn pause(&self, id: &str) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let _turn = entry.turn().await?;
            match entry.status() {
                Status::Running => this.parts.runtime.control.pause(&entry.id).await?,
                Status::Paused => return Err(Error::Paused(entry.name())),
                _ => return Err(Error::NotRunning(entry.name())),
            }
            this.note(&entry, |state| state.status = Status::Paused).await;
            this.publish(&entry, "pause", &[]);
            Ok(())
        })
        .await
    }

    pub async fn unpause(&self, id: &str) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let _turn = entry.turn().await?;
            if entry.status() != Status::Paused {
                return Err(Error::NotPaused(entry.name()));
            }
            this.resume(&entry).await
        })
        .await
    }

    async fn resume(&self, entry: &Entry) -> Result<(), Error> {
        self.parts.runtime.control.resume(&entry.id).await?;
        self.note(entry, |state| state.status = Status::Running).await;
        self.publish(entry, "unpause", &[]);
        Ok(())
    }

    pub(super) async fn stop_entry(&self, entry: &Entry, options: StopOptions) -> Result<bool, Error> {
        let turn = entry.turn().await?;
        match entry.status() {
            Status::Restarting => {
                self.note(entry, |state| (state.status, state.is_stopped) = (Status::Exited, true)).await;
                return Ok(true);
            }
            // A full disk must not prevent a stop.
            Status::Running | Status::Paused => self.note(entry, |state| state.is_stopped = true).await,
            _ => return Ok(false),
        }
        self.end_process(entry, turn, options).await.map(|()| true)
    }

    async fn end_process(
        &self,
        entry: &Entry,
        turn: MutexGuard<'_, Turn>,
        options: StopOptions,
    ) -> Result<(), Error> {
        let container = entry.get();
        if container.state.status == Status::Paused {
            self.resume(entry).await?;
        }
        self.signal(entry, options.signal.unwrap_or_else(|| stop_signal(entry))).await?;
        drop(turn);
        let (exits, grace) = (container.state.exits, options.grace.or(container.spec.config.stop_grace));
        if tokio::time::timeout(grace.unwrap_or(GRACE), entry.exited_after(exits)).await.is_err() {
            let turn = entry.turn_in_any_status().await;
            if entry.get().state.exits == exits {
                self.signal(entry, Signal::KILL).await?;
            }
            drop(turn);
            entry.exited_after(exits).await;
        }
        // With `--rm` the container is removed in the same turn as its end is noted.
        drop(entry.turn_in_any_status().await);
        Ok(())
    }

    /// Succeeds if the process has just ended.
    async fn signal(&self, entry: &Entry, signal: Signal) -> Result<(), Error> {
        match self.parts.runtime.kill(&entry.id, signal).await {
            Ok(()) => self.publish(entry, "kill", &[("signal", signal.number().to_string())]),
            Err(crate::Error::NotRunning { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

fn stop_signal(entry: &Entry) -> Signal {
    entry.get().spec.config.stop_signal.unwrap_or(Signal::TERM)
}
