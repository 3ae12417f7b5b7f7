use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use proptest::prelude::*;
use tempfile::TempDir;

use super::*;

struct Log(TempDir);

impl Log {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> PathBuf {
        self.0.path().join(FILE)
    }

    fn append(&self, text: &str) {
        let mut file = File::options().create(true).append(true).open(self.path()).unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }

    fn write(&self, numbers: Range<u64>) {
        self.append(&String::from_iter(numbers.map(|number| record(number).to_line())));
    }

    fn rotate(&self) {
        fs::rename(self.path(), self.0.path().join(PREVIOUS_FILE)).unwrap();
    }

    fn open(&self, filter: Filter, tail: Option<u64>) -> io::Result<Reader> {
        Reader::open(self.0.path().into(), filter, tail)
    }
}

fn at(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds)
}

/// The number is both the time and the size.
fn record(number: u64) -> Record {
    Record {
        time: humantime::format_rfc3339_millis(at(number)).to_string(),
        route: ["shop", "shop/api", "shopping"][number as usize % 3].into(),
        service_id: format!("s{}", number % 2),
        status: if number.is_multiple_of(5) { 502 } else { 200 },
        path: r#"/shop/"status":200"#.into(),
        bytes: number,
        ..Record::default()
    }
}

fn numbers(reader: &mut Reader) -> Vec<u64> {
    std::iter::from_fn(|| reader.read().unwrap()).flatten().map(|record| record.bytes).collect()
}

#[test]
fn records_are_selected_by_route_service_status_and_time() {
    let log = Log::new();
    log.write(0..6);
    let select = |filter| numbers(&mut log.open(filter, None).unwrap());

    assert_eq!(select(Filter { routes: vec!["shop".into()], ..Filter::default() }), [0, 1, 3, 4]);
    assert_eq!(select(Filter { routes: vec!["shop/api".into()], ..Filter::default() }), [1, 4]);
    assert_eq!(select(Filter { service_ids: ["s1".into()].into(), ..Filter::default() }), [1, 3, 5]);
    assert_eq!(select(Filter { only_errors: true, ..Filter::default() }), [0, 5]);
    assert_eq!(select(Filter { since: Some(at(2)), until: Some(at(4)), ..Filter::default() }), [2, 3]);
}

#[test]
fn a_follower_gets_each_record_once_across_rotation_and_truncation() {
    let log = Log::new();
    let mut reader = log.open(Filter::default(), Some(0)).unwrap();

    let line = record(1).to_line();
    log.write(0..1);
    log.append(&line[..9]);
    assert_eq!(numbers(&mut reader), [0]);

    log.append(&line[9..]);
    log.rotate();
    log.write(2..3);
    log.rotate();
    log.write(3..5);
    assert_eq!(numbers(&mut reader), [1, 2, 3, 4]);

    fs::write(log.path(), record(5).to_line()).unwrap();
    assert_eq!(numbers(&mut reader), [5]);
}

#[test]
fn links_and_pipes_are_refused() {
    let other = Log::new();
    other.write(0..1);

    let log = Log::new();
    std::os::unix::fs::symlink(other.path(), log.path()).unwrap();
    assert!(log.open(Filter::default(), None).is_err());

    fs::remove_file(log.path()).unwrap();
    nix::unistd::mkfifo(&log.path(), nix::sys::stat::Mode::S_IRWXU).unwrap();
    assert!(log.open(Filter::default(), None).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_start_is_found_in_either_file_and_behind_garbage(
        rotation in 0..1000_u64,
        garbage in 0..150_000_usize,
        tail in proptest::option::of(0..250_u64),
        since in proptest::option::of(0..1100_u64),
    ) {
        let log = Log::new();
        log.write(0..rotation);
        log.rotate();
        log.append(&("\0".repeat(garbage) + "\n"));
        log.write(rotation..1000);

        let matching = Vec::from_iter((since.unwrap_or(0)..1000).filter(|number| number.is_multiple_of(5)));
        let skipped = tail.map_or(0, |tail| matching.len().saturating_sub(tail as usize));
        let filter = Filter { only_errors: true, since: since.map(at), ..Filter::default() };
        assert_eq!(numbers(&mut log.open(filter, tail).unwrap()), matching[skipped..]);
    }
}
