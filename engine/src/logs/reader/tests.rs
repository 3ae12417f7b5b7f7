use std::ops::Range;
use std::path::Path;
use std::time::UNIX_EPOCH;

use futures_util::TryStreamExt;

use super::*;
use crate::logs::files::Lock;
use crate::logs::writer::{Limits, Writer};
use crate::logs::{LogSource, LogStream};

const LIMITS: Limits = Limits { max_bytes: 4000, max_files: 3 };
const FOLLOW: LogQuery = LogQuery {
    tail: None,
    since: None,
    until: None,
    follow: true,
    stdout: true,
    stderr: true,
    pattern: None,
};

struct Logger {
    writer: Writer,
    _lock: Lock,
}

impl Logger {
    fn start(directory: &Path, limits: Limits, compress: bool) -> Self {
        let lock = Lock::acquire(directory).unwrap();
        Self { writer: Writer::open(directory, limits, compress).unwrap(), _lock: lock }
    }

    /// Each line has its number as its text and as its time.
    fn write(&mut self, numbers: Range<u32>) {
        for number in numbers {
            let source = if number % 2 == 0 { LogSource::Stdout } else { LogSource::Stderr };
            self.writer.write(source, time(number), format!("{number}\n").as_bytes());
        }
    }
}

fn time(number: u32) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(number.into())
}

fn number(line: LogLine) -> u32 {
    String::from_utf8(line.data).unwrap().trim().parse().unwrap()
}

/// Reads until there is no new output. Returns whether that was the end.
fn drain(reader: &mut Reader, numbers: &mut Vec<u32>) -> bool {
    loop {
        match reader.read().unwrap() {
            ReadResult::Lines(lines) => numbers.extend(lines.into_iter().map(number)),
            ReadResult::Idle | ReadResult::Absent => return false,
            ReadResult::End => return true,
        }
    }
}

fn read(directory: &Path, query: LogQuery) -> Vec<u32> {
    let mut numbers = Vec::new();
    assert!(drain(&mut Reader::new(directory.to_owned(), query), &mut numbers));
    numbers
}

async fn rest(stream: LogStream) -> Vec<u32> {
    let numbers = stream.map_ok(number).try_collect();
    tokio::time::timeout(Duration::from_secs(30), numbers).await.expect("the stream ends").unwrap()
}

#[test]
fn lines_are_selected_across_files() {
    for compress in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        Logger::start(directory.path(), Limits { max_bytes: 500, max_files: 50 }, compress).write(0..100);
        let read = |query| read(directory.path(), query);
        for tail in (0..20).chain([99, 100, 1000]) {
            let expected = Vec::from_iter(100_u32.saturating_sub(tail)..100);
            assert_eq!(read(LogQuery { tail: Some(tail.into()), ..LogQuery::default() }), expected, "{tail}");
        }
        assert_eq!(read(LogQuery { stdout: false, tail: Some(4), ..LogQuery::default() }), [97, 99]);
        let span = LogQuery { since: Some(time(15)), until: Some(time(60)), ..FOLLOW };
        assert_eq!(read(span), Vec::from_iter(15..=60));
    }
}

#[test]
fn the_tail_of_a_search_is_its_last_matches() {
    for compress in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        Logger::start(directory.path(), Limits { max_files: 10, ..LIMITS }, compress).write(0..300);

        let search = |tail, until: Option<u32>| {
            let pattern = Some("^[0-9]*50$".parse().unwrap());
            let query = LogQuery { tail: Some(tail), until: until.map(time), pattern, ..LogQuery::default() };
            let mut numbers = Vec::new();
            drain(&mut Reader::new(directory.path().to_owned(), query), &mut numbers);
            numbers
        };
        assert_eq!(search(0, None), [0; 0]);
        assert_eq!(search(2, None), [150, 250]);
        assert_eq!(search(9, None), [50, 150, 250]);
        assert_eq!(search(1, Some(200)), [150]);
    }
}

