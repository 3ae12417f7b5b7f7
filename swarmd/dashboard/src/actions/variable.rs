//! Sets and removes an environment variable of a stack.

use proto::stack::SetEnvironmentRequest;
use tonic::Status;

use super::{Dialog, Field, Form, with_warnings, word_or_placeholder, words};
use crate::address::Address;
use crate::api::{Api, Result};

pub struct Subject {
    pub stack: String,
    /// The value that the dialog offers for editing. It is empty while values are hidden.
    pub value: String,
}

#[derive(Clone, Copy)]
pub enum Action {
    Set,
    Unset,
}

impl super::Action for Action {
    type Object = Subject;
    const ALL: &[(Self, &str, &str)] =
        &[(Self::Set, "set", "Set variable"), (Self::Unset, "unset", "Unset variable")];

    fn target(subject: &Subject) -> [&str; 2] {
        ["variables", &subject.stack]
    }

    fn dialog(self, Subject { stack, value }: &Subject, input: &Address) -> Option<Dialog> {
        let name = word_or_placeholder(input.get("name"), "name");
        let mut fields = vec![Field::text("name", "Name", input.get("name"))];
        let mut command = words(&["stack", "env", "--stack", stack]);
        command.extend(services(stack, input).flat_map(|service| words(&["--service", &service])));

        let question = match self {
            Self::Set => {
                fields.push(Field::private("text", "Value", value));
                command.push(format!("{name}=<value>"));
                format!("Set a variable of {stack}")
            }
            Self::Unset => {
                command.extend(["--rm".to_owned(), name]);
                format!("Unset a variable of {stack}")
            }
        };
        let hint = "Separate them with commas. Empty means all services that have the variable.";
        fields.push(Field::text("services", "Services", input.get("services")).optional().hint(hint));

        let effect = "This makes a new revision, and replaces the tasks of these services. Change your project too, \
                      or its next deploy takes this back.";
        Some(Dialog { question, effect: effect.into(), fields, command, ..Dialog::default() })
    }
}

impl Action {
    pub(super) async fn perform(self, api: &Api, stack: &str, form: &Form) -> Result<String> {
        let name = form.get("name").to_owned();
        let services = services(stack, &form.address).collect();
        let mut request = SetEnvironmentRequest { name: stack.into(), services, ..Default::default() };
        match self {
            Self::Set => request.values = [(name, value(form)?)].into(),
            Self::Unset => request.removed = vec![name],
        }

        let answer = api.control().set_stack_environment(request).await?.into_inner();
        let result = match &answer.changes[..] {
            [] => "No service has changed.".into(),
            [only] => format!("Updating {}.", only.name),
            several => format!("Updating {} services.", several.len()),
        };
        Ok(with_warnings(result, &answer.warnings))
    }
}

/// Accepts the names with and without the stack's prefix.
fn services(stack: &str, input: &Address) -> impl Iterator<Item = String> {
    let prefix = format!("{stack}_");
    let names = input.get("services").split([',', ' ']).filter(|name| !name.is_empty());
    names.map(move |name| format!("{prefix}{}", name.strip_prefix(&prefix).unwrap_or(name)))
}

/// People press Enter after a value, or paste one with its line break.
fn value(form: &Form) -> Result<String> {
    let text = form.bytes("text").and_then(|bytes| String::from_utf8(bytes.into_inner()).ok());
    let text = text.ok_or_else(|| Status::invalid_argument("the value is missing, or is not UTF-8"))?;
    Ok(text.trim_end_matches('\n').into())
}
