//! Pings from a sandbox while the test changes the network, and notices packets that are lost.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, UNIX_EPOCH};

/// The number of answers between two changes.
const ANSWERS: usize = 30;
/// The time limit for each answer, also in a slow guest.
const TIMEOUT: Duration = Duration::from_secs(30);

pub struct Pings {
    ping: Child,
    answers: Receiver<Answer>,
    answered: BTreeSet<u64>,
}

struct Answer {
    number: u64,
    /// The time at which the request was sent, in seconds since 1970.
    sent: f64,
}

impl Pings {
    pub fn start(netns: &Path, target: &str) -> Self {
        // At the higher rate `ping` polls without a pause, and takes the guest's one processor from the tests.
        let interval = if std::env::var_os("IN_GUEST").is_some() { "0.05" } else { "0.01" };
        let mut ping = Command::new("nsenter")
            .arg(format!("--net={}", netns.display()))
            .args(["ping", "-n", "-D", "-i", interval, target])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(ping.stdout.take().unwrap());
        let (sender, answers) = channel();
        // `ping` would pause if nobody read its output during a long change. The thread ends with `ping`.
        std::thread::spawn(move || {
            let lines = output.lines().map_while(Result::ok);
            lines.filter_map(|line| Answer::parse(&line)).try_for_each(|answer| sender.send(answer))
        });
        Self { ping, answers, answered: BTreeSet::new() }
    }

    /// Waits for answers to requests that are sent after this call, so that packets pass before the next change.
    pub fn wait_for_answers(&mut self) {
        let called = UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        let mut newer = 0;
        while newer < ANSWERS {
            let answer = self.answers.recv_timeout(TIMEOUT);
            let answer = answer.unwrap_or_else(|error| panic!("no ping is answered: {error}"));
            newer += usize::from(answer.sent > called);
            self.answered.insert(answer.number);
        }
    }

    /// Stops the pings. All requests before the last answered one must have been answered. The later ones may have been
    /// on their way; they were sent after this call, so no change can have lost them.
    pub fn assert_none_lost(mut self) {
        self.wait_for_answers();
        self.ping.kill().unwrap();
        self.answered.extend(self.answers.iter().map(|answer| answer.number));
        let last = *self.answered.last().unwrap();
        let lost: Vec<_> = (1..last).filter(|number| !self.answered.contains(number)).collect();
        assert!(lost.is_empty(), "of {last} packets these were lost: {lost:?}");
    }
}

impl Drop for Pings {
    fn drop(&mut self) {
        let _ = self.ping.kill();
        let _ = self.ping.wait();
    }
}

impl Answer {
    /// Parses a line such as `[1700000000.123456] 64 bytes from 10.9.0.11: icmp_seq=7 ttl=64 time=0.051 ms`.
    fn parse(line: &str) -> Option<Self> {
        let value = |key: &str| line.split_once(key)?.1.split([' ', ']']).next();
        let received: f64 = value("[")?.parse().ok()?;
        let round_trip_ms: f64 = value("time=")?.parse().ok()?;
        Some(Self { number: value("icmp_seq=")?.parse().ok()?, sent: received - round_trip_ms / 1000.0 })
    }
}
