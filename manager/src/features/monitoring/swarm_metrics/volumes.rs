//! Reports the operations on volumes, and how recent their backups and standbys are.

use std::collections::BTreeMap;
use std::time::SystemTime;

use metrics::Scrape;
use proto::backup::verification::Verdict;
use proto::model::{StackName, Volume, VolumeName};
use raft_store::Tables;

use crate::features::copies::backups::coverage;

#[derive(Default)]
struct LastSuccess {
    backup: Option<SystemTime>,
    verification: Option<SystemTime>,
}

pub(super) fn collect(scrape: &Scrape, view: &Tables, now: SystemTime) {
    operations(scrape, view);
    side_copies(scrape, view);
    backups(scrape, view);
    standbys(scrape, view, now);
}

fn operations(scrape: &Scrape, view: &Tables) {
    let operations = scrape.gauge(
        "swarm_volume_operations",
        "Operations on volumes, including the ended ones that are kept.",
        ["kind", "state"],
    );
    for operation in view.volume_operations().iter() {
        operations.add([operation.kind.name(), &operation.state.to_string()], 1.0);
    }
}

fn side_copies(scrape: &Scrape, view: &Tables) {
    let copies = scrape.gauge("swarm_volume_side_copies", "Copies that no task mounts.", ["purpose"]);
    for copy in view.volumes().with_side_copies().flat_map(|volume| &volume.side_copies) {
        copies.add([&copy.purpose.to_string()], 1.0);
    }
}

fn backups(scrape: &Scrape, view: &Tables) {
    let labels = ["volume", "stack"];
    let backup = scrape.gauge(
        "swarm_volume_last_backup_timestamp_seconds",
        "The time of the data in the newest good backup, or 0.",
        labels,
    );
    let verification = scrape.gauge(
        "swarm_volume_last_verification_timestamp_seconds",
        "When a backup last passed a verification, or 0.",
        labels,
    );

    for (name, last) in last_successes(view) {
        // Backups outlive their volume, and must not raise an alert as they age.
        let Some(volume) = view.volumes().get(&name).filter(|volume| volume.has_data()) else { continue };
        let labels = [name.as_str(), stack(volume)];
        backup.add(labels, last.backup.map_or(0.0, metrics::timestamp));
        verification.add(labels, last.verification.map_or(0.0, metrics::timestamp));
    }
}

/// Has an entry for each volume with a schedule or a good backup.
fn last_successes(view: &Tables) -> BTreeMap<VolumeName, LastSuccess> {
    let scheduled =
        view.backup_schedules().iter().flat_map(|schedule| coverage::volumes(view, &schedule.scope));
    let mut successes = BTreeMap::from_iter(scheduled.map(|name| (name, LastSuccess::default())));

    for backup in view.backups().iter().filter(|backup| backup.is_good()) {
        let passed =
            backup.verification.as_ref().filter(|verification| verification.verdict == Verdict::Passed);
        for (part, snapshot) in backup.saved() {
            let last = successes.entry(part.volume.clone()).or_default();
            last.backup = last.backup.max(Some(snapshot.taken_at));
            last.verification = last.verification.max(passed.map(|verification| verification.at));
        }
    }
    successes
}

fn standbys(scrape: &Scrape, view: &Tables, now: SystemTime) {
    let ages = scrape.gauge(
        "swarm_volume_standby_age_seconds",
        "The span of writes that a failover would lose.",
        ["volume", "stack", "node"],
    );
    for standby in view.standbys().iter() {
        let Some(age) = standby.age(now) else { continue };
        let Some(node) = view.node(&standby.node) else { continue };
        for volume in standby.volumes.keys().filter_map(|name| view.volumes().get(name)) {
            ages.add([volume.id.as_str(), stack(volume), node.name()], age.as_secs_f64());
        }
    }
}

fn stack(volume: &Volume) -> &str {
    volume.owner.as_ref().map_or("", StackName::as_str)
}
