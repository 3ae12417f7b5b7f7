//! Stops, starts, rolls back and removes a stack.

use proto::model::{RolloutState, Stack};
use proto::stack::{RemoveStackRequest, RollBackStackRequest, StackServicesRequest};
use tonic::Status;

use super::{Dialog, Field, Form, number, with_warnings, words};
use crate::address::Address;
use crate::api::{Api, Result};

const KEEP_VOLUMES: &str = "Keep them";
const DELETE_VOLUMES: &str = "Delete them with their data";

pub struct Subject {
    pub name: String,
    /// A stack that Docker's client has deployed has no revisions.
    pub stored: Option<Stack>,
    pub can_stop: bool,
    pub can_start: bool,
    /// The volumes that a removal can delete. They are read only for its dialog.
    pub volumes: Vec<String>,
}

#[derive(Clone, Copy)]
pub enum Action {
    Start,
    Stop,
    RollBack,
    Remove,
}

impl super::Action for Action {
    type Object = Subject;
    const ALL: &[(Self, &str, &str)] = &[
        (Self::Start, "start", "Start"),
        (Self::Stop, "stop", "Stop"),
        (Self::RollBack, "rollback", "Roll back"),
        (Self::Remove, "remove", "Remove"),
    ];

    fn target(stack: &Subject) -> [&str; 2] {
        ["stacks", &stack.name]
    }

    fn dialog(self, stack: &Subject, input: &Address) -> Option<Dialog> {
        let name = &stack.name;
        if stack.stored.as_ref().is_some_and(|stored| stored.rollout.state == RolloutState::Removing) {
            return None;
        }

        match self {
            Self::Start => stack.can_start.then(|| Dialog {
                question: format!("Start {name}?"),
                effect:
                    "Its stopped services start, each after its dependencies. Finished jobs do not run again."
                        .into(),
                command: words(&["stack", "start", "--stack", name]),
                ..Dialog::default()
            }),
            Self::Stop => stack.can_stop.then(|| Dialog {
                question: format!("Stop {name}?"),
                effect: "All its tasks stop, and its sites go offline. Settings, logs and data stay.".into(),
                command: words(&["stack", "stop", "--stack", name]),
                is_destructive: true,
                ..Dialog::default()
            }),
            Self::RollBack => rollback_dialog(stack.stored.as_ref()?, input),
            Self::Remove => Some(removal_dialog(stack, input)),
        }
    }
}

/// Without a choice, the stack returns to the last earlier revision that was deployed.
fn rollback_dialog(stack: &Stack, input: &Address) -> Option<Dialog> {
    let name = stack.id.as_str();
    let last_good = stack.deployed_revisions().find(|number| *number < stack.revision());
    let revision = input.get("value").parse().ok().or(last_good)?;

    // The script loads the preview again if another rollout begins meanwhile.
    let preview = Address::new(&["preview", "rollback", name, &revision.to_string()])
        .with("rollout", &stack.rollout.number.to_string())
        .with("values", input.get("values"));

    Some(Dialog {
        question: format!("Roll {name} back to revision {revision}?"),
        effect: "Services, secrets and configs return to that revision. The data in volumes stays as it is."
            .into(),
        fields: vec![Field::hidden("value", revision)],
        command: words(&["stack", "rollback", name, &revision.to_string()]),
        is_destructive: true,
        preview: Some(preview),
        ..Dialog::default()
    })
}

fn removal_dialog(stack: &Subject, input: &Address) -> Dialog {
    let name = stack.name.as_str();
    let volumes = input.get("volumes");
    let mut command = vec!["stack", "rm"];
    command.extend((volumes == DELETE_VOLUMES).then_some("--volumes"));
    command.push(name);

    let mut effect =
        "This removes its services, networks, secrets, configs and history, and cannot be undone.".to_owned();
    if !stack.volumes.is_empty() {
        let verb = if volumes == DELETE_VOLUMES { "deletes" } else { "keeps" };
        effect += &format!(" It {verb} these volumes: {}.", stack.volumes.join(", "));
    }

    Dialog {
        question: format!("Remove {name}?"),
        effect,
        fields: vec![
            // A link cannot fill this in.
            Field::text("confirmation", "Type the name of the stack", ""),
            Field::choice(
                "volumes",
                "Its volumes",
                vec![KEEP_VOLUMES.into(), DELETE_VOLUMES.into()],
                volumes,
            ),
        ],
        command: words(&command),
        is_destructive: true,
        next: Some(Address::new(&["stacks"])),
        ..Dialog::default()
    }
}

impl Action {
    pub(super) async fn perform(self, api: &Api, name: &str, form: &Form) -> Result<String> {
        let all_services = StackServicesRequest { name: name.into(), services: Vec::new() };
        match self {
            Self::Start => api.control().start_stack(all_services).await.map(|_| format!("Starting {name}.")),
            Self::Stop => api.control().stop_stack(all_services).await.map(|_| format!("Stopping {name}.")),
            Self::RollBack => roll_back(api, name, number(form.get("value"))?).await,
            Self::Remove => remove(api, name, form).await,
        }
    }
}

async fn roll_back(api: &Api, name: &str, revision: u64) -> Result<String> {
    let request = RollBackStackRequest { name: name.into(), revision, ..RollBackStackRequest::default() };
    let warnings = api.control().roll_back_stack(request).await?.into_inner().warnings;
    Ok(with_warnings(format!("Rolling {name} back to revision {revision}."), &warnings))
}

async fn remove(api: &Api, name: &str, form: &Form) -> Result<String> {
    if form.get("confirmation") != name {
        return Err(Status::invalid_argument(format!("nothing was removed: type {name} to confirm")));
    }

    let remove_volumes = form.get("volumes") == DELETE_VOLUMES;
    let request = RemoveStackRequest { name: name.into(), remove_volumes, kept_volumes: Vec::new() };
    let warnings = api.control().remove_stack(request).await?.into_inner().warnings;
    Ok(with_warnings(format!("Removing {name}."), &warnings))
}
