//! Applies a project's settings for its data: the volumes' options, and the schedules of backups.
//!
//! Invariant: a setting that no revision names stays as it is, and each lost protection gets a warning.

use std::collections::BTreeMap;

use proto::capabilities::Capability;
use proto::model::{
    BackupScheduleId, BackupScheduleSpec, BackupScope, CopySettings, Effect, MountType, STACK_LABEL,
    StackSpec, StandbyPolicy, StorageSpec, Volume, VolumeKind, VolumeSettings,
};
use proto::stack::Change;
use raft_store::{Tables, Transaction};

use super::kind::Kind;
use super::replica_count::as_scaled;
use super::trial::change;
use crate::error::Error;
use crate::features::copies::backups::{lapses, retention, schedules};
use crate::features::copies::standbys::settings;
use crate::rules::capabilities;
use crate::rules::volumes::slot_names;

#[derive(Default)]
pub(super) struct Findings {
    pub changes: Vec<Change>,
    pub warnings: Vec<String>,
}

/// `current` is the spec of the revision that `spec` replaces.
pub(super) fn apply(
    tx: &mut Transaction,
    stack: &str,
    current: Option<&StackSpec>,
    spec: &StackSpec,
    kind: Kind,
) -> Result<Findings, Error> {
    let none = StorageSpec::default();
    let previous = current.map_or(&none, |current| &current.storage);
    if spec.storage == none && *previous == none {
        return Ok(Findings { warnings: unscheduled(tx, stack, spec), ..Findings::default() });
    }
    capabilities::check(tx, Capability::VolumeCopies)?;

    let mut writer = Writer { stack, previous, spec, kind, findings: Findings::default() };
    writer.check_declarations(tx)?;
    writer.write_volumes(tx)?;
    writer.write_schedules(tx)?;
    writer.compare_checkpoints();
    writer.findings.warnings.extend(unscheduled(tx, stack, spec));
    Ok(writer.findings)
}

/// Warns of the mounted volumes that have left their last backup schedule, as after a new name of the stack.
fn unscheduled(view: &Tables, stack: &str, spec: &StackSpec) -> Vec<String> {
    // Its schedule covers whatever its services will mount.
    if view.backup_schedules().iter().any(|schedule| schedule.scope == BackupScope::Stack(stack.into())) {
        return Vec::new();
    }

    let is_mounted = |name: &str| {
        let mut mounts =
            spec.services.iter().flat_map(|it| it.spec.task.container.mounts_of(MountType::Volume));
        mounts.any(|mount| mount.source == name)
    };
    let left = lapses::unscheduled(view).into_iter().filter(|left| is_mounted(left.volume.id.as_str()));
    left.map(|left| format!("{}: run \"{}\"", left.fact(), left.command())).collect()
}

struct Writer<'a> {
    stack: &'a str,
    previous: &'a StorageSpec,
    spec: &'a StackSpec,
    kind: Kind,
    findings: Findings,
}

