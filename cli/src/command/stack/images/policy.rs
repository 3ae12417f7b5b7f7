//! Decides when a service gets the newer version to which its tag has moved.
//!
//! Invariant: a newer version, which may convert data or refuse it, reaches a service with data only after a checkpoint, or
//! when the user has asked for it.

use std::collections::BTreeSet;

use anyhow::Result;
use compose::Node;
use proto::model::{Mount, MountType, Service, Volume, VolumeKind, is_cache};
use proto::volume::ListRequest;
use tonic::Code;

use super::deployed::Deployed;
use crate::client::{Answer as _, Client, resolve};
use crate::progress::rollout;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PullPolicy {
    /// Each deploy looks for the newest version.
    Always,
    /// Like `Missing`, but a deploy says that there is a newer version.
    OnRequest,
    /// The service keeps its version until `stack pull` has found a newer one.
    Missing,
    /// No registry is asked.
    Never,
}

/// The policies of the services that have no `pull_policy`.
#[derive(Default)]
pub struct Defaults {
    /// All services keep their versions, as under Compose.
    keeps_versions: bool,
    /// The names of the services whose data no checkpoint protects.
    with_data: BTreeSet<String>,
}

impl Defaults {
    pub const KEEP_VERSIONS: Self = Self { keeps_versions: true, with_data: BTreeSet::new() };

    pub async fn read(client: &Client, deployed: &Deployed, takes_checkpoint: bool) -> Result<Self> {
        if deployed.services().next().is_none() {
            return Ok(Self::default());
        }
        if rollout::find(client, &deployed.stack).await?.is_some_and(|stack| stack.is_imported) {
            return Ok(Self::KEEP_VERSIONS);
        }
        if takes_checkpoint {
            return Ok(Self::default());
        }

        let volumes = volumes_of(client, &deployed.stack).await?;
        let with_data = deployed.services().filter(|service| has_data(service, &volumes));
        Ok(Self { keeps_versions: false, with_data: with_data.map(|it| it.name().to_owned()).collect() })
    }

    /// `service` is the project's entry for the service with the full name `name`.
    pub fn policy(&self, name: &str, service: &Node) -> PullPolicy {
        match service.text_of("pull_policy") {
            Some("missing" | "if_not_present") => PullPolicy::Missing,
            Some("never") => PullPolicy::Never,
            None if self.keeps_versions => PullPolicy::Missing,
            None if self.with_data.contains(name) => PullPolicy::OnRequest,
            _ => PullPolicy::Always,
        }
    }
}

impl PullPolicy {
    pub const fn awaits_pull(self) -> bool {
        matches!(self, Self::OnRequest | Self::Missing)
    }
}

async fn volumes_of(client: &Client, stack: &str) -> Result<Vec<Volume>> {
    let request = ListRequest { stack: stack.into(), ..ListRequest::default() };
    let listed = match client.volumes().list(request).await {
        // A manager of 0.3.0 refuses calls that it does not know.
        Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
            return Ok(Vec::new());
        }
        listed => listed.answer()?,
    };
    resolve::model(listed.volumes.into_iter().filter_map(|it| it.volume).collect())
}

/// A volume counts unless the managers know that it holds nothing. They know no copy of one on a file server.
fn has_data(service: &Service, volumes: &[Volume]) -> bool {
    let container = &service.spec.task.container;
    let may_hold_data = |volume: &Volume| volume.current.is_none() || volume.holds_data();
    let is_disposable = service.spec.annotations.is_disposable();

    let in_mount = |mount: &Mount| match mount.host_path() {
        Some(path) => {
            let mut own =
                volumes.iter().filter(|it| it.kind.host_path().is_some_and(|it| is_within(path, it)));
            !is_disposable && own.any(Volume::holds_data)
        }
        None if mount.kind != MountType::Volume || mount.source.is_empty() => false,
        None => volumes.iter().find(|volume| volume.id.as_str() == mount.source).is_none_or(may_hold_data),
    };
    let is_lasting = |mount: &&Mount| {
        !mount.read_only && !mount.is_volume_in_memory() && !is_cache(&mount.target) && !mount.is_disposable()
    };
    let is_own_unnamed = |volume: &&Volume| match &volume.kind {
        VolumeKind::Unnamed(own) => {
            own.service == service.name()
                && !is_cache(&own.path)
                && !container.has_project_files_at(&own.path)
        }
        _ => false,
    };

    container.mounts.iter().filter(is_lasting).any(in_mount)
        || (!is_disposable && volumes.iter().filter(is_own_unnamed).any(may_hold_data))
}

fn is_within(path: &str, folder: &str) -> bool {
    std::path::Path::new(path).starts_with(folder)
}

/// Returns whether a service with `build` takes the image of its registry, if that has one.
pub fn pulls_before_building(service: &Node) -> bool {
    !matches!(service.text_of("pull_policy"), Some("build" | "never"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::{Mode, RestartCondition, Slot, SlotMount, VolumeCopy};

    use super::*;
    use crate::progress::fixtures;

    fn placed(name: &str, kind: VolumeKind, is_blank: bool) -> Volume {
        let copy =
            VolumeCopy { node: "n1".into(), hostname: "n1".into(), disk: None, has_data: true, is_blank };
        Volume { current: Some(copy), ..Volume::new(name.into(), kind) }
    }

    #[test]
    fn a_service_has_data_unless_its_volumes_are_known_to_hold_nothing() {
        let plain = fixtures::service(RestartCondition::Any, Mode::Replicated { replicas: 1 });
        let mounting = |source: &str, target: &str, read_only| {
            let mount = Mount {
                kind: MountType::Volume,
                source: source.into(),
                target: target.into(),
                read_only,
                ..Mount::default()
            };
            let mut service = plain.clone();
            Arc::make_mut(&mut Arc::make_mut(&mut service.spec).task).container.mounts = vec![mount];
            service
        };
        let named = [placed("full", VolumeKind::Named, false), placed("blank", VolumeKind::Named, true)];

        assert!(has_data(&mounting("full", "/db", false), &named));
        assert!(has_data(&mounting("external", "/db", false), &named));
        assert!(!has_data(&mounting("blank", "/db", false), &named));
        assert!(!has_data(&mounting("full", "/db", true), &named));
        assert!(!has_data(&mounting("full", "/var/cache/db", false), &named));
        assert!(!has_data(&plain, &named));

        let of_image = SlotMount { service: plain.name().into(), slot: Slot(1), path: "/data".into() };
        for is_blank in [false, true] {
            let unnamed = placed("unnamed", VolumeKind::Unnamed(of_image.clone()), is_blank);
            assert_eq!(has_data(&plain, &[unnamed]), !is_blank);
        }
    }
}
