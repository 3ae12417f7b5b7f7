//! Creates many objects and measures the rate and the longest pauses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::writers::Members;

/// The pause between two checks whether a snapshot is being built.
const CHECK_PERIOD: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug)]
pub struct BulkCreate {
    /// Objects created in a second.
    pub first_tenth: f64,
    pub last_tenth: f64,
    /// The longest time between two successive answers to any client.
    pub longest_gap_ms: f64,
    pub longest_gap_while_building_ms: f64,
    pub building_percent: f64,
}

impl BulkCreate {
    /// Creates `objects` objects with `clients` concurrent clients, each of which uses all members in turn.
    pub fn run(
        runtime: &Runtime,
        members: &Members,
        objects: usize,
        clients: usize,
        building: impl Fn() -> bool,
    ) -> Self {
        let begun = Instant::now();
        let (answers, intervals) = std::thread::scope(|scope| {
            let writers = scope.spawn(|| runtime.block_on(create_all(members, objects, clients)));
            let intervals = intervals(building, || writers.is_finished());
            (writers.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause)), intervals)
        });
        Self::of(begun, &answers, &intervals)
    }

    /// Computes the figures from the sorted times of all answers and from the times when snapshots were being
    /// built.
    fn of(begun: Instant, answers: &[Instant], intervals: &[(Instant, Instant)]) -> Self {
        let tenth = answers.len() / 10;
        let per_second = |from: Instant, to: Instant| tenth as f64 / (to - from).as_secs_f64();
        let last = answers.len() - 1;
        let milliseconds = |duration: Duration| duration.as_secs_f64() * 1e3;
        let gaps = || answers.windows(2).map(|pair| (pair[0], pair[1]));
        let built = |(from, to): &(Instant, Instant)| {
            intervals.iter().any(|interval| interval.0 < *to && *from < interval.1)
        };
        let longest = |gaps: &mut dyn Iterator<Item = (Instant, Instant)>| {
            milliseconds(gaps.map(|(from, to)| to - from).max().unwrap_or_default())
        };
        let total: Duration = intervals.iter().map(|(from, to)| *to - *from).sum();
        Self {
            first_tenth: per_second(begun, answers[tenth]),
            last_tenth: per_second(answers[last - tenth], answers[last]),
            longest_gap_ms: longest(&mut gaps()),
            longest_gap_while_building_ms: longest(&mut gaps().filter(built)),
            building_percent: 100.0 * total.as_secs_f64() / (answers[last] - begun).as_secs_f64(),
        }
    }
}

/// Returns the intervals in which `building` was true, until `is_over`.
fn intervals(building: impl Fn() -> bool, is_over: impl Fn() -> bool) -> Vec<(Instant, Instant)> {
    let (mut intervals, mut since) = (Vec::new(), None);
    while !is_over() {
        match (building(), since) {
            (true, None) => since = Some(Instant::now()),
            (false, Some(from)) => {
                intervals.push((from, Instant::now()));
                since = None;
            }
            _ => {}
        }
        std::thread::sleep(CHECK_PERIOD);
    }
    intervals.extend(since.map(|from| (from, Instant::now())));
    intervals
}

/// Creates the objects and returns the sorted times of the answers.
async fn create_all(members: &Members, objects: usize, clients: usize) -> Vec<Instant> {
    let (next, mut writers) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
    for client in 0..clients {
        writers.spawn(write(members.clone(), client, Arc::clone(&next), objects));
    }
    let mut answers = writers.join_all().await.concat();
    answers.sort();
    answers
}

async fn write(members: Members, client: usize, next: Arc<AtomicUsize>, objects: usize) -> Vec<Instant> {
    let mut connections = Vec::new();
    for number in 0..members.sockets.len() {
        let connection = members.connect(number).await;
        connections.push(connection.unwrap_or_else(|error| panic!("{}: {error}", members.name)));
    }
    let mut answers = Vec::new();
    for turn in client.. {
        let number = next.fetch_add(1, Ordering::Relaxed);
        if number >= objects {
            break;
        }
        let created = connections[turn % members.sockets.len()].create(&format!("object-{number}")).await;
        created.unwrap_or_else(|error| panic!("{} refused object-{number}: {error}", members.name));
        answers.push(Instant::now());
    }
    answers
}
