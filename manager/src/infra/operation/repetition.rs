//! Proves for every executor that each step is safe to repeat. `make repeats` runs the executors' tests in this mode.
//!
//! The first time that an attempt wants to save from some place in the code, it is dropped instead, and starts again from
//! the store. So every step takes effect on the other machines and is then forgotten, as when the leader dies. The tests
//! must still get their usual results.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::panic::Location;
use std::path::PathBuf;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Switches the mode on, in a debug build only. It names a file, which gets a line for each step that is repeated.
const VARIABLE: &str = "SWARMD_REPEAT_STEPS";

#[cfg(test)]
thread_local!(static IS_EXEMPT: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });

/// For a test whose result depends on the number of attempts, such as one whose node refuses only once.
#[cfg(test)]
pub fn exempt_this_test() {
    IS_EXEMPT.set(true);
}

type Step = &'static Location<'static>;

pub(super) struct Repetition {
    executor: &'static str,
    report: Option<PathBuf>,
    repeated: Mutex<Vec<Step>>,
    interruption: Notify,
}

impl Repetition {
    pub fn of(executor: &'static str) -> Self {
        let report = cfg!(debug_assertions).then(|| std::env::var_os(VARIABLE)).flatten();
        #[cfg(test)]
        let report = report.filter(|_| !IS_EXEMPT.get());

        Self {
            executor,
            report: report.map(PathBuf::from),
            repeated: Mutex::default(),
            interruption: Notify::new(),
        }
    }

    /// Runs the attempt, and returns whether it was dropped.
    pub async fn interrupts(&self, attempt: impl Future<Output = ()>) -> bool {
        tokio::select! {
            biased;
            () = self.interruption.notified() => true,
            () = attempt => false,
        }
    }

    /// Never returns if the step is to be repeated.
    pub async fn before_saving(&self, step: Step) {
        let Some(report) = self.report.as_ref().filter(|_| !self.repeated.lock().contains(&step)) else {
            return;
        };
        self.repeated.lock().push(step);

        // `make repeats` fails if an executor has no line.
        let line = format!("{}: {step}\n", self.executor);
        _ = OpenOptions::new().append(true).open(report).and_then(|mut file| file.write_all(line.as_bytes()));

        self.interruption.notify_one();
        std::future::pending::<()>().await;
    }
}
