//! Catches the signals that would end an import half-way, with its services down on both sides.
//!
//! Invariant: a signal that arrives between two waits is not lost, but ends the next one.

use std::future::pending;
use std::process::Command;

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
        let hangup = if ignores_hangup() { None } else { Some(catch(SignalKind::hangup())?) };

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

/// A child inherits an ignored signal, and so survives it. Asking the kernel directly would need unsafe code.
fn ignores_hangup() -> bool {
    Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).status().is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test runs itself again, since the disposition of a signal belongs to the whole process.
    #[test]
    fn nohup_is_recognised() {
        if let Ok(expected) = std::env::var("IGNORES_HANGUP") {
            return assert_eq!(ignores_hangup().to_string(), expected);
        }

        for wrapper in [["IGNORES_HANGUP=true", "nohup"], ["--default-signal=HUP", "IGNORES_HANGUP=false"]] {
            let mut again = Command::new("env");
            again.args(wrapper).arg(std::env::current_exe().unwrap()).arg("nohup_is_recognised");

            let output = String::from_utf8(again.output().unwrap().stdout).unwrap();
            assert!(output.contains("ok. 1 passed"), "{output}");
        }
    }
}
