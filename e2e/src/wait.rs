//! Waits for a condition, with a time limit, instead of sleeping for a guessed time.

use std::fmt::Display;
use std::time::{Duration, Instant};

use crate::guest;

/// The longest pause between two quick checks.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// The pause after a slow check, such as a command, as a multiple of the time that it took. Waiting then uses
/// at most a fifth of a CPU, and leaves the rest to the processes for which it waits.
const PAUSE_FACTOR: u32 = 4;

/// The longest pause after a slow check. A check that hangs says nothing about how busy the machine is.
const LONGEST_PAUSE_AFTER_SLOW_CHECK: Duration = Duration::from_secs(2);

/// The pause between two checks of `wait_precisely`. With a shorter one, checks that run a command would take
/// the CPU from what is measured.
const PRECISE_PAUSE: Duration = Duration::from_millis(50);

/// The factor by which time limits are longer in a guest, which is emulated on a machine that may itself be
/// slow.
const GUEST_FACTOR: u32 = 4;

/// Calls `check` until it returns `Ok`, and returns that value.
///
/// The error of `check` says what is missing.
///
/// # Panics
///
/// Panics if `bound` has passed. The message has `what` and the last error of `check`.
#[track_caller]
pub fn wait<T, E: Display>(what: &str, bound: Duration, check: impl FnMut() -> Result<T, E>) -> T {
    let mut next_pause = Duration::from_millis(5);
    let pause = |check_took: Duration| {
        let after_slow_check = (check_took * PAUSE_FACTOR).min(LONGEST_PAUSE_AFTER_SLOW_CHECK);
        let pause = next_pause.max(after_slow_check);
        next_pause = (next_pause * 2).min(LONGEST_PAUSE);
        pause
    };
    wait_with_pauses(what, bound, pause, check)
}

/// Waits like `wait`, for callers that measure how long it takes. The pauses are short, however long a check
/// takes.
#[track_caller]
pub fn wait_precisely<T, E: Display>(what: &str, bound: Duration, check: impl FnMut() -> Result<T, E>) -> T {
    wait_with_pauses(what, bound, |_| PRECISE_PAUSE, check)
}

/// Waits like `wait`. After each check, `pause` gets the time that the check took, and returns the time until
/// the next one.
#[track_caller]
pub(crate) fn wait_with_pauses<T, E: Display>(
    what: &str,
    bound: Duration,
    mut pause: impl FnMut(Duration) -> Duration,
    mut check: impl FnMut() -> Result<T, E>,
) -> T {
    let start = Instant::now();
    let bound = if guest::in_guest() { bound * GUEST_FACTOR } else { bound };
    loop {
        let checked = Instant::now();
        match check() {
            Ok(found) => return found,
            Err(missing) if start.elapsed() >= bound => panic!("waited {bound:?} for {what}: {missing}"),
            Err(_) => std::thread::sleep(pause(checked.elapsed())),
        }
    }
}
