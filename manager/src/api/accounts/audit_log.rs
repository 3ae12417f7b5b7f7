//! Searches the audit log, and adds the actions on tasks that nodes report.

use std::cmp::Reverse;

use proto::account::audit_entry::Outcome;
use proto::account::report_exec_request::Action;
use proto::account::{AuditEntry, ListAuditRequest, ListAuditResponse, ReportExecRequest};
use proto::model::NodeId;
use raft_store::Tables;
use tonic::{Request, Status};

use super::Accounts;
use crate::error::Error;
use crate::features::monitoring::summaries::query::{Search, window};
use crate::infra::audit::rollout_results;

pub(super) fn list(tables: &Tables, request: &ListAuditRequest) -> ListAuditResponse {
    let order = |time: Option<prost_types::Timestamp>| time.map(|time| (time.seconds, time.nanos));
    let search = Search::new(&request.search);
    let matches = |entry: &AuditEntry| {
        let fields =
            [&entry.who, &entry.from, &entry.action, &entry.target, entry.outcome().name(), &entry.detail];
        order(entry.time) >= order(request.since) && fields.iter().any(|field| search.matches(field))
    };
    let mut entries = Vec::from_iter(rollout_results::merged(tables).into_iter().filter(matches));
    entries.reverse();
    entries.sort_by_key(|entry| Reverse(order(entry.time)));
    ListAuditResponse {
        total: entries.len() as u32,
        entries: window(entries, request.offset, request.limit).collect(),
    }
}

/// A node can report only about its own tasks.
pub(super) fn report_exec(
    accounts: &Accounts,
    node: NodeId,
    request: &Request<ReportExecRequest>,
) -> Result<(), Status> {
    let view = accounts.store.view();
    let ReportExecRequest { task_id, command, .. } = request.get_ref();
    let task = view.task(&task_id.as_str().into()).filter(|task| task.node.as_ref() == Some(&node));
    let task = task.ok_or_else(|| Error::not_found("task", task_id))?;
    if !accounts.execs.admit(node) {
        return Err(Status::resource_exhausted("this node has reported too many execs"));
    }

    let action = match request.get_ref().action() {
        Action::Exec => "task exec",
        Action::Attach => "task attach",
        Action::Copy => "task cp",
        Action::Kill => "task kill",
        Action::Stop => "task stop",
    };
    let mut attempt = accounts.audit.attempt(request.extensions(), action);
    attempt.target.clone_from(&task.annotations.name);
    accounts.audit.record(&attempt, Outcome::Done, command);
    Ok(())
}
