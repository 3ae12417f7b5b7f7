//! The audit log, for admins.

use maud::{Markup, html};
use proto::account::audit_entry::Outcome;
use proto::account::{AuditEntry, ListAuditRequest};
use proto::stats::{Query, Severity};

use super::Page;
use crate::api::Result;
use crate::parts::list::{self, ROWS, paged, table};
use crate::parts::{ago, badge};
use crate::visit::Visit;

pub async fn page(visit: &Visit) -> Result<Page> {
    let Query { search, offset, limit, .. } = visit.query(ROWS);
    let log = visit
        .api
        .accounts()
        .list_audit(ListAuditRequest { search, offset, limit, since: None })
        .await?
        .into_inner();
    let table = table(["What", "Who", "From", "Result", "When"], log.entries.iter().map(row));
    let body =
        paged(visit, ROWS, log.total, &table, ("No entries yet", "Each change and each exec appears here."));
    Ok(Page { title: "Audit log".into(), tools: list::search(visit, "Search the audit log"), body })
}

fn row(entry: &AuditEntry) -> [Markup; 5] {
    let severity = match entry.outcome() {
        Outcome::Done => Severity::Healthy,
        Outcome::Failed => Severity::Warning,
        Outcome::Refused => Severity::Critical,
    };
    [
        html! { (entry.action) " " (entry.target) small { (entry.detail) } },
        html! { (entry.who) },
        html! { (entry.from) },
        badge(severity, entry.outcome().name()),
        ago(entry.time.unwrap_or_default()),
    ]
}
