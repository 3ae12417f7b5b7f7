//! Decides when the health check of a task runs next, and what its results mean.
//!
//! Pure. The rules are Docker's: a container is healthy from the first success on. Until then, failures within the
//! start period do not count. A success clears the failures before it.
//!
//! Invariant: an unhealthy task stays unhealthy. It is stopped, and another task replaces it.

use std::time::Duration;

use engine::health::HealthCheck;
use proto::model::{Health, HealthState, Probe};

/// The number of results that managers get, and the largest size of their output.
const MAX_PROBES: usize = 3;
const MAX_OUTPUT_BYTES: usize = 1024;
/// The largest size of the line of output that explains a failure.
const MAX_LINE_BYTES: usize = 200;
/// The least time between two reports while the state stays the same. Each report is an entry in the managers' log.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub struct HealthMonitor {
    check: HealthCheck,
    health: Health,
    /// The health that was last reported, and the age of the container at that time.
    reported: (Health, Duration),
}

impl HealthMonitor {
    /// `was_healthy`: the health check had succeeded before this process started.
    pub fn new(check: HealthCheck, was_healthy: bool) -> Self {
        let state = if was_healthy { HealthState::Healthy } else { HealthState::Starting };
        let health = Health { state, succeeded: was_healthy, ..Health::default() };
        Self { check, reported: (health.clone(), Duration::ZERO), health }
    }

