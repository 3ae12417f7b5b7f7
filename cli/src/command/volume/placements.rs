//! The placements of volumes: `volume release`, and their removal together with the volumes.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use clap::Args;
use proto::model::{NodeId, Volume, VolumeName};
use proto::standby::ListRequest;
use proto::wire::{ListVolumePlacementsRequest, RemoveVolumePlacementRequest};
use tonic::Code;

use crate::client::{Answer as _, Client, explain, idempotent, resolve};
use crate::output::warning::warn;

#[derive(Debug, Args)]
pub struct Release {
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

impl Release {
    pub async fn run(self, client: &Client) -> Result<()> {
        // A manager of an earlier release knows no standbys.
        let listed = client.for_local_reads().standbys().list(ListRequest::default()).await;
        let mut standbys = listed.map(|answer| answer.into_inner().standbys).unwrap_or_default();
        standbys.retain(|standby| standby.age.is_some());

        let release = async |volume: &str| {
            let request = RemoveVolumePlacementRequest { volume: volume.into(), node_id: String::new() };
            idempotent::remove(request, async |request| {
                client.control().remove_volume_placement(request).await
            })
            .await?;

            if let Some(standby) = standbys.iter().find(|it| it.volumes.iter().any(|name| name == volume)) {
                warn(format_args!(
                    "new tasks do not use the standby of {volume} on {}, which is kept: \"swarmctl volume revert \
                     {volume} {}\" starts them with its data",
                    standby.node, standby.id
                ));
            }
            anyhow::Ok(())
        };
        resolve::for_each(&self.volumes, release).await
    }
}

pub async fn list(client: &Client) -> Result<BTreeMap<VolumeName, Volume>> {
    let answer = client.control().list_volume_placements(ListVolumePlacementsRequest {}).await.answer()?;
    let placed: Vec<Volume> = resolve::model(answer.placements)?;
    Ok(placed.into_iter().map(|volume| (volume.id.clone(), volume)).collect())
}

/// Drops the record of a volume that was removed from `node`. Returns whether the managers had one.
pub async fn forget(client: &Client, node: &NodeId, volume: &str) -> Result<bool> {
    let request = RemoveVolumePlacementRequest { volume: volume.into(), node_id: node.to_string() };
    match client.control().remove_volume_placement(request).await {
        Err(status) if status.code() != Code::NotFound => Err(explain(status)).with_context(|| {
            format!("volume {volume} is removed, but its placement stays until \"swarmctl volume release {volume}\"")
        }),
        answer => Ok(answer.is_ok()),
    }
}
