//! Decides when a health check runs next, and what its results mean.
//!
//! Pure. The rules are Docker's: a container is healthy from the first success on. Until then, failures within the start
//! period do not count. A success clears the failures before it. A caller may add a *slow start limit*, within which
//! failures count but do not yet make a starting container unhealthy.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::HealthCheck;

/// The number of results that are kept, as in Docker.
const MAX_PROBES: usize = 5;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    pub status: HealthStatus,
    pub failing_streak: u32,
    pub probes: Vec<Probe>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthStatus {
    #[default]
    Starting,
    Healthy,
    Unhealthy,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub start: SystemTime,
    pub end: SystemTime,
    /// `None` if the check has timed out or could not be started.
    pub exit_code: Option<u32>,
    pub output: String,
}

impl HealthStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }
}

/// Says whether a successful check makes an unhealthy container healthy again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// A user's container keeps running, and becomes healthy again.
    Possible,
    /// A task stays unhealthy: it is stopped, and another task replaces it.
    Never,
}

#[derive(Debug, Clone)]
pub struct Monitor {
    check: HealthCheck,
    health: Health,
    recovery: Recovery,
    slow_start_limit: Duration,
}

impl Monitor {
    pub fn new(check: HealthCheck, health: Health, recovery: Recovery) -> Self {
        Self { check, health, recovery, slow_start_limit: Duration::ZERO }
    }

    /// Lets the container become healthy until it is `limit` old. Unlike a start period, this keeps the check's interval.
    #[must_use]
    pub fn with_slow_start_limit(self, limit: Duration) -> Self {
        Self { slow_start_limit: limit, ..self }
    }

    pub fn check(&self) -> &HealthCheck {
        &self.check
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    /// The time from the end of a run, or from the container's start, to the next run. `age` is the container's age.
    pub fn pause(&self, age: Duration) -> Duration {
        if self.is_in_start_period(age) { self.check.start_interval } else { self.check.interval }
    }

    /// Records the result of a run that started at `age`. Returns whether the status has changed.
    pub fn record(&mut self, probe: Probe, age: Duration) -> bool {
        let before = self.health.status;
        if probe.exit_code == Some(0) {
            self.succeed();
        } else if !self.is_in_start_period(age) {
            self.fail(age);
        }
        let probes = &mut self.health.probes;
        probes.push(probe);
        probes.drain(..probes.len().saturating_sub(MAX_PROBES));
        self.health.status != before
    }

    fn is_in_start_period(&self, age: Duration) -> bool {
        self.health.status == HealthStatus::Starting && age < self.check.start_period
    }

    fn succeed(&mut self) {
        if self.health.status != HealthStatus::Unhealthy || self.recovery == Recovery::Possible {
            self.health.status = HealthStatus::Healthy;
        }
        self.health.failing_streak = 0;
    }

    fn fail(&mut self, age: Duration) {
        self.health.failing_streak = self.health.failing_streak.saturating_add(1);

        let may_start_late = self.health.status == HealthStatus::Starting && age < self.slow_start_limit;
        if self.health.failing_streak >= self.check.retries && !may_start_late {
            self.health.status = HealthStatus::Unhealthy;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn monitor(start_period: u64) -> Monitor {
        let check = HealthCheck {
            command: vec!["true".into()],
            interval: Duration::from_secs(30),
            timeout: Duration::from_secs(30),
            retries: 3,
            start_period: Duration::from_secs(start_period),
            start_interval: Duration::from_secs(5),
        };
        Monitor::new(check, Health::default(), Recovery::Never)
    }

    fn healthy(check: HealthCheck) -> Monitor {
        Monitor::new(check, Health { status: HealthStatus::Healthy, ..Health::default() }, Recovery::Never)
    }

    /// Status, streak and pause after each exit code, of which -1 is a timeout. The runs take no time.
    fn course(mut monitor: Monitor, outcomes: &[i32]) -> Vec<(&'static str, u32, u64)> {
        let mut age = monitor.pause(Duration::ZERO);
        let mut course = Vec::new();
        for outcome in outcomes {
            let time = SystemTime::UNIX_EPOCH;
            monitor.record(
                Probe {
                    start: time,
                    end: time,
                    exit_code: u32::try_from(*outcome).ok(),
                    output: String::new(),
                },
                age,
            );
            assert!(monitor.health.probes.len() <= MAX_PROBES);
            let pause = monitor.pause(age);
            course.push((monitor.health.status.as_str(), monitor.health.failing_streak, pause.as_secs()));
            age += pause;
        }
        course
    }

    #[test]
    fn a_users_container_recovers() {
        let monitor = Monitor { recovery: Recovery::Possible, ..monitor(0) };
        assert_eq!(course(monitor, &[1, 1, 1, 0])[2..], [("unhealthy", 3, 30), ("healthy", 0, 30)]);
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
    fn a_slow_starter_may_become_healthy_until_its_limit() {
        let last_status = |outcomes: &[i32]| {
            let patient = monitor(0).with_slow_start_limit(Duration::from_secs(170));
            course(patient, outcomes).last().unwrap().0
        };

        // The runs are 30 s apart.
        assert_eq!(last_status(&[1, 1, 1, 1, 1]), "starting");
        assert_eq!(last_status(&[1, 1, 1, 1, 1, 0]), "healthy");
        assert_eq!(last_status(&[1, 1, 1, 1, 1, 1]), "unhealthy");
        assert_eq!(last_status(&[0, 1, 1, 1]), "unhealthy", "the first success ends the start");
    }

    #[test]
    fn an_adopted_healthy_task_stays_healthy_until_its_check_fails() {
        let before = healthy(monitor(100).check);
        assert_eq!(
            course(before, &[1, 1, 1]),
            [("healthy", 1, 30), ("healthy", 2, 30), ("unhealthy", 3, 30)]
        );
    }

    #[test]
    fn one_failure_suffices_with_one_retry() {
        let mut check = monitor(0).check;
        check.retries = 1;
        assert_eq!(course(healthy(check), &[1]), [("unhealthy", 1, 30)]);
    }
}
