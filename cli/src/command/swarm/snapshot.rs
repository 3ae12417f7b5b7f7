//! `swarm snapshot save`, `restore` and `inspect`: the whole state of a swarm in a file.

mod folder;
mod passphrase;

use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use futures_util::{Stream, StreamExt as _, stream};
use proto::backup::ListRequest;
use proto::local::{
    InspectSnapshotRequest, InspectSnapshotResponse, RestoreSnapshotRequest, SaveSnapshotRequest,
};
use proto::model::{Node, Role};
use proto::recovery::Purpose;
use proto::wire::node_spec;
use serde_json::{Value, json};

use self::folder::sync_folder_of;
pub use self::passphrase::Passphrase;
use super::Availability;
use super::addresses::Addresses;
use crate::client::chunks::{self, chunks};
use crate::client::{Answer as _, Client, explain, resolve};
use crate::command::token;
use crate::output::format::TextFormat;
use crate::output::warning::{note, warn};
use crate::units;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Save this manager's copy of the swarm's state to a file
    Save(Save),
    /// Restore a swarm from a file, with this node as its only manager
    Restore(Restore),
    /// Show what a snapshot contains
    Inspect(Inspect),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Save(command) => command.run(client).await,
            Self::Restore(command) => command.run(client).await,
            Self::Inspect(command) => command.run(client).await,
        }
    }
}

#[derive(Debug, Args)]
pub struct Save {
    #[command(flatten)]
    passphrase: Passphrase,
    /// Save without a passphrase, so that anyone who can read the file has all secrets of the swarm
    #[arg(long, conflicts_with = "passphrase_file")]
    no_encryption: bool,
    /// Replace the file if it exists
    #[arg(short, long)]
    force: bool,
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

impl Save {
    async fn run(self, client: &Client) -> Result<()> {
        if self.file.exists() && !self.force {
            bail!("{} exists: name another file, or replace it with --force", self.file.display());
        }

        if self.no_encryption {
            save(client, String::new(), &self.file).await?;
        } else {
            let (passphrase, place) = self.passphrase.for_sealing(client).await?;
            save(client, passphrase, &self.file).await?;
            note(format_args!("The snapshot's passphrase is {place}. Keep a copy of it on another machine."));
        }
        try_println!("{}", self.file.display())?;
        Ok(())
    }
}

/// `file` appears only when the snapshot is complete.
pub async fn save(client: &Client, passphrase: String, file: &Path) -> Result<()> {
    let mut chunks = client.node().save_snapshot(SaveSnapshotRequest { passphrase }).await.answer()?;
    let name = file.file_name().with_context(|| format!("{}: no file name", file.display()))?;
    let mut unfinished = name.to_owned();
    unfinished.push(".unfinished");
    let unfinished = file.with_file_name(unfinished);
    let failed = || format!("cannot write {}", unfinished.display());

    // An existing file may belong to another user, who could then read the snapshot.
    match std::fs::remove_file(&unfinished) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error).with_context(failed),
        _ => {}
    }
    let mut options = std::fs::OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let mut out = options.open(&unfinished).with_context(failed)?;

    let written = async {
        while let Some(chunk) = chunks.message().await.map_err(explain)? {
            out.write_all(&chunk.data).with_context(failed)?;
        }
        out.sync_all().with_context(failed)?;
        std::fs::rename(&unfinished, file).with_context(failed)?;
        let unsaved = || format!("cannot write the folder of {} to disk", file.display());
        sync_folder_of(file).with_context(unsaved)
    };
    written.await.inspect_err(|_| _ = std::fs::remove_file(&unfinished))
}

