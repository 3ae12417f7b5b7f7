//! Creates, replaces and removes secrets and configs.

use std::sync::Arc;

use proto::model::{Annotations, DataKind, DataObject, DataSpec, Sensitive};
use proto::stats::DataSummary;
use proto::wire;
use tonic::Status;

use super::{Dialog, Field, Form, find, with_warnings, word_or_placeholder, words};
use crate::address::Address;
use crate::api::{Api, Result};
use crate::data_objects::{self, section};
use crate::visit::Visit;

pub struct Subject {
    pub kind: DataKind,
    pub summary: DataSummary,
    /// The text that the dialog offers for editing.
    pub text: String,
}

#[derive(Clone, Copy)]
pub struct Create;

impl super::Action for Create {
    type Object = DataKind;
    const ALL: &[(Self, &str, &str)] = &[(Self, "create", "Create")];

    fn target(kind: &DataKind) -> [&str; 2] {
        [section(*kind), "new"]
    }

    fn dialog(self, kind: &DataKind, input: &Address) -> Option<Dialog> {
        let name = input.get("name");
        let mut fields = vec![Field::text("name", "Name", name)];
        fields.extend(data_fields(*kind, ""));

        Some(Dialog {
            question: format!("Create a {}", kind.name()),
            effect: "Only the nodes that need it will get it.".into(),
            fields,
            command: command_with_file(*kind, "create", name),
            ..Dialog::default()
        })
    }
}

#[derive(Clone, Copy)]
pub enum Action {
    Replace,
    Remove,
}

impl super::Action for Action {
    type Object = Subject;
    const ALL: &[(Self, &str, &str)] =
        &[(Self::Replace, "replace", "Replace"), (Self::Remove, "remove", "Remove")];

    /// Each version has its own id, so only the name keeps a dialog open across versions.
    fn target(subject: &Subject) -> [&str; 2] {
        [section(subject.kind), &subject.summary.name]
    }

    fn dialog(self, Subject { kind, summary, text }: &Subject, _: &Address) -> Option<Dialog> {
        let name = &summary.name;
        let seen = Field::initial("seen", &summary.id);

        match self {
            Self::Replace => summary.project_path.is_empty().then(|| Dialog {
                question: format!("Replace {} {name}", kind.name()),
                effect: effect_of_replacing(summary),
                fields: data_fields(*kind, text).into_iter().chain([seen]).collect(),
                command: command_with_file(*kind, "update", name),
                ..Dialog::default()
            }),
            Self::Remove => (summary.total_users == 0).then(|| Dialog {
                question: format!("Remove {} {name}?", kind.name()),
                effect: "This cannot be undone.".into(),
                fields: vec![seen],
                command: words(&[kind.name(), "rm", name]),
                is_destructive: true,
                next: Some(Address::new(&[section(*kind)])),
                ..Dialog::default()
            }),
        }
    }
}

fn command_with_file(kind: DataKind, verb: &str, name: &str) -> Vec<String> {
    vec![kind.name().into(), verb.into(), word_or_placeholder(name, "name"), "<file>".into()]
}

fn data_fields(kind: DataKind, text: &str) -> [Field; 2] {
    let hint = match kind {
        DataKind::Secret => "It is never shown again. A single line is stored without a line break.",
        DataKind::Config => "",
    };
    [
        Field::private("text", "Text", text).optional().hint(hint),
        Field::file("file", "Or a file")
            .optional()
            .hint("A file is stored byte for byte, in place of the text."),
    ]
}

fn effect_of_replacing(summary: &DataSummary) -> String {
    let followers = summary.users.iter().filter(|user| !user.is_pinned && !user.service.is_empty());
    let mut followers = Vec::from_iter(followers.map(|user| user.service.as_str()));
    followers.dedup();

    let mut effect = format!("This makes version {}.", summary.version + 1);
    if !followers.is_empty() {
        effect +=
            &format!(" It reaches {} at once, and replaces the tasks that use it.", followers.join(", "));
    }
    if !summary.stack.is_empty() {
        effect += " If your project has the data, change it there too, or the next deploy takes this back.";
    }
    effect
}