impl Writer<'_> {
    /// A rollback continues, since nobody can correct an earlier revision.
    fn refuse(&mut self, error: Error) -> Result<(), Error> {
        if self.kind == Kind::Deploy {
            return Err(error);
        }
        self.findings.warnings.push(error.to_string());
        Ok(())
    }

    fn check_declarations(&mut self, view: &Tables) -> Result<(), Error> {
        let StackSpec { services, storage, .. } = self.spec;

        for source in storage.volumes.keys().chain(storage.volume_backups.keys()) {
            let volumes = self.volumes_of(view, source);
            let is_scaled_to_zero = source.contains(".Task.Slot");
            if volumes.is_empty() && !is_scaled_to_zero {
                let reason = "only a volume that holds its services on the disk of one node can be copied";
                self.refuse(Error::Precondition(reason.into()).about("volume", source))?;
            }
        }

        for (source, settings) in &storage.volumes {
            for hook in settings.copies.iter().flat_map(|copies| copies.options.hooks()) {
                let service = services.iter().find(|service| service.name() == hook.service);
                let mut mounts = service.into_iter().flat_map(|service| &service.spec.task.container.mounts);
                if !mounts.any(|mount| mount.source == *source) {
                    let reason = format!("a command cannot run in {}, which does not mount it", hook.service);
                    self.refuse(Error::Precondition(reason).about("volume", source))?;
                }
            }
        }
        Ok(())
    }

    fn write_volumes(&mut self, tx: &mut Transaction) -> Result<(), Error> {
        let mut changed = Vec::new();
        for (source, wanted) in wanted_settings(self.previous, &self.spec.storage) {
            for before in self.volumes_of(tx, &source) {
                let after = settings::applied(&before, &wanted);
                if after != before {
                    self.describe(&source, &before, &after);
                    changed.push((source.clone(), before.id));
                    settings::save(tx, after, &wanted);
                }
            }
        }

        for (source, name) in changed {
            if let Err(error) = settings::check_group(tx, &name) {
                self.refuse(error.about("volume", &source))?;
            }
            self.findings.warnings.extend(settings::warnings(tx, &name, tx.now()));
        }
        Ok(())
    }

    fn describe(&mut self, source: &str, before: &Volume, after: &Volume) {
        let name = &before.id;
        let reasons = settings::differences(before, after);

        let blank = Volume::new(name.clone(), VolumeKind::Named);
        let declared =
            settings::applied(&blank, &self.previous.volumes.get(source).cloned().unwrap_or_default());
        let mut overwritten = settings::differences(&declared, before);
        overwritten.retain(|setting| reasons.contains(setting));

        let update = change("volume", name.as_str(), Effect::Update);
        self.findings.changes.push(Change { reasons, overwritten, ..update });
        for lost in settings::losses(before, after) {
            self.findings.warnings.push(format!("volume {name} loses a protection: {lost}"));
        }
    }

    fn write_schedules(&mut self, tx: &mut Transaction) -> Result<(), Error> {
        let storage = &self.spec.storage;
        let of_stack = |spec| (BackupScope::Stack(self.stack.into()), spec);
        let mut wanted = Vec::from_iter(storage.stack_backup.clone().map(of_stack));
        for (source, spec) in &storage.volume_backups {
            let volumes = self.volumes_of(tx, source);
            wanted.extend(volumes.into_iter().map(|volume| (BackupScope::Volume(volume.id), spec.clone())));
        }

        let mut before = all_schedules(tx);
        if let Err(error) = schedules::set_owned(tx, &self.stack.into(), wanted, tx.now()) {
            self.refuse(Error::Precondition(format!("the backup schedule in x-swarmd: {error}")))?;
        }
        if self.kind == Kind::AutomaticRollback {
            schedules::undo_shortenings(tx, self.stack);
        }

        for (id, new) in all_schedules(tx) {
            self.findings.warnings.extend(retention::warning(tx.base(), &id, &new));
            match before.remove(&id) {
                None => self.note_schedule(&id, Effect::Create, None),
                Some(old) if old != new => self.note_schedule(&id, Effect::Update, weakening(&old, &new)),
                Some(_) => {}
            }
        }
        for id in before.keys() {
            self.note_schedule(id, Effect::Remove, Some("is removed, so it makes no more backups"));
        }
        Ok(())
    }

    fn note_schedule(&mut self, id: &BackupScheduleId, effect: Effect, loss: Option<&str>) {
        self.findings.changes.push(change("backup schedule", id.as_str(), effect));
        self.findings.warnings.extend(loss.map(|loss| format!("the backup schedule {id} {loss}")));
    }

    fn compare_checkpoints(&mut self) {
        let old = self.previous;
        let new = &self.spec.storage;

        if old.takes_checkpoints != new.takes_checkpoints || old.checkpoint_keep != new.checkpoint_keep {
            let reasons = vec!["checkpoint".into()];
            self.findings.changes.push(Change { reasons, ..change("stack", self.stack, Effect::Update) });
        }
        if old.takes_checkpoints && !new.takes_checkpoints {
            let warning = format!("stack {} loses a protection: the checkpoint in each deploy", self.stack);
            self.findings.warnings.push(warning);
        }
    }

    /// The placed volumes that mounts with this source lead to. Some may not be stored yet.
    fn volumes_of(&self, view: &Tables, source: &str) -> Vec<Volume> {
        let mut volumes = BTreeMap::new();
        for service in &self.spec.services {
            let spec = as_scaled(view, &service.spec);
            let named =
                spec.task.container.mounts_of(MountType::Volume).map(|it| (it.source.as_str().into(), it));
            let placed =
                named.filter(|(name, _)| spec.volume_group.contains(name)).chain(slot_names::of(&spec));

            for (name, mount) in
                placed.filter(|(_, mount)| mount.source == source && mount.is_on_disk_of_node())
            {
                let owner = mount.volume_label(STACK_LABEL).filter(|it| *it == self.stack).map(Into::into);
                let new = Volume { owner, ..Volume::new(name, VolumeKind::Named) };
                let volume = view.volumes().get(&new.id).map_or(new, |stored| Volume::clone(stored));
                volumes.insert(volume.id.clone(), volume);
            }
        }
        volumes.into_values().collect()
    }
}

/// Adds the defaults for the parts that only the previous revision names.
fn wanted_settings(previous: &StorageSpec, next: &StorageSpec) -> BTreeMap<String, VolumeSettings> {
    let mut wanted = next.volumes.clone();
    for (source, old) in &previous.volumes {
        let new = wanted.entry(source.clone()).or_default();
        if old.copies.is_some() {
            new.copies.get_or_insert_with(CopySettings::default);
        }
        if old.standby.is_some() {
            new.standby.get_or_insert_with(StandbyPolicy::default);
        }
    }
    wanted
}

fn all_schedules(view: &Tables) -> BTreeMap<BackupScheduleId, BackupScheduleSpec> {
    view.backup_schedules().iter().map(|schedule| (schedule.id.clone(), schedule.spec.clone())).collect()
}

fn weakening(old: &BackupScheduleSpec, new: &BackupScheduleSpec) -> Option<&'static str> {
    (old.verify_cron.is_some() && new.verify_cron.is_none()).then_some("no longer verifies its backups")
}