#[derive(Debug, Args)]
pub struct Inspect {
    #[command(flatten)]
    passphrase: Passphrase,
    #[command(flatten)]
    format: TextFormat,
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

impl Inspect {
    async fn run(self, client: &Client) -> Result<()> {
        let inspect = async |passphrase: String| {
            let first = InspectSnapshotRequest { passphrase, data: Vec::new() };
            let next = |data| InspectSnapshotRequest { data, ..InspectSnapshotRequest::default() };
            let requests = request_stream(self.file.clone(), first, next).await?;
            client.node().inspect_snapshot(requests).await.answer()
        };
        let snapshot = self.passphrase.unseal(client, &self.file, inspect).await?;
        self.format.print(&lines(&snapshot), &object(&snapshot))
    }
}

#[derive(Debug, Args)]
pub struct Restore {
    #[command(flatten)]
    passphrase: Passphrase,
    #[command(flatten)]
    addresses: Addresses,
    /// Availability of this node for tasks
    #[arg(long, value_enum, ignore_case = true, default_value_t)]
    availability: Availability,
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

impl Restore {
    async fn run(self, client: &Client) -> Result<()> {
        let restore = async |passphrase: String| {
            let first = RestoreSnapshotRequest {
                passphrase,
                data: Vec::new(),
                advertise_addr: self.addresses.advertise.clone(),
                listen_addr: self.addresses.listen.clone(),
                data_path_addr: self.addresses.data_path.clone(),
                availability: node_spec::Availability::from(self.availability).into(),
                purpose: Purpose::StateOnly.into(),
            };
            let next = |data| RestoreSnapshotRequest { data, ..RestoreSnapshotRequest::default() };
            let requests = request_stream(self.file.clone(), first, next).await?;
            client.node().restore_snapshot(requests).await.answer()
        };
        let node_id = self.passphrase.unseal(client, &self.file, restore).await?.node_id;
        try_println!("Swarm restored: current node ({node_id}) is now its only manager.")?;
        note(
            "Tasks follow volumes that have moved since the snapshot. If two nodes have one, \"swarmctl status\" asks you.",
        );
        warn_of_paused_backups(client).await;
        token::warn_after_restore(client).await;

        match resolve::nodes(client).await {
            Ok(nodes) => split_warning(&nodes).into_iter().for_each(warn),
            Err(error) => {
                warn(format_args!("cannot list the former managers, which must stay stopped: {error}"));
            }
        }
        Ok(())
    }
}

async fn warn_of_paused_backups(client: &Client) {
    // The daemon of an earlier release has no targets.
    let Ok(listed) = client.backups().list_targets(ListRequest::default()).await else { return };
    for name in listed.into_inner().targets.into_iter().map(|target| target.name) {
        warn(format_args!(
            "backups to {name} are paused: once the old swarm is gone for good, run \"swarmctl backup target \
             update {name} --read-only=false\""
        ));
    }
}

/// Warns about the nodes that the restore has demoted, which still have a manager's certificate.
fn split_warning(nodes: &[Node]) -> Option<String> {
    let former =
        nodes.iter().filter(|node| node.certificate.role == Role::Manager && node.role == Role::Worker);
    let names = Vec::from_iter(former.map(Node::name));

    (!names.is_empty()).then(|| {
        format!(
            "former managers can form a second swarm: {}. Unless they were demoted or have left since the snapshot, \
             keep them stopped, and do not promote them or install a release there. Start one at a time, and run \
             \"swarmctl swarm leave --force\" on it, which stops its tasks and keeps its volumes. Then add them \
             again with \"swarmctl node add --manager\".",
            names.join(", ")
        )
    })
}

/// Streams `first`, then the file in chunks.
async fn request_stream<T>(
    path: PathBuf,
    first: T,
    next: impl Fn(Vec<u8>) -> T,
) -> Result<impl Stream<Item = T>> {
    let file = chunks::open(&path).await.with_context(|| format!("cannot read {}", path.display()))?;
    Ok(stream::iter([first]).chain(chunks(file).map(next)))
}

fn taken_at(snapshot: &InspectSnapshotResponse) -> String {
    let time = snapshot.taken_at.and_then(|time| std::time::SystemTime::try_from(time).ok());
    time.map(units::timestamp).unwrap_or_default()
}

fn lines(snapshot: &InspectSnapshotResponse) -> Vec<String> {
    let sealed = if snapshot.sealed { "with a passphrase" } else { "no" };
    vec![
        format!("Cluster ID: {}", snapshot.cluster_id),
        format!("Taken: {}", taken_at(snapshot)),
        format!("Sealed: {sealed}"),
        format!("Index: {}", snapshot.index),
        format!("Managers: {}", snapshot.managers),
        format!("Nodes: {}", snapshot.nodes),
        format!("Services: {}", snapshot.services),
        format!("Tasks: {}", snapshot.tasks),
        format!("Networks: {}", snapshot.networks),
    ]
}

fn object(snapshot: &InspectSnapshotResponse) -> Value {
    json!({
        "ClusterID": snapshot.cluster_id,
        "TakenAt": taken_at(snapshot),
        "Sealed": snapshot.sealed,
        "Index": snapshot.index,
        "Managers": snapshot.managers,
        "Nodes": snapshot.nodes,
        "Services": snapshot.services,
        "Tasks": snapshot.tasks,
        "Networks": snapshot.networks,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::worker;

    #[test]
    fn a_restore_names_the_former_managers() {
        let mut former = worker("h2");
        former.certificate.role = Role::Manager;
        let restored = Node { role: Role::Manager, ..former.clone() };

        let nodes = [restored, worker("w"), former];
        assert_eq!(split_warning(&nodes[..2]), None);
        assert!(split_warning(&nodes).unwrap().contains("second swarm: h2."));
    }
}
