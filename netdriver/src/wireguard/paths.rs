//! Chooses the endpoint and the path of each peer from the answers to probes. Pure.
//!
//! Time is counted in rounds, so a process that was held up takes no path for lost.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use ethernet::wireguard::probe_address;

use super::{Key, Peer, Peers, Status};
use crate::kernel::wireguard::{DeviceState, PeerChange, PeerState};

/// The number of unanswered probes after which a path is lost.
const LOST: u32 = 3;
/// With more peers than this, those that answer take turns.
const PROBES_PER_ROUND: usize = 50;
/// An endpoint is tried for up to so many rounds. WireGuard repeats a handshake after 5 s.
const MAX_ATTEMPT_ROUNDS: usize = 6;

#[derive(Debug, Default)]
pub struct Paths {
    round: usize,
    by_probe_address: BTreeMap<Ipv4Addr, Path>,
}

#[derive(Debug)]
struct Path {
    address: Ipv4Addr,
    peer: Peer,
    is_direct: bool,
    /// The number of rounds that have ended without an answer.
    missed: u32,
    probe: Probe,
    /// The number of endpoints that were tried in vain, and the round of the next attempt.
    attempts: usize,
    next_attempt: usize,
    /// The peer's counter when its silence was last checked.
    received_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Probe {
    Due,
    Sent,
    Repeated,
    Answered,
}

impl Paths {
    pub fn next_round(&mut self) {
        self.round += 1;
        let turns = self.by_probe_address.len().div_ceil(PROBES_PER_ROUND);
        for (position, path) in self.by_probe_address.values_mut().enumerate() {
            path.missed = path.missed.saturating_add((path.probe != Probe::Answered).into());
            path.is_direct &= path.missed < LOST;
            if path.missed > 0 || (self.round + position).is_multiple_of(turns) {
                path.probe = Probe::Due;
            }
        }
    }

    pub fn take_due_probes(&mut self) -> impl Iterator<Item = Ipv4Addr> {
        self.by_probe_address.values_mut().filter(|path| path.probe == Probe::Due).map(|path| {
            path.probe = Probe::Sent;
            path.address
        })
    }

    /// Returns the peer, once a round, if a probe from it suggests that its path has just opened.
    pub fn take_counter_probe(&mut self, from: Ipv4Addr) -> Option<Ipv4Addr> {
        let path = self
            .by_probe_address
            .get_mut(&from)
            .filter(|path| !path.is_direct && path.probe == Probe::Sent)?;
        path.probe = Probe::Repeated;
        Some(path.address)
    }

    /// Returns whether the path has become direct.
    pub fn note_answer(&mut self, from: Ipv4Addr) -> bool {
        let Some(path) = self.by_probe_address.get_mut(&from) else { return false };
        (path.probe, path.missed, path.attempts, path.next_attempt) = (Probe::Answered, 0, 0, 0);
        !std::mem::replace(&mut path.is_direct, true)
    }

    /// Returns the changes that give the device these peers with their present paths.
    pub fn plan(&mut self, peers: &Peers, found: &DeviceState) -> Vec<(Key, PeerChange)> {
        self.follow(peers, found);
        let mut allowed = BTreeMap::<Key, BTreeSet<Ipv4Addr>>::new();
        for (probe_address, path) in &self.by_probe_address {
            allowed.entry(path.peer.key).or_default().insert(*probe_address);
            allowed.entry(self.relay_of(path).unwrap_or(path).peer.key).or_default().insert(path.address);
        }
        let departed = found.peers.keys().filter(|key| !allowed.contains_key(*key));
        let mut changes = Vec::from_iter(departed.map(|key| (*key, PeerChange::Remove)));
        let in_use = BTreeSet::from_iter(allowed.values().flatten());
        for path in self.by_probe_address.values_mut() {
            let (key, mut state) = (path.peer.key, found.peers.get(&path.peer.key));
            if let Some(endpoint) = path.next_endpoint(self.round, state) {
                // The other side may not have known this node yet. A new peer repeats the handshake at once.
                changes.extend(
                    state.take_if(|state| state.received_bytes == 0).map(|_| (key, PeerChange::Remove)),
                );
                changes.push((key, PeerChange::SetEndpoint(endpoint)));
            }
            match state.filter(|state| state.allowed.iter().all(|address| in_use.contains(address))) {
                Some(state) => changes.extend(
                    allowed[&key]
                        .difference(&state.allowed)
                        .map(|address| (key, PeerChange::Allow(*address))),
                ),
                None => changes.push((key, PeerChange::AllowOnly(allowed[&key].clone()))),
            }
        }
        changes
    }

    pub fn status(&self, peers: &Peers, found: &DeviceState) -> Status {
        let direct = || self.by_probe_address.values().filter(|path| path.is_direct);
        let lost = self.by_probe_address.values().filter(|path| path.missed >= LOST && !path.peer.is_down);
        Status {
            public_key: found.public_key,
            problem: String::new(),
            direct: direct()
                .filter_map(|path| Some((path.address, found.peers.get(&path.peer.key)?.endpoint?)))
                .collect(),
            relays: direct().filter(|path| path.peer.is_relay).map(|path| path.address).collect(),
            detours: lost
                .map(|path| (path.address, self.relay_of(path).map(|relay| relay.address)))
                .collect(),
            is_relay: peers.is_relay,
        }
    }

    fn relay_of(&self, path: &Path) -> Option<&Path> {
        let relay = path.peer.relay.filter(|_| !path.is_direct)?;
        self.by_probe_address.get(&probe_address(relay))
    }

    fn follow(&mut self, peers: &Peers, found: &DeviceState) {
        self.by_probe_address.retain(|_, path| {
            peers.by_address.get(&path.address).is_some_and(|peer| peer.key == path.peer.key)
        });
        for (&address, peer) in &peers.by_address {
            let path = self
                .by_probe_address
                .entry(probe_address(address))
                .or_insert_with(|| Path::new(address, peer, found.peers.get(&peer.key)));
            if path.peer.endpoints != peer.endpoints {
                (path.attempts, path.next_attempt) = (0, 0);
            }
            if path.peer != *peer {
                path.peer = peer.clone();
            }
        }
    }
}

impl Path {
    /// Adopts the path that an earlier process has left in `state`.
    fn new(address: Ipv4Addr, peer: &Peer, state: Option<&PeerState>) -> Self {
        let is_direct =
            state.is_some_and(|state| state.allowed.contains(&address) && state.received_bytes > 0);
        let missed = if state.is_some() && !is_direct { LOST } else { 0 };
        Self {
            address,
            peer: peer.clone(),
            is_direct,
            missed,
            probe: Probe::Due,
            attempts: 0,
            next_attempt: 0,
            received_bytes: 0,
        }
    }

    /// An endpoint from which packets arrive is kept: the kernel may have learnt one that nobody else knows.
    fn next_endpoint(&mut self, round: usize, state: Option<&PeerState>) -> Option<SocketAddr> {
        if let Some(state) = state {
            if round < self.next_attempt {
                return None;
            }
            let is_heard =
                std::mem::replace(&mut self.received_bytes, state.received_bytes) < state.received_bytes;
            if self.is_direct {
                return None;
            }
            if is_heard {
                self.next_attempt = round + LOST as usize;
                return None;
            }
        }
        let endpoint = self.peer.endpoints[self.attempts.checked_rem(self.peer.endpoints.len())?];
        self.attempts += 1;
        self.next_attempt = round + self.attempts.min(MAX_ATTEMPT_ROUNDS);
        Some(endpoint)
    }
}
