//! Catches the signals that would end this process, so that they reach a container or the terminal is restored first.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use anyhow::Result;
use nix::sys::signal::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::client::engine_api::{EngineApi, Refused};
use crate::exit;

const CAUGHT: [Signal; 7] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
    Signal::SIGALRM,
];

pub struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    /// From now on, the signals wait until one of the methods takes them.
    pub fn catch() -> io::Result<Self> {
        let catch = |signal: Signal| Ok((signal, unix::signal(SignalKind::from_raw(signal as i32))?));
        CAUGHT.into_iter().map(catch).collect::<io::Result<_>>().map(Self)
    }

    /// Waits for a signal, and returns the exit code that a shell reports for it.
    pub async fn exit(&mut self) -> Result<()> {
        exit::with_code(128 + self.next().await as i64)
    }

    /// Sends each signal to `path`, which ends with `kill`. If the daemon cannot be reached, the signal ends this process instead.
    pub async fn forward(&mut self, api: &EngineApi, path: &[&str]) -> Result<()> {
        loop {
            let signal = self.next().await;
            let sent = api.post(path).query("signal", signal).call().await;
            // The daemon refuses if the process has just ended, and its exit code follows.
            if sent.is_err_and(|error| !error.is::<Refused>()) {
                return exit::with_code(128 + signal as i64);
            }
        }
    }

    async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let mut streams = self.0.iter_mut();
            let caught =
                streams.find_map(|(signal, stream)| stream.poll_recv(context).is_ready().then_some(*signal));
            caught.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
