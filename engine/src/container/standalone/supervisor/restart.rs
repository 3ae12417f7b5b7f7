//! Decides whether and when a container that has ended starts again, by Docker's rules. Pure.

use std::time::Duration;

use crate::container::{RestartPolicy, State, Status};

const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// After a run of this length, the pauses begin anew.
pub(super) const LONG_RUN: Duration = Duration::from_secs(10);

impl RestartPolicy {
    /// Returns whether a container that has just ended in `state` starts again.
    pub(crate) fn restarts(self, state: &State) -> bool {
        !state.is_stopped
            && match self {
                Self::No => false,
                Self::Always | Self::UnlessStopped => true,
                Self::OnFailure { max_restarts } => {
                    state.exit_code != 0 && (max_restarts == 0 || state.restarts < max_restarts)
                }
            }
    }

    /// Returns whether a container that does not run is started together with swarmd.
    pub(super) fn starts_with_daemon(self, state: &State) -> bool {
        state.status == Status::Restarting
            || state.started.is_some() && (self == Self::Always || self.restarts(state))
    }
}

/// The pause before a restart that follows so many short runs.
pub(super) fn pause(short_runs: u32) -> Duration {
    FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(short_runs.saturating_sub(1))).min(LONGEST_PAUSE)
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn policies_differ_by_exit_code_limit_and_stop() {
        let ended = |exit_code, restarts, is_stopped| State {
            started: Some(SystemTime::UNIX_EPOCH),
            exit_code,
            restarts,
            is_stopped,
            ..State::default()
        };
        let states = [ended(0, 0, false), ended(1, 1, false), ended(1, 2, false), ended(137, 0, true)];
        let table = [
            (RestartPolicy::No, [false; 4], false),
            (RestartPolicy::Always, [true, true, true, false], true),
            (RestartPolicy::UnlessStopped, [true, true, true, false], false),
            (RestartPolicy::OnFailure { max_restarts: 0 }, [false, true, true, false], false),
            (RestartPolicy::OnFailure { max_restarts: 2 }, [false, true, false, false], false),
        ];
        for (policy, restarts, overrides_a_stop) in table {
            assert_eq!(states.each_ref().map(|state| policy.restarts(state)), restarts, "{policy:?}");
            assert_eq!(policy.starts_with_daemon(&states[3]), overrides_a_stop, "{policy:?}");
            assert!(!policy.starts_with_daemon(&State::default()), "{policy:?} starts what was only created");
        }
    }

    #[test]
    fn a_restart_is_due_also_if_a_crash_has_kept_the_first_start_out_of_the_record() {
        let state = State { status: Status::Restarting, exits: 1, ..State::default() };
        assert!(RestartPolicy::UnlessStopped.starts_with_daemon(&state));
    }

    #[test]
    fn pauses_double_up_to_a_minute() {
        let pauses = [0, 1, 2, 3, 11, u32::MAX].map(|runs| pause(runs).as_millis());
        assert_eq!(pauses, [100, 100, 200, 400, 60_000, 60_000]);
    }
}
