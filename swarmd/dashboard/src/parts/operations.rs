//! Operations on volumes, with their progress.

use maud::{Markup, html};
use proto::copy::Progress;
use proto::model::{OperationState, VolumeOperation};
use proto::stats::Severity;

use super::list::table;
use super::{ago, badge, link, meter, sentence, size};
use crate::data::Operation;

pub fn list<'a>(operations: impl IntoIterator<Item = &'a Operation>) -> Markup {
    let rows = operations.into_iter().map(|operation| {
        let Operation { stored, title, .. } = operation;
        [
            link("operations", stored.id.as_str(), &sentence(title)),
            state(stored),
            progress(operation),
            ago(stored.meta.created_at),
        ]
    });
    table(["Operation", "State", "Progress", "When"], rows)
}

pub fn state(operation: &VolumeOperation) -> Markup {
    let severity = match operation.state {
        OperationState::Queued if operation.failures > 0 => Severity::Warning,
        OperationState::Queued | OperationState::Cancelled => Severity::Idle,
        OperationState::Running | OperationState::Switching | OperationState::Switched => Severity::Changing,
        OperationState::Done => Severity::Healthy,
        OperationState::Failed => Severity::Critical,
    };
    badge(severity, &operation.state.to_string())
}

/// The operation's present step, or its outcome.
pub fn progress(Operation { stored, activity, .. }: &Operation) -> Markup {
    match stored.state {
        OperationState::Done => html! { (sentence(&stored.outcome)) },
        OperationState::Failed | OperationState::Cancelled => html! { (sentence(&stored.error)) },
        _ => html! { (sentence(&activity.step)) (amounts(activity.progress.unwrap_or_default())) },
    }
}

fn amounts(Progress { pass, done_bytes, total_bytes, .. }: Progress) -> Markup {
    html! {
        @if total_bytes > 0 { (meter(done_bytes as f32 / total_bytes as f32, Severity::Changing)) }
        @if done_bytes > 0 || total_bytes > 0 {
            small {
                (size(done_bytes))
                @if total_bytes > 0 { " of " (size(total_bytes.max(done_bytes))) }
                @if pass > 1 { " in pass " (pass) }
            }
        }
    }
}
