//! Finds a limit for restarts that is never reached.

use proto::model::{RestartCondition, RestartPolicy};
use proto::units;

/// Restarts are counted within a window. If they take longer than that, a task that always fails is restarted forever.
pub fn warning(policy: &RestartPolicy) -> Option<String> {
    let RestartPolicy { condition, delay, max_attempts, window } = *policy;
    let least = delay.saturating_mul(u32::try_from(max_attempts).unwrap_or(u32::MAX));
    let is_endless =
        condition != RestartCondition::None && max_attempts > 0 && !window.is_zero() && least >= window;
    is_endless.then(|| {
        let (least, window) = (units::duration(least), units::duration(window));
        format!(
            "tasks that always fail are restarted forever, since {max_attempts} restarts take {least} or longer: \
             use a longer --restart-window than {window}, or 0 to count all restarts"
        )
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_limit_that_is_never_reached_is_named() {
        for (max_attempts, window_s, is_endless) in
            [(3, 10, true), (3, 60, false), (3, 0, false), (0, 1, false)]
        {
            let window = Duration::from_secs(window_s);
            let policy = RestartPolicy { max_attempts, window, ..RestartPolicy::default() };
            assert_eq!(warning(&policy).is_some(), is_endless, "{policy:?}");
        }
    }
}
