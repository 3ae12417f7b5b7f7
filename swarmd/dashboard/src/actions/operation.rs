//! Cancels an operation on volumes.

use proto::model::OperationState;
use proto::operation::CancelRequest;

use super::{Action, Dialog, words};
use crate::address::Address;
use crate::api::{Api, Result};
use crate::data::Operation;

#[derive(Clone, Copy)]
pub struct Cancel;

impl Action for Cancel {
    type Object = Operation;
    // Every dialog already has a button "Cancel", which closes it.
    const ALL: &[(Self, &str, &str)] = &[(Self, "cancel", "Abort")];

    fn target(operation: &Operation) -> [&str; 2] {
        ["operations", operation.stored.id.as_str()]
    }

    fn dialog(self, Operation { stored, title, .. }: &Operation, _: &Address) -> Option<Dialog> {
        matches!(stored.state, OperationState::Queued | OperationState::Running).then(|| Dialog {
            question: format!("Abort the {title}?"),
            effect: "The volumes stay as they are. Tasks that were stopped for it start again.".into(),
            command: words(&["volume", "operation", "cancel", stored.id.as_str()]),
            ..Dialog::default()
        })
    }
}

impl Cancel {
    pub(super) async fn perform(api: &Api, id: &str) -> Result<String> {
        api.operations().cancel(CancelRequest { id: id.into() }).await?;
        Ok("The operation is cancelled.".into())
    }
}
