//! Remembers how far the output of each task was printed, so that a follower continues after an interruption without
//! missing or repeating a line.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use proto::wire::LogMessage;
use tokio::time::Instant;

/// After an interruption, the output of this time before it is requested again, since a connection may have been broken
/// for a while before that was noticed.
const OVERLAP: Duration = Duration::from_secs(60);

/// One of the two streams of a task, or the access log of a node. Its lines come in the order in which they were written.
pub type Source = (String, i32);

pub fn source(message: &LogMessage) -> Source {
    let writer = message
        .context
        .as_ref()
        .map(|context| if context.task_id.is_empty() { &context.node_id } else { &context.task_id });
    (writer.cloned().unwrap_or_default(), message.stream)
}

pub fn time(message: &LogMessage) -> SystemTime {
    let time = message.timestamp.and_then(|time| SystemTime::try_from(time).ok());
    time.unwrap_or(SystemTime::UNIX_EPOCH)
}

#[derive(Debug, Default)]
pub struct Position {
    last: BTreeMap<Source, Last>,
    /// The lines that a source sends again after an interruption: those before this time, and this number of lines
    /// with exactly this time.
    repeated: BTreeMap<Source, (SystemTime, usize)>,
    /// The time of the first line of each task. Earlier ones were left out by `--tail`.
    first: BTreeMap<String, SystemTime>,
    was_interrupted: bool,
}

/// The last lines of a source.
#[derive(Debug)]
struct Last {
    /// By the clock of the task's node.
    time: SystemTime,
    /// The number of lines with this time.
    count: usize,
    received: Instant,
    /// The time up to which everything had come at the last interruption. None if a line has come since.
    reached: Option<SystemTime>,
}

impl Position {
    /// Notes a line. Returns false if it was printed before the interruption.
    pub fn advance(&mut self, message: &LogMessage, now: Instant) -> bool {
        let (source, time) = (source(message), time(message));
        if let Some((until, count)) = self.repeated.get_mut(&source) {
            if time == *until && *count > 0 {
                *count -= 1;
                return false;
            }
            if time < *until {
                return false;
            }
            self.repeated.remove(&source);
        }
        if !self.last.contains_key(&source) {
            let first = *self.first.entry(source.0.clone()).or_insert(time);
            if self.was_interrupted && time < first {
                return false;
            }
        }
        let before = self.last.get(&source).filter(|last| last.time == time).map_or(0, |last| last.count);
        self.last.insert(source, Last { time, count: before + 1, received: now, reached: None });
        true
    }

    /// Returns the time from which the output has to be requested again. None if there was no line yet.
    ///
    /// A source without new lines has been read up to now, whatever the clock of its node says. One that still delivers
    /// old lines has not, and neither has one that was interrupted before and has had no line since.
    pub fn interrupt(&mut self, now: Instant) -> Option<SystemTime> {
        let end = |(source, last): (&Source, &Last)| (source.clone(), (last.time, last.count));
        self.repeated = self.last.iter().map(end).collect();
        self.was_interrupted = true;
        let reached = self.last.values_mut().map(|last| {
            let since_last = now.duration_since(last.received);
            *last.reached.get_or_insert(last.time.checked_add(since_last).unwrap_or(last.time))
        });
        Some(reached.min()?.checked_sub(OVERLAP).unwrap_or(SystemTime::UNIX_EPOCH))
    }
}

#[cfg(test)]
mod tests {
    use proto::wire::LogContext;

    use super::*;

    fn line(task: &str, seconds: u64, text: &str) -> LogMessage {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        LogMessage {
            context: Some(LogContext { task_id: task.into(), ..LogContext::default() }),
            timestamp: Some(time.into()),
            data: text.into(),
            ..LogMessage::default()
        }
    }

    #[test]
    fn the_other_stream_of_a_task_does_not_repeat_what_the_tail_left_out() {
        let (mut position, now) = (Position::default(), Instant::now());
        assert!(position.advance(&line("a", 1000, "output"), now));
        position.interrupt(now);
        let error = |seconds| LogMessage { stream: 2, ..line("a", seconds, "error") };
        assert_eq!([999, 1001].map(|seconds| position.advance(&error(seconds), now)), [false, true]);
    }

    #[test]
    fn nothing_is_missing_or_repeated_after_an_interruption() {
        let (mut position, start) = (Position::default(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(position.interrupt(start), None);
        // Two lines of "a" have the same time. The clock of the node of "b" is 900 s behind.
        let before = [line("a", 1000, "1"), line("a", 1001, "2"), line("a", 1001, "3"), line("b", 101, "4")];
        assert!(before.iter().all(|line| position.advance(line, after(1))));
        let since = position.interrupt(after(200)).unwrap();
        assert_eq!(since, SystemTime::UNIX_EPOCH + Duration::from_secs(101 + 199 - 60));
        assert_eq!(position.interrupt(after(300)), Some(since), "nothing has come in between");

        let again = [line("a", 1001, "2"), line("a", 1001, "3")];
        assert!(!again.iter().any(|line| position.advance(line, after(201))));
        let new = [line("a", 1001, "5"), line("a", 1000, "the clock was set back"), line("b", 301, "6")];
        assert!(new.iter().all(|line| position.advance(line, after(201))));
    }
}
