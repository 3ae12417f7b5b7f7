//! Probes the peers in rounds, and applies the paths that follow from their answers.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use nix::errno::Errno;
use tokio::time::{Instant, sleep, sleep_until};

use super::device::with_socket;
use super::paths::Paths;
use super::probes::{Heard, Probes};
use super::{Key, Peers, Wireguard};
use crate::error::Error;
use crate::kernel::netns;
use crate::kernel::wireguard::DeviceSocket;

const ROUND: Duration = Duration::from_secs(1);
/// Peers that begin to answer within this time are switched together.
const SETTLE: Duration = Duration::from_millis(2);

impl Wireguard {
    /// Keeps the peers of the device and their paths. It sleeps while there are none.
    pub async fn maintain(&self) -> Infallible {
        loop {
            drop(self.peers.subscribe().wait_for(Option::is_some).await);
            if let Err(error) = self.follow_peers().await
                && self.device().await.is_some()
            {
                self.report_problem(&error);
                sleep(ROUND).await;
            }
        }
    }

    /// Returns when the device is no longer wanted, or has a problem that starting over may solve.
    async fn follow_peers(&self) -> Result<(), Error> {
        drop(self.restore().await?);
        let probes = self.open_probes().await?;
        let (mut changes, mut paths, mut own_key) = (self.peers.subscribe(), Paths::default(), None);
        let mut next_round = Instant::now() + ROUND;
        loop {
            let Some(peers) = changes.borrow_and_update().clone() else { return Ok(()) };
            if next_round <= Instant::now() {
                paths.next_round();
                next_round = Instant::now() + ROUND;
            }
            let key = self.apply(&mut paths, &peers).await?;
            if *own_key.get_or_insert(key) != key {
                return Ok(());
            }
            paths.take_due_probes().for_each(|peer| probes.send(peer));
            tokio::select! {
                _ = changes.changed() => {}
                heard = listen(&probes, &mut paths, next_round), if !peers.by_address.is_empty() => {
                    heard.map_err(failed)?;
                }
            }
            if self.status.borrow().as_ref().is_some_and(|status| !status.problem.is_empty()) {
                return Ok(());
            }
        }
    }

    async fn open_probes(&self) -> Result<Probes, Error> {
        let mut handles = self.namespaces.handles().await;
        let host = handles.host_file().await?;
        netns::run_in(host, Probes::open).await.and_then(|opened| opened).map_err(failed)
    }

    /// Returns the public key of the device.
    async fn apply(&self, paths: &mut Paths, peers: &Peers) -> Result<Key, Error> {
        let mut handles = self.namespaces.handles().await;
        let host = handles.host_file().await?;
        let found = with_socket(host, DeviceSocket::read).await?;
        let changes = paths.plan(peers, &found);
        if !changes.is_empty() {
            with_socket(host, move |socket| {
                changes.iter().try_for_each(|(key, change)| socket.change(key, change))
            })
            .await?;
        }
        let status = Some(paths.status(peers, &found));
        if *self.status.borrow() != status {
            self.status.send_replace(status);
        }
        found.public_key.ok_or_else(|| failed(Errno::ENOKEY.into()))
    }
}

/// Returns at `until`, or soon after a path has become direct.
async fn listen(probes: &Probes, paths: &mut Paths, mut until: Instant) -> io::Result<()> {
    loop {
        let heard = tokio::select! {
            heard = probes.receive() => heard?,
            () = sleep_until(until) => return Ok(()),
        };
        match heard {
            // Both sides must switch at nearly the same moment.
            Heard::Request(from) => {
                paths.take_counter_probe(from).into_iter().for_each(|peer| probes.send(peer));
            }
            Heard::Reply(from) if paths.note_answer(from) => until = until.min(Instant::now() + SETTLE),
            Heard::Reply(_) => {}
        }
    }
}

fn failed(error: io::Error) -> Error {
    Error::Wireguard { cause: error.into() }
}
