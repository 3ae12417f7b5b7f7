//! Sets and removes an environment variable of a stack.
//!
//! A stored value is a template. So braces are escaped, unless the user asks for placeholders.

use proto::stack::SetEnvironmentRequest;

use super::{Dialog, Field, Form, entries, with_warnings, word_or_placeholder, words};
use crate::address::Address;
use crate::api::{Api, Result};

const AS_TEXT: &str = "Keep them as text";
const AS_PLACEHOLDERS: &str = "Fill them in for each task";
const ESCAPED_BRACES: &str = r#"{{"{{"}}"#;

pub struct Subject {
    pub stack: String,
    /// The stored value that the dialog offers for editing. It is empty while values are hidden.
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
                fields.extend(value_fields(value, input));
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
    entries(input.get("services"))
        .map(move |name| format!("{prefix}{}", name.strip_prefix(&prefix).unwrap_or(name)))
}

fn value_fields(stored: &str, input: &Address) -> [Field; 2] {
    let typed = as_typed(stored);
    let braces = match input.get("braces") {
        "" if typed.is_none() => AS_PLACEHOLDERS,
        chosen => chosen,
    };

    [
        Field::private("text", "Value", typed.as_deref().unwrap_or(stored))
            .hint("Spaces and line breaks count, even at the end."),
        Field::choice("braces", "Double braces", vec![AS_TEXT.into(), AS_PLACEHOLDERS.into()], braces)
            .hint("The command line fills in placeholders such as `{{.Task.Slot}}`."),
    ]
}

fn value(form: &Form) -> Result<String> {
    let typed = form.text("text")?;
    Ok(if form.get("braces") == AS_PLACEHOLDERS { typed } else { escape(&typed) })
}

fn escape(typed: &str) -> String {
    typed.replace("{{", ESCAPED_BRACES)
}

/// `None` if the value has placeholders.
pub fn as_typed(stored: &str) -> Option<String> {
    Some(stored.replace(ESCAPED_BRACES, "{{")).filter(|typed| escape(typed) == stored)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_choice_makes_braces_a_placeholder() {
        let stored = |braces| {
            let address = Address::default().with("braces", braces);
            value(&Form::new(address, b"text={{.Node.ID}}%0A".into())).unwrap()
        };

        assert_eq!(stored(AS_TEXT), "{{\"{{\"}}.Node.ID}}\n");
        assert_eq!(stored(AS_PLACEHOLDERS), "{{.Node.ID}}\n");
        assert_eq!(as_typed(&stored(AS_PLACEHOLDERS)), None);
    }

    proptest::proptest! {
        #[test]
        fn a_value_is_shown_as_it_was_typed(typed in r#"(\{\{"\{\{"\}\}|[{}"a\n]){0,12}"#) {
            assert_eq!(as_typed(&escape(&typed)), Some(typed));
        }
    }
}
