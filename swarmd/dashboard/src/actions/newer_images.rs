//! Asks the registries for newer images of a stack, and deploys them.

use proto::source::{Outdated, OutdatedRequest, StackRequest};

use super::{Dialog, with_warnings, words};
use crate::address::Address;
use crate::api::{Api, Result};

pub struct Subject {
    pub stack: String,
    /// The newer images that earlier checks have found.
    pub outdated: Vec<Outdated>,
}

#[derive(Clone, Copy)]
pub enum Action {
    Check,
    Update,
}

impl super::Action for Action {
    type Object = Subject;
    const ALL: &[(Self, &str, &str)] =
        &[(Self::Check, "check-images", "Check images"), (Self::Update, "update-images", "Update images")];

    fn target(subject: &Subject) -> [&str; 2] {
        ["newer-images", &subject.stack]
    }

    fn dialog(self, Subject { stack, outdated }: &Subject, _: &Address) -> Option<Dialog> {
        match self {
            Self::Check => Some(Dialog {
                question: format!("Look for newer images of {stack}?"),
                effect: "The managers ask the registries whether a tag has moved. Nothing is pulled.".into(),
                command: words(&["stack", "outdated", stack]),
                ..Dialog::default()
            }),
            Self::Update => (!outdated.is_empty()).then(|| Dialog {
                question: format!("Update the images of {stack}?"),
                effect: format!(
                    "Each service gets the newest image of its tag. So far, that changes {}. If one fails, all are \
                     rolled back.",
                    names(outdated)
                ),
                command: words(&["stack", "outdated", "--update", stack]),
                ..Dialog::default()
            }),
        }
    }
}

impl Action {
    pub(super) async fn perform(self, api: &Api, stack: &str) -> Result<String> {
        match self {
            Self::Check => check(api, stack).await,
            Self::Update => update(api, stack).await,
        }
    }
}

async fn check(api: &Api, stack: &str) -> Result<String> {
    let request = OutdatedRequest { stack: stack.into(), is_cached: false };
    let answer = api.image_updates().list(request).await?.into_inner();

    let result = match &answer.services[..] {
        [] if answer.errors.is_empty() => format!("Stack {stack} is up to date."),
        [] => "Not all images could be checked.".into(),
        outdated => format!("There is a newer image for {}.", names(outdated)),
    };
    Ok(with_warnings(result, &answer.errors))
}

async fn update(api: &Api, stack: &str) -> Result<String> {
    let answer = api.image_updates().apply(StackRequest { stack: stack.into() }).await?.into_inner();

    let result = match &answer.services[..] {
        [] => format!("Stack {stack} is up to date."),
        updated => format!("Updating {}.", names(updated)),
    };
    Ok(with_warnings(result, &answer.warnings))
}

fn names(services: &[Outdated]) -> String {
    Vec::from_iter(services.iter().map(|outdated| outdated.service.as_str())).join(", ")
}
