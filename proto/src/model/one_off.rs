//! One-off tasks: jobs that run a command with the settings of a service, for as long as their client stays. See
//! `docs/internals/task-model.md`.

use std::time::{Duration, SystemTime};

use super::{Annotations, TaskId, TokenId};

/// The label of a one-off task's job. Its value is the name of the service whose settings the task has.
pub const ONE_OFF_LABEL: &str = "swarmd.one-off";
/// The label with the size at which a one-off task's terminal begins: `<rows>x<columns>`.
const TERMINAL_LABEL: &str = "swarmd.one-off.terminal";

/// Marks the job of a one-off task. Unlike the label, only the managers can set it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OneOff {
    /// The name of the service whose settings the task has.
    pub origin: String,
    /// The last sign of life from the client.
    pub renewed_at: SystemTime,
    /// The only task that may start. The client names it once it is ready for the output.
    pub released_task: Option<TaskId>,
    /// The access token with which the job ends.
    pub token: Option<TokenId>,
}

impl OneOff {
    /// The managers remove the job this long after its last renewal.
    pub const LEASE: Duration = Duration::from_secs(30);
    pub const RENEWAL_PERIOD: Duration = Duration::from_secs(10);
}

impl Annotations {
    /// Returns whether these are the annotations of a one-off task's job.
    pub fn is_one_off(&self) -> bool {
        self.labels.contains_key(ONE_OFF_LABEL)
    }

    /// The rows and the columns with which the terminal of a one-off task begins.
    pub fn terminal_size(&self) -> Option<[u16; 2]> {
        let (rows, columns) = self.labels.get(TERMINAL_LABEL)?.split_once('x')?;
        Some([rows.parse().ok()?, columns.parse().ok()?])
    }

    pub fn set_terminal_size(&mut self, rows: u32, columns: u32) {
        self.labels.insert(TERMINAL_LABEL.into(), format!("{rows}x{columns}"));
    }
}