#[test]
fn the_tail_counts_a_long_line_once() {
    for compress in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        // Each part of the long line gets a file of its own.
        let mut logger =
            Logger::start(directory.path(), Limits { max_bytes: 20_000, max_files: 10 }, compress);
        let long = [&b"x".repeat(40_000)[..], b"\n"].concat();
        for text in [&b"zero\nfirst\n"[..], &long, b"last\n", b"no newline"] {
            logger.writer.copy(LogSource::Stdout, text);
        }
        drop(logger);
        let read = |tail| {
            let query = LogQuery { tail: Some(tail), ..LogQuery::default() };
            let (mut reader, mut text) = (Reader::new(directory.path().to_owned(), query), Vec::new());
            while let ReadResult::Lines(lines) = reader.read().unwrap() {
                text.extend(lines.into_iter().flat_map(|line| line.data));
            }
            text
        };
        assert_eq!(read(0), b"");
        assert_eq!(read(1), b"no newline");
        assert_eq!(read(2), b"last\nno newline");
        assert_eq!([read(3).len(), read(4).len()], [long.len() + 15, long.len() + 21]);
    }
}

#[test]
fn a_follower_reads_across_rotations_to_the_end() {
    for (max_files, step, compress) in [(3, 100, false), (3, 100, true), (1, 50, false)] {
        let directory = tempfile::tempdir().unwrap();
        let mut reader = Reader::new(directory.path().to_owned(), LogQuery { tail: Some(0), ..FOLLOW });
        let mut numbers = Vec::new();
        assert!(matches!(reader.read().unwrap(), ReadResult::Absent));
        let mut logger = Logger::start(directory.path(), Limits { max_files, ..LIMITS }, compress);
        // Each time there are fewer records than the files can have.
        for first in (0..1000).step_by(step as usize) {
            logger.write(first..first + step);
            assert!(!drain(&mut reader, &mut numbers));
        }
        logger.write(1000..1010);
        drop(logger);
        assert!(drain(&mut reader, &mut numbers));
        assert_eq!(numbers, Vec::from_iter(0..1010));
    }
}

#[test]
fn a_slow_follower_misses_only_deleted_files() {
    let directory = tempfile::tempdir().unwrap();
    let mut reader = Reader::new(directory.path().to_owned(), FOLLOW);
    let (mut numbers, mut logger) = (Vec::new(), Logger::start(directory.path(), LIMITS, false));
    logger.write(0..10);
    drain(&mut reader, &mut numbers);
    logger.write(10..1000);
    drop(logger);
    assert!(drain(&mut reader, &mut numbers));
    assert!(numbers.is_sorted() && numbers.last() == Some(&999) && numbers.len() > 80);
}

#[tokio::test]
async fn followers_keep_their_place_while_each_line_rotates_the_files() {
    for compress in [false, true] {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("log");
        let follow = || rest(crate::logs::read(directory.clone(), FOLLOW, || true));
        let (path, limits) = (directory.clone(), Limits { max_bytes: 1, max_files: usize::MAX });
        let logger =
            tokio::task::spawn_blocking(move || Logger::start(&path, limits, compress).write(0..100));
        let (first, second, logger) = tokio::join!(follow(), follow(), logger);
        logger.unwrap();
        assert_eq!([first, second], [Vec::from_iter(0..100), Vec::from_iter(0..100)]);
    }
}

#[tokio::test]
async fn a_follower_of_a_silent_container_ends_at_its_time() {
    let directory = tempfile::tempdir().unwrap();
    let mut logger = Logger::start(directory.path(), LIMITS, false);
    logger.write(0..1);
    let query = LogQuery { until: Some(SystemTime::now() + Duration::from_millis(100)), ..FOLLOW };
    assert_eq!(rest(crate::logs::read(directory.path().to_owned(), query, || true)).await, [0]);
}

#[tokio::test]
async fn a_follower_ends_when_the_container_is_removed_before_its_start() {
    let parent = tempfile::tempdir().unwrap();
    let marker = parent.path().join("etc");
    std::fs::create_dir(&marker).unwrap();
    let (asked, path) = (tokio::sync::watch::Sender::new(0), marker.clone());
    let mut questions = asked.subscribe();
    let expected = move || (path.exists(), asked.send_modify(|count| *count += 1)).0;
    let remove = async {
        questions.wait_for(|count| *count > 1).await.unwrap();
        std::fs::remove_dir(marker).unwrap();
    };
    let stream = crate::logs::read(parent.path().join("log"), FOLLOW, expected);
    assert!(tokio::join!(rest(stream), remove).0.is_empty());
}
