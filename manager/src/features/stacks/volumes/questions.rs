//! Chooses what the nodes are asked before a rollout. A volume that has a node is looked up only there.

use std::collections::BTreeMap;

use proto::model::{
    MountType, ServiceSpec, StackSpec, TaskSpec, TaskState, VolumeKind, VolumeName, clean_path,
};
use proto::volume::Question;
use raft_store::Tables;

use super::context::Premises;
use super::switches::{self, Replaced};
use super::{host_paths, layout};
use crate::features::copies::inventory::discovery;
use crate::features::copies::inventory::survey::Questions;
use crate::rules::placement;
use crate::rules::volumes::{affinity, disks, project_files};

/// `indexes` describe the project's folders, by their names.
pub fn questions(
    view: &Tables,
    stack: &str,
    spec: &StackSpec,
    premises: &Premises,
    indexes: &BTreeMap<String, Vec<u8>>,
) -> Questions {
    let mut questions = Questions {
        project: stack.into(),
        takes_inventory: discovery::is_due(view, stack),
        ..Questions::default()
    };
    questions.to_all.images.extend(premises.denied_images.keys().cloned());
    for volume in view.volumes().by_owner(stack) {
        questions.about_copy(view, volume, Question::default());
    }
    for Replaced { volume, successor } in switches::replaced(view, stack, spec, premises) {
        let index = indexes.get(&successor).cloned().unwrap_or_default();
        questions.about_copy(view, volume, Question { index, find_written: true, ..Question::default() });
    }
    for volume in view.volumes().by_owner(stack).filter(|it| switches::is_abandoned(view, it, spec)) {
        questions.about_copy(view, volume, Question { find_written: true, ..Question::default() });
    }
    for copy in layout::covered(view, stack, spec, &premises.folders) {
        questions.about_copy(view, copy.volume, Question { find_written: true, ..Question::default() });
    }

    for service in spec.services.iter().map(|service| &service.spec) {
        ask_about_volumes(&mut questions, view, service, indexes);
        let paths = service.task.container.mounts.iter().filter_map(|mount| mount.host_path());
        for path in paths.filter(|path| !path.contains("{{")) {
            if is_open(view, stack, service, path) {
                questions.to_all.paths.push(clean_path(path));
            } else if let Some(node) = host_paths::node_of_project(view, stack, path) {
                questions.by_node.entry(node.id.clone()).or_default().paths.push(clean_path(path));
            }
        }
    }

    // A replica's former copy of a file matters only if a task has written to it.
    for service in spec.services.iter().map(|service| &service.spec) {
        let moved = view.volumes().by_service(&service.annotations.name).filter(|it| !it.former.is_empty());
        for volume in moved.filter(|volume| affinity::is_file_of_replica(volume, service)) {
            questions.about_all_copies(view, volume, &Question { find_written: true, ..Question::default() });
        }
    }
    questions
}

fn ask_about_volumes(
    questions: &mut Questions,
    view: &Tables,
    service: &ServiceSpec,
    indexes: &BTreeMap<String, Vec<u8>>,
) {
    let container = &service.task.container;
    for mount in container.mounts_of(MountType::Volume) {
        let index = project_files::name_at(container, mount).and_then(|name| indexes.get(name));
        let question = Question { index: index.cloned().unwrap_or_default(), ..Question::default() };

        if mount.has_plain_name() {
            let name = VolumeName::from(mount.source.as_str());
            match view.volumes().get(&name).filter(|volume| disks::node_of(view, volume).is_some()) {
                Some(placed) => questions.about_copy(view, placed, question),
                None if index.is_some() || service.volume_group.contains(&name) => {
                    questions.about_volume_everywhere(&name, question);
                }
                None => {}
            }
        } else if index.is_some() && !mount.read_only {
            let is_there = |kind: &VolumeKind| matches!(kind, VolumeKind::Unnamed(it) if it.path == clean_path(&mount.target));
            for volume in view.volumes().by_service(&service.annotations.name).filter(|it| is_there(&it.kind))
            {
                match disks::node_of(view, volume) {
                    // The replica moves, and may meet one of its former copies.
                    Some(node) if !placement::may_stay(&service.task, node) => {
                        questions.about_all_copies(view, volume, &question);
                    }
                    Some(_) => questions.about_copy(view, volume, question.clone()),
                    None => questions.about_volume_everywhere(&volume.id, question.clone()),
                }
            }
        }
    }
}

/// Returns whether the rollout may have to decide something about a host path. If a task runs with it and keeps no data there,
/// that was decided before.
fn is_open(view: &Tables, stack: &str, service: &ServiceSpec, path: &str) -> bool {
    if affinity::stack_paths_around(view, stack, path).any(|volume| volume.current.is_some()) {
        return false;
    }
    let Some(current) = view.services().by_name(&service.annotations.name) else { return true };
    let is_writable = |spec: &TaskSpec| {
        spec.container
            .mounts
            .iter()
            .find(|mount| mount.host_path() == Some(path))
            .map(|mount| !mount.read_only)
    };

    let mut running =
        view.tasks().by_service(&current.id).filter(|task| task.status.state == TaskState::Running);
    let Some(task) = running.find(|task| is_writable(&task.spec) == is_writable(&service.task)) else {
        return true;
    };
    let mut kept = task.status.container.iter().flat_map(|container| &container.kept_data);
    !service.mode.is_global() && kept.any(|data| data.path() == clean_path(path))
}
