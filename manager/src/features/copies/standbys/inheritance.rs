//! Decides which volumes get the standby that their stack asks for. A deploy gives it to those that exist, and the `placer` to
//! those that get data later.

use proto::model::{MountType, RolloutState, StackSpec, StandbyPolicy, Volume, VolumeKind};
use raft_store::Tables;

use crate::features::copies::state::group;
use crate::rules::volumes::{affinity, slot_names};

/// The policy that the present revision of the volume's stack has for it.
pub fn policy_for<'a>(view: &'a Tables, volume: &Volume) -> Option<&'a StandbyPolicy> {
    let stack =
        view.stacks().get(volume.owner.as_ref()?).filter(|it| it.rollout.state != RolloutState::Removing)?;
    let spec = &view.revisions().get(&stack.revision_id(stack.revision()))?.spec;
    spec.storage.stack_standby.as_ref().filter(|policy| policy.count > 0 && is_heir(view, spec, volume))
}

/// Returns whether a volume of the stack has data that a standby could hold, and no policy of its own in the file.
pub fn is_heir(view: &Tables, spec: &StackSpec, volume: &Volume) -> bool {
    let services = || spec.services.iter().map(|service| &service.spec);
    let has_data = match &volume.kind {
        // The first write must not have to wait for the first copy.
        VolumeKind::Named => {
            let mut mounts = services().flat_map(|it| it.task.container.mounts_of(MountType::Volume));
            volume.holds_data()
                || (volume.has_data()
                    && mounts
                        .any(|it| it.source == volume.id.as_str() && !proto::model::is_cache(&it.target)))
        }
        VolumeKind::ProjectFolder { .. } => volume.holds_data(),
        VolumeKind::Unnamed(_) => {
            volume.holds_data() && !services().any(|it| affinity::is_file_of_replica(volume, it))
        }
        VolumeKind::SlotPath(_) => {
            volume.holds_data() && services().any(|it| affinity::is_used_by(volume, it))
        }
        VolumeKind::HostPath { .. } => {
            let mut mounted =
                services().flat_map(|it| affinity::stack_paths_of(view, &it.annotations, &it.task));
            volume.holds_data() && !volume.kind.is_in_place() && mounted.any(|it| it.id == volume.id)
        }
    };

    let name = volume.id.as_str();
    let mut declared = spec.storage.volumes.iter().filter(|(_, settings)| settings.standby.is_some());
    has_data
        && group::is_folder(volume)
        && !volume.is_excluded
        && !declared.any(|(source, _)| source == name || slot_names::may_become(source, name))
}
