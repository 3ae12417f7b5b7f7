//! Catches the signals that would end an import half-way, with its services down on both sides.
//!
//! Invariant: a signal that arrives between two waits is not lost, but ends the next one.

use std::future::pending;

use anyhow::{Context as _, Result, bail};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use crate::exit::Exit;
use crate::input::confirm;
use crate::output::warning::note;

pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` under `nohup`, with which the user has asked to continue without the terminal.
    hangup: Option<Signal>,
}

impl Signals {
    /// From now on, none of the signals ends the process by itself.
    pub fn catch() -> Result<Self> {
        let catch = |kind| signal(kind).context("cannot catch signals");
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let hangup = if ignores_hangup(&status) { None } else { Some(catch(SignalKind::hangup())?) };

        Ok(Self {
            interrupt: catch(SignalKind::interrupt())?,
            terminate: catch(SignalKind::terminate())?,
            hangup,
        })
    }

    /// Runs `work` until SIGINT, SIGTERM or SIGHUP arrives. The error then has the exit code that a shell
    /// would report.
    pub async fn unless_stopped<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => pending().await,
            }
        };
        let kind = tokio::select! {
            // The work may react to Ctrl-C too, with a message that is wrong for an import.
            biased;
            _ = self.interrupt.recv() => SignalKind::interrupt(),
            _ = self.terminate.recv() => SignalKind::terminate(),
            _ = hangup => SignalKind::hangup(),
            result = work => return result,
        };

        note("The import has stopped.");
        let code = u8::try_from(128 + kind.as_raw_value()).unwrap_or(u8::MAX);
        Err(Exit { code, cause: None }.into())
    }

    /// Runs `work`, which takes changes back, until Ctrl-C. A closing terminal sends SIGHUP more than once.
    pub async fn unless_ctrl_c<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            _ = self.interrupt.recv() => bail!("interrupted by Ctrl-C"),
            result = work => result,
        }
    }

    /// Returns whether the user agrees to what the sentence `announcement` says.
    pub async fn confirm(&mut self, announcement: String) -> Result<bool> {
        // A read from the terminal cannot be cancelled, and the runtime would wait for a blocking task of its
        // own.
        let (sender, answer) = oneshot::channel();
        std::thread::spawn(move || sender.send(confirm::ask(&announcement)));

        self.unless_stopped(async { answer.await? }).await
    }
}

/// `status` is the text of `/proc/self/status`, where SIGHUP is the lowest bit of a mask.
fn ignores_hangup(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nohup_is_recognised() {
        assert!(ignores_hangup("SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n"));
        assert!(!ignores_hangup("SigBlk:\t0000000000000001\nSigIgn:\t0000000000001000\n"));
        assert!(!ignores_hangup(""));
    }
}
