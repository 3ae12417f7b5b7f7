//! Finds the data that a change has left behind: a volume that its stack or service had, and that no service mounts now.
//!
//! The volumes of a removed stack or of a replica that was scaled away are not listed, since their tasks find them again.

use std::collections::BTreeSet;

use proto::model::{MountType, Service, ServiceSpec, Slot, Volume, VolumeKind};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::rules::condition::warning;
use crate::rules::volumes::project_files::mount_at;
use crate::rules::volumes::{affinity, disks, listing, slot_names};

pub(super) fn all(view: &Tables) -> Vec<(&Volume, Condition)> {
    let volumes = view.volumes().iter().map(|volume| &**volume);
    let filled = Vec::from_iter(volumes.filter(|it| it.holds_data() && !affinity::is_in_memory(it)));
    if filled.is_empty() {
        return Vec::new();
    }

    let users = listing::users(view);
    let services = || view.services().iter().map(|service| &**service);
    let stacks = BTreeSet::from_iter(services().filter_map(Service::member_of));
    let patterns =
        BTreeSet::from_iter(services().flat_map(|it| slot_names::patterns(&it.spec)).map(|it| it.0));
    let had_before = BTreeSet::from_iter(earlier_specs(view, &stacks).flat_map(sources));

    let is_left = |volume: &&Volume| {
        let name = volume.id.as_str();
        let stack = volume.owner.as_ref().map(|owner| owner.as_str());
        let is_deploying =
            stack.and_then(|it| view.stacks().by_name(it)).is_some_and(|it| it.rollout.is_in_progress());
        if users.contains_key(&volume.id)
            || is_deploying
            || patterns.iter().any(|it| slot_names::may_become(it, name))
        {
            return false;
        }

        match &volume.kind {
            VolumeKind::Named => had_before.contains(name),
            VolumeKind::Unnamed(own) => match view.services().by_name(&own.service) {
                Some(service) => has_left(&service.spec, volume, own.slot, &own.path),
                None => stack.is_some_and(|stack| stacks.contains(stack)),
            },
            // The swarm deletes no host path, and only a node knows whether tasks have written to a project's files.
            VolumeKind::ProjectFolder { .. } | VolumeKind::HostPath { .. } | VolumeKind::SlotPath(_) => false,
        }
    };
    filled.into_iter().filter(is_left).filter_map(|volume| Some((volume, describe(view, volume)?))).collect()
}

fn earlier_specs<'a>(view: &'a Tables, stacks: &'a BTreeSet<&str>) -> impl Iterator<Item = &'a ServiceSpec> {
    let deployed = view.revisions().iter().flat_map(|revision| &revision.spec.services).map(|it| &it.spec);
    let deployed = deployed.filter(|spec| spec.annotations.stack().is_some_and(|it| stacks.contains(it)));
    deployed.chain(view.services().iter().filter_map(|service| service.previous_spec.as_deref()))
}

fn sources(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    spec.task.container.mounts_of(MountType::Volume).map(|mount| mount.source.as_str())
}

/// `volume` is an unnamed volume of the service that no replica uses.
fn has_left(spec: &ServiceSpec, volume: &Volume, slot: Slot, path: &str) -> bool {
    let is_scaled_away = !spec.mode.is_global() && !affinity::has_slot(spec, slot);
    let has_other_mount = mount_at(&spec.task.container, path).is_some_and(|it| !it.source.is_empty());
    (!is_scaled_away || has_other_mount) && !affinity::is_file_of_replica(volume, spec)
}

fn describe(view: &Tables, volume: &Volume) -> Option<Condition> {
    let name = &volume.id;
    let node = disks::hostname(view, volume.current.as_ref()?);
    let place = volume.kind.slot_mount().map(|own| format!(" at {}", own.path)).unwrap_or_default();

    let reason = format!("a change has left its data on node {node}, and no service mounts it any more");
    let remedy = format!(
        "To use the data again, mount a volume with `name: {name}`{place}. To delete it: `swarmctl volume rm \
         --discard --node {node} {name}`"
    );
    Some(warning(ProblemCode::DataLeftBehind, "left behind", &reason, &remedy))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use proto::model::{Mount, STACK_LABEL, SlotMount};
    use raft_store::Transaction;

    use super::*;
    use crate::fixtures::{node, service, store};

    fn with_volume(source: &str) -> Arc<ServiceSpec> {
        let mut spec = ServiceSpec::clone(&service(1, &[]).spec);
        let mount = Mount {
            kind: MountType::Volume,
            source: source.into(),
            target: "/db".into(),
            ..Mount::default()
        };
        Arc::make_mut(&mut spec.task).container.mounts.push(mount);
        spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
        Arc::new(spec)
    }

    #[tokio::test]
    async fn only_the_data_that_a_change_has_left_is_listed() {
        let mut tx = Transaction::trial_on(store().await.view(), SystemTime::UNIX_EPOCH);
        tx.create(Service {
            spec: with_volume("used"),
            previous_spec: Some(with_volume("left")),
            ..service(1, &[])
        });

        let unnamed = |service: &str, slot, path: &str| {
            VolumeKind::Unnamed(SlotMount { service: service.into(), slot: Slot(slot), path: path.into() })
        };
        for (name, stack, kind) in [
            ("used", "shop", VolumeKind::Named),
            ("left", "shop", VolumeKind::Named),
            ("restored", "shop", VolumeKind::Named),
            ("of the image", "shop", unnamed("svc1", 1, "/data")),
            ("scaled away", "shop", unnamed("svc1", 3, "/data")),
            ("replaced", "shop", unnamed("svc1", 1, "/db")),
            ("renamed", "shop", unnamed("old", 1, "/data")),
            ("of a removed stack", "blog", unnamed("blog_db", 1, "/data")),
        ] {
            let mut volume = Volume { owner: Some(stack.into()), ..Volume::new(name.into(), kind) };
            volume.find_on(&node(1));
            tx.create(volume);
        }

        let listed = Vec::from_iter(all(&tx).into_iter().map(|(volume, _)| volume.id.as_str()));
        assert_eq!(listed, ["left", "renamed", "replaced"]);
    }
}
