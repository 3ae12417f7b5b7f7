//! Runs the tasks that managers assign to this node.
//!
//! `supervisor` keeps one runner for each task. A `runner` drives its task, and `step` decides what it does next.
//! `container` converts the task's spec to the settings of its container, and `data` has its secrets and configs.
//! `health` judges the results of its health check, which `health_check` runs.

mod adopt;
mod assigned;
mod container;
mod data;
mod health;
mod health_check;
mod restarts;
mod runner;
#[cfg(test)]
pub(crate) mod samples;
mod step;
mod supervisor;

pub use data::DataChange;
pub use runner::RunnerContext;
pub use supervisor::{Instruction, LocalTasks, Supervisor};
