//! Deploys the newest commit of a stack's repository, and ends the following.

use proto::source::{StackRequest, SyncStackRequest};

use super::{Dialog, words};
use crate::address::Address;
use crate::api::{Api, Result};

pub struct Subject {
    pub stack: String,
    /// The changes by hand that a sync replaces.
    pub differences: Vec<String>,
}

#[derive(Clone, Copy)]
pub enum Action {
    Sync,
    Unfollow,
}

impl super::Action for Action {
    type Object = Subject;
    const ALL: &[(Self, &str, &str)] =
        &[(Self::Sync, "sync", "Sync"), (Self::Unfollow, "unfollow", "Unfollow")];

    fn target(source: &Subject) -> [&str; 2] {
        ["sources", &source.stack]
    }

    fn dialog(self, Subject { stack, differences }: &Subject, _: &Address) -> Option<Dialog> {
        Some(match self {
            Self::Sync => Dialog {
                question: format!("Deploy the newest commit of {stack}?"),
                effect: match &differences[..] {
                    [] => "It is deployed now, even if it has failed before.".into(),
                    _ => format!("It replaces these changes by hand: {}.", differences.join("; ")),
                },
                command: words(&["stack", "sync", stack]),
                is_destructive: !differences.is_empty(),
                ..Dialog::default()
            },
            Self::Unfollow => Dialog {
                question: format!("Stop following the repository of {stack}?"),
                effect: "The stack keeps running, and gets no more commits.".into(),
                command: words(&["stack", "unfollow", stack]),
                is_destructive: true,
                ..Dialog::default()
            },
        })
    }
}

impl Action {
    pub(super) async fn perform(self, api: &Api, stack: &str) -> Result<String> {
        match self {
            Self::Sync => {
                let request = SyncStackRequest { stack: stack.into(), ..SyncStackRequest::default() };
                api.sources().sync(request).await.map(|_| format!("Deploying the newest commit of {stack}."))
            }
            Self::Unfollow => api
                .sources()
                .unfollow(StackRequest { stack: stack.into() })
                .await
                .map(|_| format!("Stack {stack} no longer follows a repository.")),
        }
    }
}
