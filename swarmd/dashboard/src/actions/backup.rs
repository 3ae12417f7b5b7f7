//! Starts a backup, and verifies one.

use std::collections::BTreeSet;

use proto::backup::CreateRequest;
use proto::model::{Backup, BackupScope};
use proto::recovery::VerifyRequest;

use super::{Action, Dialog, Field, words};
use crate::address::Address;
use crate::api::{Api, Result};

/// The data to back up, and the names of the targets that can take it.
pub struct Selection {
    /// One volume, a stack, or everything.
    pub scope: BackupScope,
    pub targets: BTreeSet<String>,
}

#[derive(Clone, Copy)]
pub struct BackUp;

impl Action for BackUp {
    type Object = Selection;
    const ALL: &[(Self, &str, &str)] = &[(Self, "backup", "Back up now")];

    fn target(selection: &Selection) -> [&str; 2] {
        match &selection.scope {
            BackupScope::Volume(name) => ["volumes", name.as_str()],
            BackupScope::Stack(name) => ["stacks", name.as_str()],
            _ => ["swarm", "everything"],
        }
    }

    fn dialog(self, Selection { scope, targets }: &Selection, input: &Address) -> Option<Dialog> {
        let choice = input.get("value");
        let target = targets.get(choice).or(targets.first())?;
        let mut command = vec!["backup", "create", "--target", target];
        match scope {
            BackupScope::Volume(name) => command.extend(["--volume", name.as_str()]),
            BackupScope::Stack(name) => command.extend(["--stack", name.as_str()]),
            _ => {}
        }

        Some(Dialog {
            question: format!("Back up {scope}?"),
            effect: "Tasks are frozen for a moment, or stopped if their volume asks for that. No schedule removes \
                     this backup.".into(),
            fields: vec![Field::choice("value", "Target", targets.iter().cloned().collect(), target)],
            command: words(&command),
            ..Dialog::default()
        })
    }
}

impl BackUp {
    pub(super) async fn perform(api: &Api, scope: BackupScope, target: &str) -> Result<String> {
        api.backups().create(CreateRequest { scope: Some((&scope).into()), target: target.into() }).await?;
        Ok(format!("Backing up {scope}."))
    }
}

#[derive(Clone, Copy)]
pub struct Verify;

impl Action for Verify {
    type Object = Backup;
    const ALL: &[(Self, &str, &str)] = &[(Self, "verify", "Verify")];

    fn target(backup: &Backup) -> [&str; 2] {
        ["backups", backup.id.as_str()]
    }

    fn dialog(self, backup: &Backup, _: &Address) -> Option<Dialog> {
        backup.has_succeeded().then(|| Dialog {
            question: format!("Verify backup {}?", backup.id.short()),
            effect: "Copies of its services start on its data, in a closed network, and must pass their health checks. \
                     The running services are not touched.".into(),
            command: words(&["backup", "verify", backup.id.short()]),
            ..Dialog::default()
        })
    }
}

impl Verify {
    pub(super) async fn perform(api: &Api, id: &str) -> Result<String> {
        api.verifications().start(VerifyRequest { backup: id.into(), ..VerifyRequest::default() }).await?;
        Ok("Verifying the backup.".into())
    }
}
