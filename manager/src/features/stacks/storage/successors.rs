//! Warns when a service moves to a volume that has less protection than the one that it leaves.

use std::collections::BTreeSet;

use proto::model::{BackupScope, MountType, ServiceSpec, StackSpec, Volume, VolumeName, is_cache};
use raft_store::Tables;

use crate::features::copies::protection::Protection;
use crate::rules::volumes::{affinity, slot_names};

/// `view` has the settings of `next` already.
pub(super) fn warnings(view: &Tables, stack: &str, current: &StackSpec, next: &StackSpec) -> Vec<String> {
    let kept = BTreeSet::from_iter(next.services.iter().flat_map(|service| volumes_of(view, &service.spec)));
    let is_in = |spec: &StackSpec, name: &str| spec.services.iter().any(|service| service.name() == name);

    let mut warnings = Vec::new();
    for service in &next.services {
        // A new service may be one of the removed ones under another name.
        let is_new = !is_in(current, service.name());
        let earlier = current
            .services
            .iter()
            .filter(|it| if is_new { !is_in(next, it.name()) } else { it.name() == service.name() });
        let before = BTreeSet::from_iter(earlier.flat_map(|it| volumes_of(view, &it.spec)));
        let left = Vec::from_iter(before.difference(&kept).filter_map(|name| view.volumes().get(name)));

        for name in named_volumes_of(&service.spec).filter(|name| !before.contains(name)) {
            for protection in [Protection::Standby, Protection::Schedule] {
                let Some(old) = left.iter().find(|old| has_own(view, old, protection)) else { continue };
                if !gets(view, stack, next, &service.spec, &name, protection) {
                    warnings.push(format!(
                        "service {} moves from {}, which has a {}, to volume {name}, which has none: ask for one in the \
                         volume's x-swarmd, or run \"{}\" after the deploy",
                        service.name(),
                        old.id,
                        protection.name(),
                        protection.command(view, &name, old)
                    ));
                }
            }
        }
    }
    warnings
}

/// The volumes that the service writes to, and that are meant to last.
fn named_volumes_of(spec: &ServiceSpec) -> impl Iterator<Item = VolumeName> {
    let plain = spec.task.container.mounts_of(MountType::Volume).filter(|mount| mount.has_plain_name());
    let named = plain.map(|mount| (mount.source.as_str().into(), mount)).chain(slot_names::of(spec));
    let lasting = named.filter(|(_, it)| !it.read_only && !is_cache(&it.target) && !it.is_disposable());
    lasting.map(|(name, _)| name)
}

fn volumes_of(view: &Tables, spec: &ServiceSpec) -> Vec<VolumeName> {
    let paths = affinity::stack_paths_of(view, &spec.annotations, &spec.task);
    let others = paths.chain(affinity::in_slots_of(view, spec)).map(|volume| volume.id.clone());
    named_volumes_of(spec).chain(others).collect()
}

/// The schedules of a stack or a service pass to the new volume by themselves.
fn has_own(view: &Tables, volume: &Volume, protection: Protection) -> bool {
    match protection {
        Protection::Standby => volume.has_standby(),
        Protection::Schedule => view
            .backup_schedules()
            .iter()
            .any(|it| matches!(&it.scope, BackupScope::Volume(name) if *name == volume.id)),
    }
}

fn gets(
    view: &Tables,
    stack: &str,
    next: &StackSpec,
    service: &ServiceSpec,
    name: &VolumeName,
    protection: Protection,
) -> bool {
    let is_in_group = |other: &VolumeName| other == name || service.volume_group.contains(other);
    if view.volumes().get(name).is_some_and(|volume| volume.is_excluded) {
        return true;
    }

    match protection {
        Protection::Standby => {
            next.storage.stack_standby.as_ref().is_some_and(|policy| policy.count > 0)
                || view.volumes().with_standby_policy().any(|volume| is_in_group(&volume.id))
        }
        Protection::Schedule => view.backup_schedules().iter().any(|schedule| match &schedule.scope {
            BackupScope::Everything => true,
            BackupScope::Stack(own) => own.as_str() == stack,
            BackupScope::Service(own) => *own == service.annotations.name,
            BackupScope::Volume(own) => is_in_group(own),
        }),
    }
}
