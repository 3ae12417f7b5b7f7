//! Deletes the logs that the nodes keep of a stack.

use proto::capabilities::Capability;
use proto::volume::Survey;
use raft_store::Tables;

use crate::features::copies::inventory::survey::Questions;
use crate::features::copies::inventory::surveyor::Surveyor;

pub struct Removal {
    pub has_found_logs: bool,
    /// Names the nodes that have not answered.
    pub warning: Option<String>,
}

pub async fn remove(view: &Tables, surveyor: &Surveyor, stack: &str) -> Removal {
    let to_all = Survey { remove_logs: true, ..Survey::default() };
    let survey =
        surveyor.ask(view, &Questions { project: stack.into(), to_all, ..Questions::default() }).await;

    let silent = survey.failures.keys().filter_map(|id| view.node(id));
    let names =
        Vec::from_iter(silent.filter(|node| node.can(Capability::KeptLogs)).map(|node| node.hostname()));
    let warning = (!names.is_empty()).then(|| {
        format!(
            "no answer from {}: any logs of stack {stack} stay there until they expire, or until you repeat this command",
            names.join(", ")
        )
    });
    Removal { has_found_logs: survey.reports.values().any(|report| report.had_logs), warning }
}
