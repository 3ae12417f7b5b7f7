//! The changes that operators can make. Each first opens a dialog with its effect and the equivalent `swarmctl` command.
//!
//! A viewer gets no buttons, but it is the API that refuses a viewer's request.

pub mod backup;
pub mod data_object;
mod dialog;
mod form;
pub mod image;
pub mod new_route;
pub mod new_stack;
pub mod newer_images;
pub mod node;
pub mod operation;
pub mod route;
pub mod service;
pub mod source;
pub mod stack;
pub mod token;
pub mod variable;
pub mod volume;

use maud::{Markup, html};
use proto::model::{AccessRole, BackupScope, DataKind, Grant};
use swarm_client::shell_word;
use tonic::Status;

pub use self::dialog::{Dialog, Field};
pub use self::form::Form;
use crate::address::Address;
use crate::api::{Api, Result};
use crate::visit::Visit;

pub trait Action: Copy + 'static {
    type Object;
    /// Each action with its name in addresses and the label of its button.
    const ALL: &[(Self, &str, &str)];

    /// The section and the id in the address to which the dialog posts.
    fn target(object: &Self::Object) -> [&str; 2];

    /// `None` if the action does not apply. `input` has what the user has typed so far.
    fn dialog(self, object: &Self::Object, input: &Address) -> Option<Dialog>;

    fn is_offered_to(grant: &Grant) -> bool {
        grant.role >= AccessRole::Operator
    }
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| shell_word(word)).collect()
}

/// Quotes `value`, or returns a placeholder if it is empty.
///
/// Invariant: a command with placeholders ends with one. That is a syntax error, so pasting the command runs nothing.
fn word_or_placeholder(value: &str, name: &str) -> String {
    if value.is_empty() { format!("<{name}>") } else { shell_word(value) }
}

/// The buttons for the page's object, and the dialog that the address asks for.
pub fn controls<A: Action>(visit: &Visit, object: &A::Object) -> Markup {
    buttons::<A>(visit, object, "")
}

/// Like [`controls`], for one of several objects on a page.
pub fn row_controls<A: Action>(visit: &Visit, object: &A::Object) -> Markup {
    let [_, id] = A::target(object);
    html! { div.tools { (buttons::<A>(visit, object, id)) } }
}

fn buttons<A: Action>(visit: &Visit, object: &A::Object, row: &str) -> Markup {
    let address = &visit.address;
    let [section, id] = A::target(object);
    let no_input = Address::default();

    html! {
        @for (action, name, label) in A::ALL.iter().filter(|_| A::is_offered_to(&visit.user.grant)) {
            @let is_open = address.get("action") == *name && address.get("on") == row;
            @let input = if is_open { address } else { &no_input };
            @if let Some(dialog) = action.dialog(object, input) {
                a.button data-key=(name) href=(address.with("action", name).with("on", row)) { (label) }
                @if is_open { (dialog.render(label, &Address::new(&["act", section, id, name]), address)) }
            }
        }
    }
}

/// Returns a sentence about the result.
pub async fn perform(api: &Api, form: &Form) -> Result<String> {
    let value = form.get("value");
    match form.address.segments()[..] {
        ["services", id, name] => Box::pin(find::<service::Action>(name)?.perform(api, id, value)).await,
        ["nodes", id, name] => find::<node::Action>(name)?.perform(api, id).await,
        ["stacks", id, "backup"] => backup::BackUp::perform(api, BackupScope::Stack(id.into()), value).await,
        ["stacks", id, name] => find::<stack::Action>(name)?.perform(api, id, form).await,
        ["new-stack", "any", name] => Box::pin(find::<new_stack::Action>(name)?.perform(api, form)).await,
        ["sources", stack, name] => find::<source::Action>(name)?.perform(api, stack).await,
        ["newer-images", stack, name] => find::<newer_images::Action>(name)?.perform(api, stack).await,
        ["routes", location, name] => {
            Box::pin(find::<route::Action>(name)?.perform(api, location, form)).await
        }
        ["new-route", "any", "add"] => Box::pin(new_route::AddRoute::perform(api, form)).await,
        ["variables", stack, name] => find::<variable::Action>(name)?.perform(api, stack, form).await,
        ["secrets", id, name] => data_object::perform(api, DataKind::Secret, id, name, form).await,
        ["configs", id, name] => data_object::perform(api, DataKind::Config, id, name, form).await,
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
        ["images", name, "remove"] => image::Remove::perform(api, name).await,
        ["disks", node, "prune"] => image::Prune::perform(api, node, value).await,
        ["tokens", id, "revoke"] => token::Revoke::perform(api, id).await,
        _ => Err(unknown()),
    }
}

/// Returns what [`perform`] would do with the same form.
pub async fn plan(api: &Api, form: &Form) -> Result<Markup> {
    match form.address.segments()[..] {
        ["new-stack", name] => Box::pin(find::<new_stack::Action>(name)?.plan(api, form)).await,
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

/// The entries of a field that has several.
fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ' ']).filter(|entry| !entry.is_empty())
}

fn with_warnings(result: String, warnings: &[String]) -> String {
    warnings.iter().fold(result, |text, warning| format!("{text} Warning: {warning}."))
}
