//! Decides when a service gets the newer version to which its tag has moved.
//!
//! Invariant: a newer version, which may convert data or refuse it, reaches a service with data only after a checkpoint, or
//! when the user has asked for it.

use std::cmp::Reverse;

use anyhow::Result;
use compose::Node;
use proto::model::{Mount, MountType, Service, Volume, VolumeKind, is_cache};
use proto::volume::ListRequest;
use tonic::Code;

use super::deployed::{Deployed, image_of, is_version_of};
use super::lookup::Version;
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

/// Decides about the services that have no `pull_policy`, and finds the versions that services keep.
pub struct Defaults<'a> {
    deployed: &'a Deployed,
    rule: Rule,
    volumes: Vec<Volume>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// A checkpoint protects the data.
    TakeNewest,
    KeepWithData,
    /// As under Compose.
    KeepAll,
}

/// The version of its tag that a service runs, or that has written the data of its stack.
pub struct Current {
    pub service: String,
    pub version: Version,
}

impl<'a> Defaults<'a> {
    /// An imported project keeps all versions, whatever `rule` says.
    pub async fn read(client: &Client, deployed: &'a Deployed, rule: Rule) -> Result<Self> {
        let stack = &deployed.stack;
        let (stack, volumes) = tokio::try_join!(rollout::find(client, stack), volumes_of(client, stack))?;
        let rule = if stack.is_some_and(|stack| stack.is_imported) { Rule::KeepAll } else { rule };
        Ok(Self { deployed, rule, volumes })
    }

    /// `service` is the project's entry for the service with the full name `name`.
    pub fn policy(&self, name: &str, service: &Node) -> PullPolicy {
        match service.text_of("pull_policy") {
            Some("missing" | "if_not_present") => PullPolicy::Missing,
            Some("never") => PullPolicy::Never,
            Some(_) => PullPolicy::Always,
            None => self.default_policy(name, service.text_of("image").unwrap_or_default()),
        }
    }

    fn default_policy(&self, name: &str, image: &str) -> PullPolicy {
        let meets_data = match self.deployed.service(name) {
            Some(service) => has_data(service, &self.volumes),
            None => self.last_writer(image).is_some(),
        };
        match self.rule {
            Rule::KeepAll => PullPolicy::Missing,
            Rule::KeepWithData if meets_data => PullPolicy::OnRequest,
            Rule::KeepWithData | Rule::TakeNewest => PullPolicy::Always,
        }
    }

    /// A service that is not deployed may be a renamed one, or its stack may have been removed.
    pub fn current(&self, name: &str, image: &str, policy: PullPolicy) -> Option<Current> {
        let version = if self.deployed.service(name).is_none() && policy.awaits_pull() {
            Version { image: self.last_writer(image)?.into(), platforms: Vec::new() }
        } else {
            let service = self.deployed.user_of(name, image)?;
            let platforms = service.spec.task.placement.platforms.iter().map(Into::into).collect();
            Version { image: image_of(service).into(), platforms }
        };
        Some(Current { service: name.into(), version })
    }

    /// Returns whether a service runs this version, or could return to it.
    pub fn is_in_use(&self, version: &str) -> bool {
        self.deployed.runs(version) || self.writers().any(|writer| writer == version)
    }

    fn last_writer(&self, image: &str) -> Option<&str> {
        self.writers().find(|writer| writer.contains('@') && is_version_of(writer, image))
    }

    /// A volume that was left behind has an earlier record, and so comes last.
    fn writers(&self) -> impl Iterator<Item = &str> {
        let mut filled = Vec::from_iter(self.volumes.iter().filter(|volume| volume.holds_data()));
        filled.sort_by_key(|volume| Reverse(volume.meta.updated_at));
        filled.into_iter().flat_map(|volume| &volume.writer_images).map(String::as_str)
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
    fn a_service_that_is_not_deployed_keeps_the_version_that_has_written_its_stacks_data() {
        let version = format!("example.com/db:latest@sha256:{:064}", 1);
        let deployed = Deployed::new("shop", Vec::new());

        for (rule, is_blank, image, policy, is_kept) in [
            (Rule::KeepWithData, false, "example.com/db", PullPolicy::OnRequest, true),
            (Rule::KeepWithData, false, "example.com/db:2", PullPolicy::Always, false),
            (Rule::KeepWithData, true, "example.com/db", PullPolicy::Always, false),
            (Rule::TakeNewest, false, "example.com/db", PullPolicy::Always, false),
            (Rule::KeepAll, false, "example.com/db", PullPolicy::Missing, true),
            (Rule::KeepAll, false, "example.com/web", PullPolicy::Missing, false),
        ] {
            let written = placed("shop_db", VolumeKind::Named, is_blank);
            let volumes = vec![Volume { writer_images: vec![version.clone()], ..written }];
            let defaults = Defaults { deployed: &deployed, rule, volumes };

            assert_eq!(defaults.default_policy("shop_db", image), policy, "{image}");
            let kept = defaults.current("shop_db", image, policy).map(|current| current.version.image);
            assert_eq!(kept, is_kept.then(|| version.clone()), "{image}");
        }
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
