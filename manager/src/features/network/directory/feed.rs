//! Encodes the endpoints of one network, once for all nodes that read them.
//!
//! Changes go into a short log of batches, in which each reader has a position. A new reader gets a snapshot and the batches
//! after it. Nothing is encoded until a reader asks.
//!
//! Invariant: a new reader starts at a batch that resets the decoder's tables.

use std::collections::{BTreeSet, VecDeque};

use endpoint_batch::{Changes, Encoder};
use prost::bytes::Bytes;
use proto::model::{NetworkId, TaskId};
use raft_store::Tables;

use super::entry;

/// If so many changes pile up, no node reads the feed, and it starts anew.
const MAX_UNREAD_CHANGES: usize = 65_536;

/// The number of changes that precede a place in the log.
pub type Position = u64;

#[derive(Debug)]
pub struct Feed {
    network: NetworkId,
    /// The endpoints that may have changed since the last batch.
    changed: BTreeSet<TaskId>,
    encoder: Encoder,
    log: VecDeque<(Position, Batch)>,
    end: Position,
    snapshot: Option<(Position, Batch)>,
    has_readers: bool,
}

#[derive(Clone, Debug)]
pub struct Batch {
    pub bytes: Bytes,
    /// A stopping task waits until the nodes have confirmed this batch.
    pub is_awaited: bool,
}

impl Feed {
    pub fn new(network: NetworkId) -> Self {
        Self {
            network,
            changed: BTreeSet::new(),
            encoder: Encoder::default(),
            log: VecDeque::new(),
            end: 0,
            snapshot: None,
            has_readers: false,
        }
    }

    /// The position of a reader that has just read the feed.
    pub const fn end(&self) -> Position {
        self.end
    }

    pub fn note(&mut self, tasks: &BTreeSet<TaskId>) {
        self.changed.extend(tasks.iter().cloned());
        if self.changed.len() > MAX_UNREAD_CHANGES {
            self.restart();
        }
    }

    /// Forgets everything, so that all readers need a snapshot.
    pub fn restart(&mut self) {
        *self = Self { end: self.end + 1, ..Self::new(self.network.clone()) };
    }

    /// Returns the batches after `position`, or `None` if the log no longer has all of them.
    pub fn read_from(&mut self, tables: &Tables, position: Position) -> Option<Vec<Batch>> {
        self.encode_changes(tables);
        if position == self.end {
            return Some(Vec::new());
        }
        let first = self.log.binary_search_by_key(&position, |(start, _)| *start).ok()?;
        Some(self.log.range(first..).map(|(_, batch)| batch.clone()).collect())
    }

    /// Returns all endpoints. They include every noted change, but perhaps not the later ones in `tables`.
    pub fn read_all(&mut self, tables: &Tables) -> Vec<Batch> {
        if let Some((position, snapshot)) = self.snapshot.clone()
            && let Some(later) = self.read_from(tables, position)
        {
            return std::iter::once(snapshot).chain(later).collect();
        }
        self.read_all_anew(tables)
    }

    /// Returns all endpoints exactly as `tables` has them.
    pub fn read_all_anew(&mut self, tables: &Tables) -> Vec<Batch> {
        let is_first_reader = !self.has_readers;
        self.skip_to_end(tables);
        let endpoints = entry::endpoints(tables, &self.network).map(|it| (it.task_id.clone(), Some(it)));
        // Later batches can refer to the rows of the snapshot only if every reader has it.
        let encoder = if is_first_reader { &mut self.encoder } else { &mut Encoder::default() };
        let snapshot = Batch::new(tables, encoder, endpoints.collect());
        self.snapshot = Some((self.end, snapshot.clone()));
        vec![snapshot]
    }

    /// Lets a new reader start at the end, without the earlier batches.
    pub fn skip_to_end(&mut self, tables: &Tables) {
        self.encode_changes(tables);
        self.encoder = Encoder::default();
        self.has_readers = true;
    }

    fn encode_changes(&mut self, tables: &Tables) {
        if self.changed.is_empty() {
            return;
        }
        // A task changes twice as it starts, so the log can hold the creation of the whole network.
        let capacity = 3 * tables.tasks().placed().count_on(&self.network) as u64 + 64;
        while self.log.front().is_some_and(|(start, _)| self.end - start > capacity) {
            self.log.pop_front();
        }
        if self.encoder.rows() > capacity / 2 {
            self.encoder = Encoder::default();
        }
        let changed = std::mem::take(&mut self.changed);
        let changes =
            changed.iter().map(|id| (id.to_string(), entry::endpoint_of(tables, &self.network, id)));
        self.log.push_back((self.end, Batch::new(tables, &mut self.encoder, changes.collect())));
        self.end += changed.len() as u64;
    }
}

impl Batch {
    fn new(tables: &Tables, encoder: &mut Encoder, changes: Changes) -> Self {
        let is_awaited = changes.values().flatten().any(|endpoint| entry::is_awaited(tables, endpoint));
        Self { bytes: encoder.encode(changes), is_awaited }
    }
}
