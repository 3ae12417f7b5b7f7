//! Brings the output of several sources into the order of time.
//!
//! Nodes do this with the output of their tasks, and managers with that of the nodes. Each source has its own lines in
//! order, so a line can be passed on once no other source can have an earlier one. A source without output is waited for
//! only for a limited time, so it cannot hold the others up.

use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, Stream, StreamExt, StreamFuture};
use prost::Message as _;
use tokio::time::{Instant, sleep_until};

use crate::wire::{LogAttr, LogMessage};

/// Lines in one batch at most.
pub const MAX_LINES: usize = 100;
/// The attributes of a line beyond this size are dropped. So a batch of the longest lines still fits into a message.
const MAX_ATTRS_BYTES: usize = 8 << 10;
/// An attribute takes this much beside its content, at most.
const ATTR_OVERHEAD_BYTES: usize = 4;

pub fn limit_attributes(attributes: &mut Vec<LogAttr>) {
    let mut bytes = 0;
    attributes.retain(|attribute| {
        bytes += attribute.encoded_len() + ATTR_OVERHEAD_BYTES;
        bytes <= MAX_ATTRS_BYTES
    });
}

/// The lines of sources of the type `S`, in the order of time.
pub struct Merged<S> {
    idle_timeout: Duration,
    /// The sources whose next lines may come before those that are there.
    awaited: FuturesUnordered<StreamFuture<S>>,
    /// The time until which the others wait for them.
    until: Instant,
    /// Set at first, and once lines were taken. The caller may then be busy for any time, which does not count.
    is_interrupted: bool,
    /// The sources that were waited for in vain.
    idle: FuturesUnordered<StreamFuture<S>>,
    /// The sources with lines that were not taken yet, at least one each.
    ready: Vec<(VecDeque<LogMessage>, S)>,
}

impl<S: Stream<Item = Vec<LogMessage>> + Unpin> Merged<S> {
    /// `idle_timeout` is the time for which a source without output holds the others up.
    pub fn new(idle_timeout: Duration) -> Self {
        Self {
            idle_timeout,
            awaited: FuturesUnordered::new(),
            until: Instant::now(),
            is_interrupted: true,
            idle: FuturesUnordered::new(),
            ready: Vec::new(),
        }
    }

    pub fn push(&mut self, source: S) {
        if self.awaited.is_empty() {
            self.until = Instant::now() + self.idle_timeout;
        }
        self.awaited.push(StreamExt::into_future(source));
    }

    /// Returns whether all sources have ended and everything was taken.
    pub fn is_empty(&self) -> bool {
        self.awaited.is_empty() && self.idle.is_empty() && self.ready.is_empty()
    }

    /// The next lines; none once all sources have ended. May be dropped and called again.
    pub async fn next(&mut self) -> Option<Vec<LogMessage>> {
        if mem::take(&mut self.is_interrupted) {
            self.until = Instant::now() + self.idle_timeout;
        }
        loop {
            if self.awaited.is_empty() && !self.ready.is_empty() {
                self.is_interrupted = true;
                return Some(self.take_first());
            }
            tokio::select! {
                biased;
                Some((lines, source)) = self.awaited.next() => self.accept(lines, source),
                Some((lines, source)) = self.idle.next() => self.accept(lines, source),
                () = sleep_until(self.until), if !self.awaited.is_empty() => {
                    self.idle.extend(mem::take(&mut self.awaited));
                }
                else => return None,
            }
        }
    }

    /// Without lines, the source has ended.
    fn accept(&mut self, lines: Option<Vec<LogMessage>>, source: S) {
        match lines {
            Some(lines) if lines.is_empty() => self.push(source),
            Some(lines) => self.ready.push((lines.into(), source)),
            None => {}
        }
    }

    /// Takes lines until one of the sources has none left, since its next one may come before those of the others.
    fn take_first(&mut self) -> Vec<LogMessage> {
        let mut batch = Vec::new();
        while batch.len() < MAX_LINES {
            let first = (0..self.ready.len()).min_by_key(|index| time(&self.ready[*index].0));
            let Some(first) = first else { break };
            let (lines, _) = &mut self.ready[first];
            batch.extend(lines.pop_front());
            if lines.is_empty() {
                let (_, source) = self.ready.remove(first);
                self.push(source);
                break;
            }
        }
        batch
    }
}

/// The time of the first line.
fn time(lines: &VecDeque<LogMessage>) -> Option<(i64, i32)> {
    lines.front()?.timestamp.map(|time| (time.seconds, time.nanos))
}

#[cfg(test)]
mod tests {
    use futures_util::stream::{self, BoxStream};
    use proptest::prelude::*;
    use tokio::runtime::Builder;
    use tokio::time::{advance, sleep};

    use super::*;

    const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

    fn lines(seconds: &[i64]) -> Vec<LogMessage> {
        let line = |seconds: &i64| LogMessage {
            timestamp: Some(prost_types::Timestamp { seconds: *seconds, nanos: 0 }),
            ..LogMessage::default()
        };
        seconds.iter().map(line).collect()
    }

    fn seconds(lines: &[LogMessage]) -> Vec<i64> {
        lines.iter().map(|line| line.timestamp.unwrap().seconds).collect()
    }

    fn merged(
        sources: Vec<BoxStream<'static, Vec<LogMessage>>>,
    ) -> Merged<BoxStream<'static, Vec<LogMessage>>> {
        let mut merged = Merged::new(IDLE_TIMEOUT);
        sources.into_iter().for_each(|source| merged.push(source));
        merged
    }

    proptest! {
        #[test]
        fn lines_come_in_the_order_of_time(
            mut sources in prop::collection::vec(prop::collection::vec(0..50i64, 0..250), 0..5),
            batch in 1..120usize,
        ) {
            sources.iter_mut().for_each(|source| source.sort_unstable());
            let mut expected = sources.concat();
            expected.sort_unstable();
            let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
            let found = runtime.block_on(async {
                let streams = sources.iter().map(|source| {
                    let batches: Vec<_> = source.chunks(batch).map(lines).collect();
                    stream::iter(batches).boxed()
                });
                let (mut merged, mut found) = (merged(streams.collect()), Vec::new());
                while let Some(lines) = merged.next().await {
                    assert!(!lines.is_empty() && lines.len() <= MAX_LINES);
                    found.extend(seconds(&lines));
                }
                assert!(merged.is_empty());
                found
            });
            prop_assert_eq!(found, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_order_does_not_depend_on_the_speed_of_the_reader() {
        let source = |seconds: [i64; 3]| {
            let batches = stream::iter(seconds.map(|second| lines(&[second])));
            let late = batches.then(|lines| async {
                sleep(IDLE_TIMEOUT / 10).await;
                lines
            });
            late.boxed()
        };
        let mut merged = merged(vec![source([1, 3, 5]), source([2, 4, 6])]);
        for second in 1..=6 {
            assert_eq!(seconds(&merged.next().await.unwrap()), [second]);
            advance(2 * IDLE_TIMEOUT).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_source_holds_the_others_up_only_once() {
        let talks = stream::iter([lines(&[1]), lines(&[2]), lines(&[3])]).chain(stream::pending()).boxed();
        let mut merged = merged(vec![talks, stream::pending().boxed()]);
        let begun = Instant::now();
        for second in 1..=3 {
            assert_eq!(seconds(&merged.next().await.unwrap()), [second]);
        }
        assert_eq!(begun.elapsed().as_secs(), IDLE_TIMEOUT.as_secs());
    }
}
