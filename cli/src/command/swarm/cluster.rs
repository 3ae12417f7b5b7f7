//! Changes the settings and the keys of the swarm, which are one object.

use anyhow::Result;
use proto::model::Cluster;
use proto::wire::{ClusterSpec, KeyRotation, UpdateClusterRequest, Version};

use crate::client::save::save;
use crate::client::{Client, resolve};
use crate::output::warning::warn;

/// Applies `change` to the settings, replaces the keys that `rotation` names, and returns the result.
///
/// If the CA settings name another root, the managers start the rotation to it.
pub async fn update(
    client: &Client,
    rotation: KeyRotation,
    mut change: impl FnMut(&mut ClusterSpec) -> Result<()>,
) -> Result<Cluster> {
    let saving = save(async || {
        let cluster = resolve::cluster(client).await?;
        let mut spec = ClusterSpec::from(&cluster.spec);
        change(&mut spec)?;
        let request = UpdateClusterRequest {
            cluster_id: cluster.id.to_string(),
            cluster_version: Some(Version { index: cluster.meta.version }),
            spec: Some(spec),
            rotation: Some(rotation),
        };
        Ok(client.control().update_cluster(request).await)
    });

    let answer = saving.await?;
    answer.warnings.iter().for_each(warn);
    Ok(answer.cluster.unwrap_or_default().try_into()?)
}
