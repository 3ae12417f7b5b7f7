//! Brings the output of several sources into the order of time.
//!
//! Nodes do this with the output of their tasks, and managers with that of the nodes. Each source has its own lines in
//! order, so a line can be passed on once no other source can have an earlier one. A source without output is waited for
//! only for a limited time, so it cannot hold the others up. Sources are read ahead, so the waits for all of them overlap.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, Stream, StreamExt, StreamFuture};
use prost::Message as _;
use tokio::time::{Instant, sleep};

use crate::wire::{LogAttr, LogMessage};

/// Lines in one batch at most.
pub const MAX_LINES: usize = 100;
/// The idle timeout of a search through existing output, in which a source may read for long without a match.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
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
    waited: Stopwatch,
    /// The number of sources so far.
    count: usize,
    /// The sources whose next lines are being read.
    reading: FuturesUnordered<StreamFuture<Numbered<S>>>,
    /// Those of them without lines here that are not idle yet, with their deadlines. They hold the others up.
    awaited: BTreeSet<(Duration, usize)>,
    /// The lines that were not taken yet, at least one for each of these sources.
    ready: BTreeMap<usize, Ready<S>>,
}

struct Ready<S> {
    lines: VecDeque<LogMessage>,
    next: Next<S>,
}

/// The state of a source behind its lines that are here.
enum Next<S> {
    Reading {
        deadline: Duration,
    },
    /// One batch was read ahead, which bounds the memory.
    Paused(Vec<LogMessage>, S),
    Ended,
}

impl<S: Stream<Item = Vec<LogMessage>> + Unpin> Merged<S> {
    /// `idle_timeout` is the time for which a source without output holds the others up.
    pub fn new(idle_timeout: Duration) -> Self {
        Self {
            idle_timeout,
            waited: Stopwatch::default(),
            count: 0,
            reading: FuturesUnordered::new(),
            awaited: BTreeSet::new(),
            ready: BTreeMap::new(),
        }
    }

    pub fn push(&mut self, source: S) {
        self.count += 1;
        self.proceed(self.count, Vec::new(), source);
    }

    /// Returns whether all sources have ended and everything was taken.
    pub fn is_empty(&self) -> bool {
        self.reading.is_empty() && self.ready.is_empty()
    }

    /// The next lines; none once all sources have ended. May be dropped and called again.
    pub async fn next(&mut self) -> Option<Vec<LogMessage>> {
        self.waited.start();
        loop {
            if self.awaited.is_empty() && !self.ready.is_empty() {
                self.waited.stop();
                return Some(self.take_first());
            }
            let left = self.awaited.last().map(|(deadline, _)| deadline.saturating_sub(self.waited.read()));
            let idle = async {
                // Even a timer that has expired takes up to a millisecond.
                if let Some(left) = left.filter(|left| !left.is_zero()) {
                    sleep(left).await;
                }
            };
            tokio::select! {
                biased;
                Some((lines, source)) = self.reading.next() => self.accept(lines, source),
                () = idle, if left.is_some() => self.awaited.clear(),
                else => return None,
            }
        }
    }

    /// Without lines, the source has ended.
    fn accept(&mut self, lines: Option<Vec<LogMessage>>, source: Numbered<S>) {
        let Numbered { number, deadline, source } = source;
        self.awaited.remove(&(deadline, number));
        match (self.ready.get_mut(&number), lines) {
            (Some(ready), Some(lines)) => ready.next = Next::Paused(lines, source),
            (Some(ready), None) => ready.next = Next::Ended,
            (None, Some(lines)) => self.proceed(number, lines, source),
            (None, None) => {}
        }
    }

    /// Makes `lines` the first ones of the source, and begins to read the following ones.
    fn proceed(&mut self, number: usize, lines: Vec<LogMessage>, source: S) {
        let deadline = self.waited.read() + self.idle_timeout;
        self.reading.push(StreamExt::into_future(Numbered { number, deadline, source }));
        if lines.is_empty() {
            self.awaited.insert((deadline, number));
        } else {
            self.ready.insert(number, Ready { lines: lines.into(), next: Next::Reading { deadline } });
        }
    }

    /// Takes lines until a source that may have further ones has none left, since they may come before those of the others.
    fn take_first(&mut self) -> Vec<LogMessage> {
        let mut batch = Vec::new();
        while batch.len() < MAX_LINES && self.awaited.is_empty() {
            let first = self.ready.iter_mut().min_by_key(|(_, ready)| time(&ready.lines));
            let Some((&number, ready)) = first else { break };
            batch.extend(ready.lines.pop_front());
            if ready.lines.is_empty() {
                match self.ready.remove(&number).map(|ready| ready.next) {
                    Some(Next::Reading { deadline }) => _ = self.awaited.insert((deadline, number)),
                    Some(Next::Paused(lines, source)) => self.proceed(number, lines, source),
                    Some(Next::Ended) | None => {}
                }
            }
        }
        batch
    }
}

/// The time of the first line.
fn time(lines: &VecDeque<LogMessage>) -> Option<(i64, i32)> {
    lines.front()?.timestamp.map(|time| (time.seconds, time.nanos))
}

/// A source that is being read. It is idle once the caller has waited until `deadline`.
struct Numbered<S> {
    number: usize,
    deadline: Duration,
    source: S,
}

impl<S: Stream + Unpin> Stream for Numbered<S> {
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<S::Item>> {
        self.source.poll_next_unpin(context)
    }
}

/// Adds up the time for which the caller has waited for lines. While the caller is busy, no source is read, so that time
/// does not show that one is idle.
#[derive(Default)]
struct Stopwatch {
    before: Duration,
    since: Option<Instant>,
}

impl Stopwatch {
    fn start(&mut self) {
        self.since.get_or_insert_with(Instant::now);
    }

    fn stop(&mut self) {
        *self = Self { before: self.read(), since: None };
    }

    fn read(&self) -> Duration {
        self.before + self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream::{self, BoxStream};
    use proptest::prelude::*;
    use tokio::runtime::Builder;
    use tokio::time::advance;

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
        let mut found = Vec::new();
        while let Some(lines) = merged.next().await {
            found.extend(seconds(&lines));
            advance(2 * IDLE_TIMEOUT).await;
        }
        assert_eq!(found, [1, 2, 3, 4, 5, 6]);
    }

    #[tokio::test(start_paused = true)]
    async fn sources_that_fall_silent_are_waited_for_together() {
        let source = |second| stream::iter([lines(&[second])]).chain(stream::pending()).boxed();
        let (mut merged, begun) = (merged((1..=50).map(source).collect()), Instant::now());
        for second in 1..=50 {
            assert_eq!(seconds(&merged.next().await.unwrap()), [second]);
        }
        assert_eq!(begun.elapsed().as_secs(), IDLE_TIMEOUT.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_source_holds_the_others_up_only_once() {
        let talks = stream::iter([lines(&[1]), lines(&[2]), lines(&[3])]).chain(stream::pending()).boxed();
        let mut merged = merged(vec![talks, stream::pending().boxed()]);
        let begun = Instant::now();
        let mut found = Vec::new();
        while found.len() < 3 {
            found.extend(seconds(&merged.next().await.unwrap()));
        }
        assert_eq!(found, [1, 2, 3]);
        assert_eq!(begun.elapsed().as_secs(), IDLE_TIMEOUT.as_secs());
    }
}
