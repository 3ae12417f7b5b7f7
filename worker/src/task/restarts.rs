//! Applies a restart policy to the restarts that this node makes itself, while it reaches no manager. Pure.

use std::collections::VecDeque;
use std::time::Duration;

use proto::model::RestartPolicy;
use tokio::time::Instant;

/// The restarts of one task.
#[derive(Debug)]
pub struct Restarts {
    count: u32,
    /// The times of the last restarts, as many as the policy allows. They leave out the growth of the delays, or the
    /// attempts of a task that always fails would leave the window before they are used up.
    attempts: VecDeque<Duration>,
    /// The time of the last start on the same scale.
    clock: Duration,
    started: Instant,
    early_failures: u32,
}

impl Restarts {
    /// `count` restarts were made by an earlier process. They count as if they had just happened.
    pub fn new(count: u32, policy: &RestartPolicy, now: Instant) -> Self {
        let counted = u64::from(count).min(policy.max_attempts);
        let attempts = (0..counted).map(|_| Duration::ZERO).collect();
        Self { count, attempts, clock: Duration::ZERO, started: now, early_failures: 0 }
    }

    pub const fn count(&self) -> u32 {
        self.count
    }

    /// The task's process has ended. Returns the delay before its restart, or `None` if the policy allows none.
    pub fn record_exit(
        &mut self,
        policy: &RestartPolicy,
        has_failed: bool,
        now: Instant,
    ) -> Option<Duration> {
        let age = now - self.started;
        self.clock += age;
        self.early_failures = if has_failed && policy.is_early(age) { self.early_failures + 1 } else { 0 };

        self.attempts.retain(|at| policy.window.is_zero() || self.clock.saturating_sub(*at) <= policy.window);
        let is_used_up = policy.max_attempts > 0 && self.attempts.len() as u64 >= policy.max_attempts;
        (policy.restarts_after(has_failed) && !is_used_up).then(|| policy.delay_after(self.early_failures))
    }

    pub fn record_restart(&mut self, policy: &RestartPolicy, now: Instant) {
        if policy.max_attempts > 0 {
            self.attempts.push_back(self.clock);
        }
        self.count += 1;
        self.clock += policy.delay;
        self.started = now;
    }
}

#[cfg(test)]
mod tests {
    use proto::model::RestartCondition;

    use super::*;

    /// The delays in seconds after runs that last so many seconds and fail, until the policy gives up.
    fn delays(policy: &RestartPolicy, earlier: u32, runs: &[u64]) -> Vec<u64> {
        let mut now = Instant::now();
        let mut restarts = Restarts::new(earlier, policy, now);
        let delays = runs.iter().map_while(|seconds| {
            now += Duration::from_secs(*seconds);
            let delay = restarts.record_exit(policy, true, now)?;
            now += delay;
            restarts.record_restart(policy, now);
            Some(delay.as_secs())
        });
        delays.collect()
    }

    #[test]
    fn the_delay_doubles_after_early_failures_until_the_attempts_are_used_up() {
        let unlimited = RestartPolicy::default();
        assert_eq!(delays(&unlimited, 0, &[1, 1, 1, 1, 1, 500, 1]), [5, 10, 20, 40, 60, 5, 5]);

        let limited = RestartPolicy { max_attempts: 3, ..unlimited };
        assert_eq!(delays(&limited, 0, &[1; 9]), [5, 10, 20]);
        assert_eq!(delays(&limited, 2, &[1; 9]), [5]);

        let windowed = RestartPolicy { window: Duration::from_secs(20), ..limited };
        assert_eq!(delays(&windowed, 0, &[1; 9]), [5, 10, 20]);
        assert_eq!(delays(&windowed, 0, &[100; 5]), [5; 5]);
    }

    #[test]
    fn the_condition_decides_which_exits_are_restarted() {
        let restarts = |condition, has_failed| {
            let policy = RestartPolicy { condition, ..RestartPolicy::default() };
            Restarts::new(0, &policy, Instant::now())
                .record_exit(&policy, has_failed, Instant::now())
                .is_some()
        };

        assert!(restarts(RestartCondition::Any, false));
        assert!(restarts(RestartCondition::OnFailure, true));
        assert!(!restarts(RestartCondition::OnFailure, false));
        assert!(!restarts(RestartCondition::None, true));
    }
}
