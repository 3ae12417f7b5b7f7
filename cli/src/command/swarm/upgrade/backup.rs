//! Saves a snapshot before an upgrade.
//!
//! Invariant: it is encrypted, with a passphrase that the user can find again, and it replaces no file.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use clap::Args;
use proto::upgrade::Step;
use release::Version;

use crate::client::{Client, resolve};
use crate::command::swarm::snapshot::{self, Passphrase};
use crate::output::warning::note;

#[derive(Debug, Args)]
pub struct Backup {
    /// File for the backup [default: swarm-before-VERSION-TIME.snapshot]
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    #[command(flatten)]
    passphrase: Passphrase,
}

impl Backup {
    pub async fn save(&self, client: &Client, version: &Version, steps: &[Step]) -> Result<()> {
        let mut moment = "before";
        if let Some(manager) = upgraded_manager(client, version, steps).await? {
            moment = "during";
            note(format_args!(
                "Manager {manager} already runs {version}: to go back, use an earlier backup."
            ));
        }

        let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string().replace(['-', ':'], "");
        let file = unused_path(self.backup.as_deref(), &format!("{moment}-{version}-{time}"));
        if let Some(taken) = self.backup.as_ref().filter(|wanted| **wanted != file) {
            note(format_args!("{} exists and is kept.", taken.display()));
        }
        let shown = file.display();

        let (passphrase, place) = self.passphrase.for_sealing(client).await?;
        snapshot::save(client, passphrase, &file).await.context("cannot save the backup")?;
        try_println!("Saved the backup {shown}. Its passphrase is {place}.")?;
        Ok(())
    }
}

/// Names a manager that runs `version`, and so may have stored what the old release cannot read.
async fn upgraded_manager(client: &Client, version: &Version, steps: &[Step]) -> Result<Option<String>> {
    let nodes = resolve::nodes(client).await?;
    let version = version.to_string();
    let is_manager = |step: &Step| nodes.iter().any(|node| node.manager.is_some() && node.id == step.node());

    Ok(steps
        .iter()
        .find(|step| step.version == version && is_manager(step))
        .map(|step| step.hostname.clone()))
}

/// Adds `label` to a name that is taken, so that the same command can be repeated.
fn unused_path(wanted: Option<&Path>, label: &str) -> PathBuf {
    let default_name = format!("swarm-{label}.snapshot");
    let mut path = match wanted {
        Some(folder) if folder.is_dir() => folder.join(default_name),
        Some(file) => file.to_owned(),
        None => default_name.into(),
    };

    while path.symlink_metadata().is_ok() {
        path.as_mut_os_string().push(format!(".{label}"));
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_backup_replaces_another() {
        let folder = tempfile::tempdir().unwrap();

        for (wanted, expected) in
            [("b1", "b1"), ("b1", "b1.now"), ("b1", "b1.now.now"), ("", "swarm-now.snapshot")]
        {
            let path = unused_path(Some(&folder.path().join(wanted)), "now");
            assert_eq!(path, folder.path().join(expected));
            std::fs::write(path, "").unwrap();
        }
    }
}
