//! Gives Docker's volumes the files of this swarm's copies.
//!
//! Invariant: a volume of Docker's has either its old files or all the new ones, and the old ones are kept.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use serde_json::json;

use super::record::Copied;
use crate::import::api::mount::Mount;
use crate::import::files::{self, Space};
use crate::import::helper::Helper;
use crate::import::machine::Machine;
use crate::import::{Import, exists};
use crate::output::warning::note;
use crate::units;

/// An interrupted copy may have left the directory `$1`.
const MAKE_EMPTY: &str = r#"rm -rf "$1"; mkdir "$1""#;
/// Moves the files of the volume `$1` to the empty volume `$2`, and the copy into their place.
const SWAP: &str = r#"
cd /docker
[ ! -e "$1/_data" ] || mv -T "$1/_data" "$2/_data"
mv -T "$1/_incoming" "$1/_data"
sync -f "$1""#;

pub struct CopyBack<'a> {
    helper: Helper,
    /// With their sizes in bytes.
    volumes: Vec<(&'a Copied, u64)>,
}

impl<'a> CopyBack<'a> {
    /// Checks that the copies fit. The stack still runs.
    pub async fn prepare(import: &Import, machine: &Machine, copies: &'a [Copied]) -> Result<Self> {
        let mut mounts = vec![Mount::bind(&machine.docker_volumes(), "/docker")];
        mounts.extend(copies.iter().map(mount));
        let helper = Helper::for_copies(import, machine, mounts).await?;

        let mut space = Space::default();
        let mut volumes = Vec::new();
        for copy in copies {
            let bytes = space.reserve(&helper, &source_path(copy), "/docker").await;
            volumes.push((copy, bytes.with_context(|| failure(copy))?));
        }
        Ok(Self { helper, volumes })
    }

    /// Nothing may write to the volumes on either side. Docker's volumes change only when all copies are on
    /// disk.
    pub async fn run(self, import: &Import) -> Result<()> {
        for &(copy, bytes) in &self.volumes {
            note(format_args!("copying volume {} ({}) back", copy.name, units::size(bytes)));
            self.stage(import, copy).await.with_context(|| failure(copy))?;
        }

        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        for &(copy, _) in &self.volumes {
            let former = format!("{}.before-undo-{now}", copy.docker_name);
            ensure_volume(import, &former).await?;
            self.helper.run(SWAP, &[&copy.docker_name, &former]).await.with_context(|| failure(copy))?;
            note(format_args!("Docker keeps the former files in its volume {former}"));
        }
        self.helper.stop(import).await
    }

    async fn stage(&self, import: &Import, copy: &Copied) -> Result<()> {
        ensure_volume(import, &copy.docker_name).await?;

        let incoming = format!("/docker/{}/_incoming", copy.docker_name);
        self.helper.run(MAKE_EMPTY, &[&incoming]).await?;
        files::copy(&self.helper, &copy.name, &source_path(copy), &incoming).await
    }
}

async fn ensure_volume(import: &Import, name: &str) -> Result<()> {
    if exists(&import.docker, &["volumes", name]).await? {
        return Ok(());
    }
    import.docker.post(&["volumes", "create"]).body(&json!({ "Name": name })).call().await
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