    pub fn check(&self) -> &HealthCheck {
        &self.check
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    /// The time from the end of a run, or from the container's start, to the next run. `age` is that of the container.
    pub fn pause(&self, age: Duration) -> Duration {
        if self.is_in_start_period(age) { self.check.start_interval } else { self.check.interval }
    }

    /// Records the result of a run that started at `age`. Returns whether the state has changed.
    pub fn record(&mut self, mut probe: Probe, age: Duration) -> bool {
        let before = self.health.state;
        probe.output.truncate(probe.output.floor_char_boundary(MAX_OUTPUT_BYTES));
        match probe.exit_code {
            0 => self.succeed(),
            _ if self.is_in_start_period(age) => {}
            _ => self.fail(),
        }
        self.health.probes.push(probe);
        let surplus = self.health.probes.len().saturating_sub(MAX_PROBES);
        self.health.probes.drain(..surplus);
        self.health.state != before
    }

    /// Returns whether the last result should be reported although the state is the same. The caller must then report
    /// it.
    pub fn should_report(&mut self, age: Duration) -> bool {
        let (reported, reported_at) = &self.reported;
        let has_changed = last_failure(reported) != last_failure(&self.health);
        let is_first_failure = last_failure(reported).is_none();
        if !has_changed || (!is_first_failure && age < *reported_at + REPORT_INTERVAL) {
            return false;
        }
        self.mark_reported(age);
        true
    }

    pub fn mark_reported(&mut self, age: Duration) {
        self.reported = (self.health.clone(), age);
    }

    /// The last failure in one line; empty if the last run succeeded, or there was none.
    pub fn problem(&self) -> String {
        let Some(last) = self.health.probes.last().filter(|probe| probe.exit_code != 0) else {
            return String::new();
        };
        let line = last.output.lines().map(str::trim).rfind(|line| !line.is_empty());
        let mut line: String = match line {
            Some(line) => line.chars().map(|c| if c.is_control() { ' ' } else { c }).collect(),
            None => format!("its check exits with {}", last.exit_code),
        };
        if line.len() > MAX_LINE_BYTES {
            line.truncate(line.floor_char_boundary(MAX_LINE_BYTES));
            line.push('…');
        }
        let is_unhealthy = self.health.state == HealthState::Unhealthy;
        format!("{}: {line}", if is_unhealthy { "unhealthy container" } else { "health check" })
    }

    fn is_in_start_period(&self, age: Duration) -> bool {
        self.health.state == HealthState::Starting && age < self.check.start_period
    }

    fn succeed(&mut self) {
        if self.health.state == HealthState::Starting {
            (self.health.state, self.health.succeeded) = (HealthState::Healthy, true);
        }
        self.health.failing_streak = 0;
    }

    fn fail(&mut self) {
        self.health.failing_streak += 1;
        if self.health.failing_streak >= self.check.retries {
            self.health.state = HealthState::Unhealthy;
        }
    }
}

/// The number of failures in a row, with exit code and output of the last run. `None` if that succeeded.
fn last_failure(health: &Health) -> Option<(u32, i32, &str)> {
    let last = health.probes.last().filter(|probe| probe.exit_code != 0)?;
    Some((health.failing_streak, last.exit_code, &last.output))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn monitor(start_period: u64) -> HealthMonitor {
        let check = HealthCheck {
            command: vec!["true".into()],
            interval: seconds(30),
            timeout: seconds(30),
            retries: 3,
            start_period: seconds(start_period),
            start_interval: seconds(5),
        };
        HealthMonitor::new(check, false)
    }

    fn probe(exit_code: i32) -> Probe {
        output(exit_code, "")
    }

    fn output(exit_code: i32, output: &str) -> Probe {
        let now = SystemTime::UNIX_EPOCH;
        Probe { started: now, ended: now, exit_code, output: output.into() }
    }

    /// State, streak and pause after each outcome; runs as the pauses say, each taking no time.
    fn course(mut monitor: HealthMonitor, outcomes: &[i32]) -> Vec<(&'static str, u32, u64)> {
        let mut age = monitor.pause(Duration::ZERO);
        let mut course = Vec::new();
        for outcome in outcomes {
            monitor.record(probe(*outcome), age);
            let pause = monitor.pause(age);
            course.push((monitor.health().state.name(), monitor.health().failing_streak, pause.as_secs()));
            age += pause;
        }
        course
    }

    #[test]
    fn consecutive_failures_make_a_task_unhealthy() {
        assert_eq!(
            course(monitor(0), &[1, 0, 1, -1, 0, 1, 2, -1]),
            [
                ("starting", 1, 30),
                ("healthy", 0, 30),
                ("healthy", 1, 30),
                ("healthy", 2, 30),
                ("healthy", 0, 30),
                ("healthy", 1, 30),
                ("healthy", 2, 30),
                ("unhealthy", 3, 30),
            ]
        );
        assert_eq!(course(monitor(0), &[1, 1, 1, 0])[2..], [("unhealthy", 3, 30), ("unhealthy", 0, 30)]);
    }

    #[test]
    fn failures_within_the_start_period_do_not_count_before_the_first_success() {
        // At 5, 10, 15 and 20 s, and then every 30 s.
        assert_eq!(
            course(monitor(18), &[1, 1, 1, 1, 1, 1]),
            [
                ("starting", 0, 5),
                ("starting", 0, 5),
                ("starting", 0, 5),
                ("starting", 1, 30),
                ("starting", 2, 30),
                ("unhealthy", 3, 30),
            ]
        );
        assert_eq!(
            course(monitor(100), &[1, 0, 1, 1, 1])[1..],
            [("healthy", 0, 30), ("healthy", 1, 30), ("healthy", 2, 30), ("unhealthy", 3, 30)]
        );
    }

    #[test]
    fn an_adopted_healthy_task_stays_healthy_until_its_check_fails() {
        let before = HealthMonitor::new(monitor(100).check, true);
        assert!(before.health().succeeded);
        assert_eq!(
            course(before, &[1, 1, 1]),
            [("healthy", 1, 30), ("healthy", 2, 30), ("unhealthy", 3, 30)]
        );
    }

    #[test]
    fn one_failure_suffices_with_one_retry() {
        let mut check = monitor(0).check;
        check.retries = 1;
        assert_eq!(course(HealthMonitor::new(check, true), &[1]), [("unhealthy", 1, 30)]);
    }

    #[test]
    fn changed_results_are_reported_at_intervals() {
        let mut monitor = monitor(1000);
        let mut should_report = |probe, age| {
            monitor.record(probe, seconds(age));
            monitor.should_report(seconds(age))
        };
        assert!(should_report(output(1, "a"), 1));
        assert!(!should_report(output(1, "b"), 6), "too soon");
        assert!(should_report(output(1, "b"), 11));
        assert!(!should_report(output(1, "b"), 31), "nothing new");
        assert!(should_report(probe(0), 32), "it has recovered");
        assert!(!should_report(probe(0), 99));
    }

    #[test]
    fn the_problem_is_the_last_line_of_output() {
        let mut monitor = monitor(0);
        assert_eq!(monitor.problem(), "");
        monitor.record(output(1, "connecting\n cannot \x1b connect\n\n"), seconds(1));
        assert_eq!(monitor.problem(), "health check: cannot   connect");
        monitor.record(probe(7), seconds(1));
        assert_eq!(monitor.problem(), "health check: its check exits with 7");
        monitor.record(output(-1, &"ä".repeat(3000)), seconds(1));
        let problem = monitor.problem();
        assert!(problem.starts_with("unhealthy container: ää") && problem.len() < 240, "{problem}");
        assert_eq!(monitor.health().probes.len(), 3);
        assert_eq!(monitor.health().probes[2].output.len(), 1024);
        monitor.record(probe(0), seconds(1));
        assert_eq!((monitor.problem(), monitor.health().state), (String::new(), HealthState::Unhealthy));
    }
}
