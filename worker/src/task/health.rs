//! Turns the health of a task into reports for the managers. The engine's [`Monitor`] has the rules. Pure.

use std::time::Duration;

use engine::health::{HealthCheck, HealthStatus, Monitor, Probe, Recovery};
use proto::model::{self, Health, HealthState, Task};
use proto::units;

/// The number of results that managers get, and the largest size of their output.
const MAX_PROBES: usize = 3;
const MAX_OUTPUT_BYTES: usize = 1024;
/// The largest size of the line of output that explains a failure.
const MAX_LINE_BYTES: usize = 200;
/// The least time between two reports while the state stays the same. Each report is an entry in the managers' log.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The rules for a task that has not been healthy yet.
#[derive(Debug, Clone, Copy, Default)]
pub struct StartRules {
    pub slow_start_limit: Option<Duration>,
    /// The task's settings come from a Compose file, in whose terms an error gives advice.
    pub is_in_stack: bool,
}

impl StartRules {
    pub fn of(task: &Task) -> Self {
        Self {
            slow_start_limit: task.slow_start_limit(),
            is_in_stack: task.service_annotations.stack().is_some(),
        }
    }
}

#[derive(Debug, Clone)]
pub struct HealthReports {
    monitor: Monitor,
    rules: StartRules,
    /// The monitor's current result, shortened to fit a report.
    health: Health,
    /// The health that was last reported, and the age of the container at that time.
    reported: (Health, Duration),
}

impl HealthReports {
    /// `was_healthy`: the health check had succeeded before this process started.
    pub fn new(check: HealthCheck, rules: StartRules, was_healthy: bool) -> Self {
        let status = if was_healthy { HealthStatus::Healthy } else { HealthStatus::Starting };
        let monitor =
            Monitor::new(check, engine::health::Health { status, ..Default::default() }, Recovery::Never)
                .with_slow_start_limit(rules.slow_start_limit.unwrap_or_default());
        let health = to_model(monitor.health(), was_healthy);
        Self { monitor, rules, reported: (health.clone(), Duration::ZERO), health }
    }

    pub fn check(&self) -> &HealthCheck {
        self.monitor.check()
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    /// The results before they are shortened for the managers.
    pub fn full_health(&self) -> &engine::health::Health {
        self.monitor.health()
    }

    /// The time until the next run. `age` is the container's age.
    pub fn pause(&self, age: Duration) -> Duration {
        self.monitor.pause(age)
    }

    /// Records the result of a run that started at `age`. Returns whether the state has changed.
    pub fn record(&mut self, probe: Probe, age: Duration) -> bool {
        let has_changed = self.monitor.record(probe, age);
        self.health = to_model(self.monitor.health(), self.health.succeeded);
        has_changed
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
        let advice = match lacks_program(last.exit_code, &line) {
            true if !self.health.succeeded => Some(self.advice_for_missing_program()),
            _ => self.advice().filter(|_| is_unhealthy),
        };
        let state = if is_unhealthy { "unhealthy container" } else { "health check" };
        format!("{state}: {line}{}", advice.unwrap_or_default())
    }

    fn advice_for_missing_program(&self) -> String {
        let switch =
            if self.rules.is_in_stack { "\"healthcheck: {disable: true}\"" } else { "--no-healthcheck" };
        format!(
            "; the check cannot run in this image: use a program that it has, or disable the check with {switch}"
        )
    }

    /// Names the remedy for a stack's task that may only have been slow to start.
    fn advice(&self) -> Option<String> {
        if self.health.succeeded || !self.rules.is_in_stack {
            return None;
        }

        let allowed = self.check().start_period.max(self.rules.slow_start_limit.unwrap_or_default());
        Some(format!(
            "; it was not healthy within {}: if it needs longer, set a longer start_period in its healthcheck",
            units::duration(allowed)
        ))
    }
}

/// Many checks end with `|| exit 1`, so only the words of the shell or the OCI runtime tell that their program is missing.
fn lacks_program(exit_code: i32, last_line: &str) -> bool {
    const NOT_FOUND: i32 = 127;
    exit_code == NOT_FOUND
        || [": not found", ": command not found"].iter().any(|end| last_line.ends_with(end))
        || last_line.contains("executable file not found")
}

fn to_model(health: &engine::health::Health, has_succeeded: bool) -> Health {
    let state = match health.status {
        HealthStatus::Starting => HealthState::Starting,
        HealthStatus::Healthy => HealthState::Healthy,
        HealthStatus::Unhealthy => HealthState::Unhealthy,
    };
    let probe = |probe: &Probe| model::Probe {
        started: probe.start,
        ended: probe.end,
        exit_code: probe.exit_code.map_or(-1, |code| i32::try_from(code).unwrap_or(i32::MAX)),
        output: probe.output[..probe.output.floor_char_boundary(MAX_OUTPUT_BYTES)].trim().to_owned(),
    };
    let latest = &health.probes[health.probes.len().saturating_sub(MAX_PROBES)..];
    Health {
        state,
        failing_streak: health.failing_streak,
        succeeded: has_succeeded || state == HealthState::Healthy,
        probes: latest.iter().map(probe).collect(),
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

    fn monitor(start_period: u64) -> HealthReports {
        let check = HealthCheck {
            command: vec!["true".into()],
            interval: seconds(30),
            timeout: seconds(30),
            retries: 3,
            start_period: seconds(start_period),
            start_interval: seconds(5),
        };
        HealthReports::new(check, StartRules::default(), false)
    }

    fn probe(exit_code: i32) -> Probe {
        output(exit_code, "")
    }

    fn output(exit_code: i32, output: &str) -> Probe {
        let now = SystemTime::UNIX_EPOCH;
        Probe { start: now, end: now, exit_code: exit_code.try_into().ok(), output: output.into() }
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
    fn a_stacks_task_that_was_never_healthy_is_advised_a_start_period() {
        let rules = StartRules { slow_start_limit: Some(seconds(120)), is_in_stack: true };
        let mut reports = HealthReports::new(monitor(0).check().clone(), rules, false);

        for age in [30, 60, 90] {
            reports.record(output(1, "refused"), seconds(age));
        }
        assert_eq!(reports.problem(), "health check: refused");

        reports.record(output(1, "refused"), seconds(120));
        let problem = reports.problem();
        assert!(
            problem.starts_with("unhealthy container: refused; it was not healthy within 2m"),
            "{problem}"
        );
        assert!(problem.contains("start_period"), "{problem}");
    }

    #[test]
    fn a_check_whose_program_is_missing_is_not_taken_for_a_slow_start() {
        let rules = StartRules { slow_start_limit: Some(seconds(120)), is_in_stack: true };
        let mut reports = HealthReports::new(monitor(0).check().clone(), rules, false);

        for age in [30, 60, 120] {
            reports.record(output(1, "/bin/sh: curl: not found"), seconds(age));
            let problem = reports.problem();
            assert!(problem.contains("cannot run") && problem.ends_with("{disable: true}\""), "{problem}");
        }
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
