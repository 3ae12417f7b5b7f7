//! Warns of a volume that starts empty, although a kept copy or a backup has its data.

use proto::model::{BackupState, StackSpec, Volume};
use raft_store::Tables;

use super::context::Context;
use super::report;
use crate::features::copies::backups::records;
use crate::features::copies::state::side_copies;
use crate::rules::volumes::{disks, listing};

pub(super) fn warn(view: &Tables, context: &mut Context<'_>, spec: &StackSpec) {
    if view.volumes().with_side_copies().next().is_some() || !view.backups().is_empty() {
        let empty = report::starting_empty(view, context, spec);
        context.warnings.extend(empty.iter().filter_map(|volume| warning(view, volume)));
    }
}

fn warning(view: &Tables, volume: &Volume) -> Option<String> {
    let sources = Vec::from_iter(in_copy(view, volume).into_iter().chain(in_backup(view, volume)));
    let subject = listing::subject(volume);
    (!sources.is_empty()).then(|| format!("{subject} starts empty, but {}", sources.join("; and ")))
}

fn in_copy(view: &Tables, volume: &Volume) -> Option<String> {
    let copy = side_copies::newest_kept(volume)?;
    Some(format!(
        "{} keeps its data from {}: \"swarmctl volume revert {} {}\" brings that back",
        disks::hostname(view, &copy.place),
        side_copies::time_of(copy),
        volume.id,
        copy.id
    ))
}

fn in_backup(view: &Tables, volume: &Volume) -> Option<String> {
    let finished = view.backups().iter().filter(|backup| backup.state == BackupState::Finished);
    let backup = finished.filter(|it| it.snapshot(&volume.id).is_some()).max_by_key(|it| it.started_at)?;
    Some(format!(
        "a backup has its data from {}: \"swarmctl backup restore --volume {} {}\" brings that back",
        humantime::format_rfc3339_seconds(records::date(view, backup)),
        volume.id,
        backup.id.short()
    ))
}