pub(super) async fn perform(
    api: &Api,
    kind: DataKind,
    name: &str,
    action: &str,
    form: &Form,
) -> Result<String> {
    if action == "create" {
        return create(api, kind, form).await;
    }

    let current = seen_version(api, kind, name, form).await?;
    match find(action)? {
        Action::Replace => replace(api, &current, form).await,
        Action::Remove => remove(api, &current).await,
    }
}

/// An action must not overwrite a version that the user has not seen.
async fn seen_version(api: &Api, kind: DataKind, name: &str, form: &Form) -> Result<DataObject> {
    let visit = Visit::new(api.clone(), form.address.clone()).await?;
    let current = data_objects::summary(&visit, kind, name).await?;
    if current.id != form.get("seen") {
        return Err(Status::aborted(format!(
            "{} {name} has changed to version {} meanwhile: copy any text that you need, and open this dialog again",
            kind.name(),
            current.version
        )));
    }
    data_objects::version(api, kind, &current.id).await
}

async fn create(api: &Api, kind: DataKind, form: &Form) -> Result<String> {
    let annotations = Annotations { name: form.get("name").into(), ..Annotations::default() };
    let spec = &DataSpec { kind, annotations, data: Arc::new(data(kind, form)?), is_template: false };

    match kind {
        DataKind::Secret => {
            api.control().create_secret(wire::CreateSecretRequest { spec: Some(spec.into()) }).await?;
        }
        DataKind::Config => {
            api.control().create_config(wire::CreateConfigRequest { spec: Some(spec.into()) }).await?;
        }
    }
    Ok(notice("Created", spec, Vec::new()))
}

async fn replace(api: &Api, current: &DataObject, form: &Form) -> Result<String> {
    let spec = &DataSpec { data: Arc::new(data(current.spec.kind, form)?), ..current.spec.clone() };
    let id = current.id.to_string();
    let version = Some(wire::Version { index: current.meta.version });

    let (new_id, warnings) = match spec.kind {
        DataKind::Secret => {
            let request =
                wire::UpdateSecretRequest { secret_id: id, secret_version: version, spec: Some(spec.into()) };
            let answer = api.control().update_secret(request).await?.into_inner();
            (answer.secret.unwrap_or_default().id, answer.warnings)
        }
        DataKind::Config => {
            let request =
                wire::UpdateConfigRequest { config_id: id, config_version: version, spec: Some(spec.into()) };
            let answer = api.control().update_config(request).await?.into_inner();
            (answer.config.unwrap_or_default().id, answer.warnings)
        }
    };

    if new_id == current.id.as_str() {
        return Ok(format!("The data is the same as before, so {} has no new version.", current.name()));
    }
    Ok(notice("Replaced", spec, warnings))
}

async fn remove(api: &Api, current: &DataObject) -> Result<String> {
    let id = current.id.to_string();
    match current.spec.kind {
        DataKind::Secret => {
            api.control().remove_secret(wire::RemoveSecretRequest { secret_id: id }).await?;
        }
        DataKind::Config => {
            api.control().remove_config(wire::RemoveConfigRequest { config_id: id }).await?;
        }
    }
    Ok(notice("Removed", &current.spec, Vec::new()))
}

fn notice(verb: &str, spec: &DataSpec, mut warnings: Vec<String>) -> String {
    if spec.kind.has_stray_line_break(spec.data.expose()) {
        warnings.push("the file ends with a line break, which tasks get too".into());
    }
    with_warnings(format!("{verb} {} {}.", spec.kind.name(), spec.annotations.name), &warnings)
}

/// Refuses empty data, which the managers would take for a change of labels only.
fn data(kind: DataKind, form: &Form) -> Result<Sensitive<Vec<u8>>> {
    let typed = || {
        let mut text = form.bytes("text")?.into_inner();
        if kind.has_stray_line_break(&text) {
            text.pop();
        }
        Some(Sensitive::new(text))
    };

    let data = form.bytes("file").or_else(typed).filter(|data| !data.expose().is_empty());
    data.ok_or_else(|| {
        Status::invalid_argument(format!("a {} cannot be empty: enter text, or choose a file", kind.name()))
    })
}
