//! Answers `swarmctl status` and `network trace` from what this node knows by itself, so without a manager.

mod problems;
mod trace;

use engine::endpoints::Endpoint;
use proto::model::TaskId;

pub use problems::status;
pub use trace::trace;

/// Such as `web.2`. Only the ingress network knows no name for a task.
fn display_name(task: &TaskId, endpoint: &Endpoint) -> String {
    match endpoint.task_name.strip_suffix(&format!(".{task}")) {
        Some(name) => name.to_owned(),
        None if endpoint.task_name.is_empty() => {
            format!("task {}", &task.as_str()[..task.as_str().len().min(12)])
        }
        None => endpoint.task_name.clone(),
    }
}
