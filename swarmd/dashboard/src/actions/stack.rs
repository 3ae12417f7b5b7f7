//! Rolls a stack back to its last successful revision.

use proto::model::Stack;
use proto::stack::RollBackStackRequest;

use super::{Dialog, Field, number, with_warnings, words};
use crate::address::Address;
use crate::api::{Api, Result};

#[derive(Clone, Copy)]
pub struct Action;

impl super::Action for Action {
    type Object = Stack;
    const ALL: &[(Self, &str, &str)] = &[(Self, "rollback", "Roll back")];

    fn target(stack: &Stack) -> [&str; 2] {
        ["stacks", stack.id.as_str()]
    }

    fn dialog(self, stack: &Stack, _: &Address) -> Option<Dialog> {
        let revision = stack.deployed_revisions().find(|number| *number < stack.revision())?;
        Some(Dialog {
            question: format!("Roll {} back to revision {revision}?", stack.id),
            effect: "Changed services are replaced, and those added since are removed. The data in volumes stay as they are.".into(),
            fields: vec![Field::hidden("value", revision)],
            command: words(&["stack", "rollback", stack.id.as_str(), &revision.to_string()]),
            is_destructive: true,
            ..Dialog::default()
        })
    }
}

impl Action {
    pub(super) async fn perform(self, api: &Api, name: &str, revision: &str) -> Result<String> {
        let request = RollBackStackRequest { name: name.into(), revision: number(revision)? };
        let warnings = api.control().roll_back_stack(request).await?.into_inner().warnings;
        Ok(with_warnings(format!("Rolling {name} back to revision {revision}."), &warnings))
    }
}
