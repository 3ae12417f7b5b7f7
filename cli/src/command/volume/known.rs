//! The volumes that the managers know: their owners, sizes and users, and `volume place`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use clap::Args;
use proto::model::{CopySettings, Hook, SideCopy, Volume, VolumeName};
use proto::units::duration;
use proto::volume::{ListRequest, PlaceRequest, Size};
use serde_json::{Value, json};
use tonic::Code;

use super::placements;
use crate::client::{Answer as _, Client, resolve};
use crate::output::warning::note;
use crate::units;

pub type KnownVolumes = BTreeMap<VolumeName, Known>;

pub struct Known {
    pub volume: Volume,
    pub users: Vec<String>,
    /// The size of each copy that was measured, by the id of its node.
    pub sizes: BTreeMap<String, Size>,
    pub problem: String,
    /// The ids of the side copies whose disk no node has.
    pub lost_copies: Vec<String>,
    /// The names of the nodes on which a standby has a whole copy.
    pub standby_nodes: Vec<String>,
    pub backup_age: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct Place {
    /// Name of the volume, as "volume ls --all-nodes" shows it
    volume: String,
    /// Node that has its data
    node: String,
}

impl Place {
    pub async fn run(self, client: &Client) -> Result<()> {
        let node = resolve::machine(client, &self.node).await?;
        let request = PlaceRequest { name: self.volume.clone(), node_id: node.id.to_string(), slot: None };
        client.volumes().place(request).await.answer()?.notes.iter().for_each(note);
        Ok(try_println!("{}", self.volume)?)
    }
}

/// A manager of an earlier release knows only placements.
pub async fn list(client: &Client, request: ListRequest) -> Result<KnownVolumes> {
    let listed = match client.for_local_reads().volumes().list(request.clone()).await {
        Err(status)
            if request.stack.is_empty()
                && matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) =>
        {
            return Ok(placements::list(client)
                .await?
                .into_iter()
                .map(|(name, volume)| (name, Known::bare(volume)))
                .collect());
        }
        listed => listed.answer()?,
    };

    let mut known = KnownVolumes::new();
    for listed in listed.volumes {
        let volume = Volume::try_from(listed.volume.unwrap_or_default())?;
        let mut sizes = listed.former_sizes;
        sizes.extend(volume.node().map(ToString::to_string).zip(listed.size));
        known.insert(
            volume.id.clone(),
            Known {
                volume,
                users: listed.users,
                sizes,
                problem: listed.problem,
                lost_copies: listed.lost_copy_ids,
                standby_nodes: listed.standby_nodes,
                backup_age: listed.backup_age.and_then(|age| age.try_into().ok()),
            },
        );
    }
    Ok(known)
}

impl Known {
    pub const fn bare(volume: Volume) -> Self {
        Self {
            volume,
            users: Vec::new(),
            sizes: BTreeMap::new(),
            problem: String::new(),
            lost_copies: Vec::new(),
            standby_nodes: Vec::new(),
            backup_age: None,
        }
    }

    pub fn standby(&self) -> String {
        if self.standby_nodes.is_empty() && self.volume.has_standby() {
            return "none yet".into();
        }
        self.standby_nodes.join(",")
    }

    pub fn last_backup(&self) -> String {
        match self.backup_age {
            _ if self.volume.is_excluded => "excluded".into(),
            Some(age) => units::ago(SystemTime::UNIX_EPOCH, SystemTime::UNIX_EPOCH + age),
            None => String::new(),
        }
    }

    pub fn owner(&self) -> &str {
        self.volume.owner.as_ref().map_or("", |owner| owner.as_str())
    }

    /// The part of `volume inspect` that comes from the managers.
    pub fn to_json(&self) -> Value {
        let volume = &self.volume;
        let size = volume.node().and_then(|node| self.sizes.get(node.as_str()));
        let mut shown = json!({
            "Owner": self.owner(),
            "Kind": volume.kind.name(),
            "Node": volume.current.as_ref().map_or("", |copy| &copy.hostname),
            "NodeID": volume.node().map_or("", |node| node.as_str()),
            "Size": size.map(|size| size.bytes),
            "Users": self.users,
            "Epoch": volume.epoch,
            "FormerNodes": Vec::from_iter(volume.former.iter().map(|copy| &copy.hostname)),
            "Copies": Vec::from_iter(volume.side_copies.iter().map(side_copy_json)),
            "Problem": self.problem,
            "Standby": self.standby(),
            "Backup": self.last_backup(),
        });
        if volume.standby.is_some() || volume.copy_settings != CopySettings::default() {
            shown["Settings"] = settings(volume);
        }
        shown
    }
}

/// The managers hide the commands, so this shows only their services.
fn settings(volume: &Volume) -> Value {
    let CopySettings { options, keep, bytes_per_second } = &volume.copy_settings;
    let freeze = options.as_freeze();
    let standby = volume.standby.as_deref();
    let failover = standby.and_then(|policy| policy.failover);
    let services = |hooks: &[Hook]| Vec::from_iter(hooks.iter().map(|hook| hook.service.clone()));

    json!({
        "Standby": standby.map_or(0, |policy| policy.count),
        "Every": standby.map(|policy| duration(policy.interval)),
        "StandbyNodes": standby.map(|policy| &policy.nodes),
        "KeepHistory": standby.map(|policy| duration(policy.history.keep)),
        "HistoryLimit": standby.and_then(|policy| policy.history.limit_bytes),
        "Failover": if failover.is_some() { "auto" } else { "manual" },
        "MaxAge": failover.map(|failover| duration(failover.max_age)),
        "Lease": failover.map(|failover| duration(failover.lease)),
        "CopyMode": if freeze.is_some() { "freeze" } else { "stop" },
        "MaxPause": freeze.map(|options| duration(options.pause_limit())),
        "BeforeCopy": freeze.map(|options| services(&options.before)),
        "AfterCopy": freeze.map(|options| services(&options.after)),
        "RateLimit": bytes_per_second,
        "Keep": duration(keep.unwrap_or(CopySettings::DEFAULT_KEEP)),
    })
}

fn side_copy_json(copy: &SideCopy) -> Value {
    json!({
        "ID": copy.id.as_str(),
        "Node": copy.place.hostname,
        "NodeID": copy.node().as_str(),
        "Purpose": copy.purpose.to_string(),
        "TakenAt": copy.taken_at.map(units::timestamp),
        "ExpiresAt": copy.expiry.time().map(units::timestamp),
    })
}
