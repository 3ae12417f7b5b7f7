//! Gives Docker's volumes the files of this swarm's copies.
//!
//! Invariant: a volume of Docker's has either its old files or all the new ones, and the old ones are kept.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::api::mount::Mount;
use super::api::node::Info;
use super::files::{self, Space};
use super::helper::Helper;
use super::machine::Machine;
use super::{Import, exists};
use crate::output::warning::note;
use crate::units;

/// The end of an error that keeps the data from going back.
pub const WITHOUT_COPY: &str = "--no-copy-back starts Docker's containers with the data that they had";

/// Prepares `_incoming` in the volume `$1`, where an interrupted copy may have left one.
const MAKE_EMPTY: &str = r#"cd /docker; mkdir -p -m 701 "$1"; rm -rf "$1/_incoming"; mkdir "$1/_incoming""#;
/// Moves the files of the volume `$1` to the empty volume `$2`, and the copy into their place.
const SWAP: &str = r#"
cd /docker
mkdir -p -m 701 "$2"
[ ! -e "$1/_data" ] || mv -T "$1/_data" "$2/_data"
mv -T "$1/_incoming" "$1/_data"
sync -f "$1""#;

/// One of Docker's volumes, and the volume of this swarm that has got its files.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Copied {
    pub docker_name: String,
    pub name: String,
}

/// The copies of one machine.
pub struct CopyBack<'a> {
    machine: &'a Machine,
    /// The import uses the API of this machine's dockerd. Any other one finds a new volume's directory when a
    /// container mounts it, or at its next start.
    has_api: bool,
    helper: Helper,
    /// With their sizes in bytes.
    volumes: Vec<(&'a Copied, u64)>,
}

/// Nothing may write to the volumes on either side. Docker's volumes change only when the copies of all machines are on
/// disk.
pub async fn run(import: &Import, machines: Vec<CopyBack<'_>>) -> Result<()> {
    try_join_all(machines.iter().map(|machine| machine.stage_all(import))).await?;
    for machine in machines {
        machine.swap_all(import).await?;
    }
    Ok(())
}

impl<'a> CopyBack<'a> {
    /// Checks that the copies fit. The tasks still run.
    pub async fn prepare(import: &Import, machine: &'a Machine, copies: &'a [Copied]) -> Result<Self> {
        let docker: Info = import.docker.get(&["info"]).json().await?;
        let has_api = machine.docker_node.is_empty() || machine.docker_node == docker.swarm.node_id;

        let mut mounts = vec![Mount::bind(&machine.docker_volumes(), "/docker")];
        mounts.extend(copies.iter().map(mount));
        let helper = Helper::for_copies(import, machine, mounts).await?;

        let mut space = Space::default();
        let mut volumes = Vec::new();
        for copy in copies {
            let bytes = space.reserve(&helper, &source_path(copy), "/docker").await;
            volumes.push((copy, bytes.with_context(|| failure(copy))?));
        }
        Ok(Self { machine, has_api, helper, volumes })
    }

    async fn stage_all(&self, import: &Import) -> Result<()> {
        for &(copy, bytes) in &self.volumes {
            note(format_args!("copying volume {} ({}) back", copy.name, units::size(bytes)));
            self.stage(import, copy).await.with_context(|| failure(copy))?;
        }
        Ok(())
    }

    async fn swap_all(self, import: &Import) -> Result<()> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        for &(copy, _) in &self.volumes {
            let former = format!("{}.before-undo-{now}", copy.docker_name);
            self.ensure_volume(import, &former).await?;
            self.helper.run(SWAP, &[&copy.docker_name, &former]).await.with_context(|| failure(copy))?;

            if self.has_api {
                note(format_args!("Docker keeps the former files in its volume {former}"));
            } else {
                let folder = self.machine.docker_volumes();
                note(format_args!(
                    "Docker keeps the former files in {folder}/{former} on {}",
                    self.machine.name
                ));
            }
        }
        self.helper.stop(import).await
    }

    async fn stage(&self, import: &Import, copy: &Copied) -> Result<()> {
        self.ensure_volume(import, &copy.docker_name).await?;
        self.helper.run(MAKE_EMPTY, &[&copy.docker_name]).await?;

        let incoming = format!("/docker/{}/_incoming", copy.docker_name);
        files::copy(&self.helper, &copy.name, &source_path(copy), &incoming).await
    }

    async fn ensure_volume(&self, import: &Import, name: &str) -> Result<()> {
        if !self.has_api || exists(&import.docker, &["volumes", name]).await? {
            return Ok(());
        }
        import.docker.post(&["volumes", "create"]).body(&json!({ "Name": name })).call().await
    }
}

fn mount(copy: &Copied) -> Mount {
    Mount::volume(&copy.name, &source_path(copy)).read_only().no_copy()
}

fn source_path(copy: &Copied) -> String {
    format!("/ours/{}", copy.name)
}

fn failure(copy: &Copied) -> String {
    format!("cannot copy volume {} back", copy.name)
}
