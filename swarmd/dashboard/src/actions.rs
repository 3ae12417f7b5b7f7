//! The changes that operators can make. Each first opens a dialog with its effect and the equivalent `swarmctl` command.
//!
//! A viewer gets no buttons, but it is the API that refuses a viewer's request.

pub mod backup;
pub mod node;
pub mod operation;
pub mod service;
pub mod stack;
pub mod volume;

use maud::{Markup, html};
use proto::model::{AccessRole, BackupScope};
use swarm_client::shell_word;
use tonic::Status;

use crate::address::Address;
use crate::api::{Api, Result};
use crate::parts::text;
use crate::visit::Visit;

pub trait Action: Copy + 'static {
    type Object;
    /// Each action with its name in addresses and the label of its button.
    const ALL: &[(Self, &str, &str)];

    /// The section and the id in the address to which the dialog posts.
    fn target(object: &Self::Object) -> [&str; 2];

    /// `None` if the action does not apply. `value` is what the user has typed so far.
    fn dialog(self, object: &Self::Object, value: &str) -> Option<Dialog>;
}

pub struct Dialog {
    pub question: String,
    pub effect: String,
    pub field: Field,
    /// The arguments of `swarmctl`.
    pub command: Vec<String>,
    /// It stops tasks.
    pub is_destructive: bool,
}

pub enum Field {
    None,
    Text {
        label: &'static str,
        value: String,
    },
    Choice {
        label: &'static str,
        options: Vec<String>,
        value: String,
    },
    /// Ties the request to the state that the dialog has shown.
    Hidden(u64),
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| shell_word(word)).collect()
}

/// The buttons for an object, and the dialog that the address asks for.
pub fn controls<A: Action>(visit: &Visit, object: &A::Object) -> Markup {
    let (address, may_act) = (&visit.address, visit.user.grant.role >= AccessRole::Operator);
    let closed = address.with("action", "").with("value", "");
    let [section, id] = A::target(object);
    html! {
        @for (action, name, label) in A::ALL.iter().filter(|_| may_act) {
            @if let Some(dialog) = action.dialog(object, address.get("value")) {
                a.button data-key=(name) href=(closed.with("action", name)) { (label) }
                @if address.get("action") == *name {
                    (dialog.render(label, &Address::new(&["act", section, id, name]), &closed))
                }
            }
        }
    }
}

impl Dialog {
    fn render(&self, label: &str, target: &Address, closed: &Address) -> Markup {
        html! {
            dialog.card data-key=(target) aria-labelledby="question" {
                form data-submit="act" data-live action=(target) {
                    h2 #question { (text(&self.question)) }
                    p.muted { (text(&self.effect)) }
                    @match &self.field {
                        Field::Text { label, value } => label { (label) input name="value" value=(value) required autocomplete="off" spellcheck="false"; },
                        Field::Choice { label, options, value } => label {
                            (label)
                            select name="value" { @for choice in options { option selected[choice == value] { (choice) } } }
                        },
                        Field::Hidden(value) => { input type="hidden" name="value" value=(value); },
                        Field::None => {},
                    }
                    div { small { "The same on the command line" } pre { "swarmctl " (text(&self.command.join(" "))) } }
                    p.error role="alert" data-keep {}
                    div.tools {
                        a.button data-cancel href=(closed) { "Cancel" }
                        button.primary.destructive[self.is_destructive] { (label) }
                    }
                }
            }
        }
    }
}

/// Returns a sentence about the result.
pub async fn perform(api: &Api, address: &Address) -> Result<String> {
    let value = address.get("value");
    match address.segments()[..] {
        ["services", id, name] => Box::pin(find::<service::Action>(name)?.perform(api, id, value)).await,
        ["nodes", id, name] => find::<node::Action>(name)?.perform(api, id).await,
        ["stacks", id, name] => find::<stack::Action>(name)?.perform(api, id, value).await,
        ["volumes", name, "move"] => volume::Move::perform(api, name, value).await,
        ["volumes", name, "backup"] => {
            backup::BackUp::perform(api, BackupScope::Volume(name.into()), value).await
        }
        ["swarm", "everything", "backup"] => {
            backup::BackUp::perform(api, BackupScope::Everything, value).await
        }
        ["backups", id, "verify"] => backup::Verify::perform(api, id).await,
        ["standbys", id, "promote"] => volume::Promote::perform(api, id, value).await,
        ["operations", id, "cancel"] => operation::Cancel::perform(api, id).await,
        _ => Err(unknown()),
    }
}

fn find<A: Action>(wanted: &str) -> Result<A> {
    A::ALL.iter().find(|(_, name, _)| *name == wanted).map(|(action, ..)| *action).ok_or_else(unknown)
}

fn unknown() -> Status {
    Status::not_found("there is no such action")
}

fn number(value: &str) -> Result<u64> {
    value
        .parse()
        .map_err(|_| Status::invalid_argument(format!("{value:?} is not a number: expected 0 or more")))
}

fn with_warnings(result: String, warnings: &[String]) -> String {
    warnings.iter().fold(result, |text, warning| format!("{text} Warning: {warning}."))
}
