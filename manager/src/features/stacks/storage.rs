//! Applies a project's settings for its data: the volumes' options, and the schedules of backups.
//!
//! Invariant: a setting that no revision names stays as it is. A standby or a schedule ends only by name, and each other lost
//! protection gets a warning.

mod successors;

use std::collections::{BTreeMap, BTreeSet};

use proto::capabilities::Capability;
use proto::model::{
    BackupScheduleId, BackupScheduleSpec, BackupScope, CopySettings, Effect, Mount, MountType, STACK_LABEL,
    StackSpec, StandbyPolicy, StorageSpec, Volume, VolumeKind, VolumeName, VolumeSettings,
};
use proto::stack::Change;
use raft_store::{Tables, Transaction};

use super::kind::Kind;
use super::replica_count::as_scaled;
use super::trial::change;
use crate::error::Error;
use crate::features::copies::backups::{lapses, retention, schedules};
use crate::features::copies::standbys::{inheritance, settings};
use crate::features::copies::state::per_node;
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
        return Ok(Findings { warnings: weakened(tx, stack, current, spec), ..Findings::default() });
    }
    capabilities::check(tx, Capability::VolumeCopies)?;
    if spec.storage.needs_safe_data() {
        capabilities::check(tx, Capability::SafeData)?;
    }

    let mut writer = Writer { stack, previous, spec, kind, findings: Findings::default() };
    writer.check_declarations(tx)?;
    writer.write_volumes(tx)?;
    writer.write_stack_standby(tx)?;
    writer.write_schedules(tx)?;
    writer.compare_checkpoints();
    writer.findings.warnings.extend(weakened(tx, stack, current, spec));
    Ok(writer.findings)
}

fn weakened(view: &Tables, stack: &str, current: Option<&StackSpec>, spec: &StackSpec) -> Vec<String> {
    let mut warnings = unscheduled(view, stack, spec);
    warnings.extend(current.into_iter().flat_map(|current| successors::warnings(view, stack, current, spec)));
    warnings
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

        let copied = storage.volumes.iter().filter(|(_, it)| it.copies.is_some() || it.standby.is_some());
        for source in copied.map(|(source, _)| source).chain(storage.volume_backups.keys()) {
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
        for (source, mut wanted) in wanted_settings(self.previous, &self.spec.storage) {
            wanted.standby.take_if(|policy| self.ends_unasked(policy));
            let is_dropped = wanted.standby.is_none()
                && self.previous.volumes.get(&source).is_some_and(|it| it.standby.is_some());

            let mut volumes = self.volumes_of(tx, &source);
            if volumes.is_empty() && wanted.is_excluded.is_some() {
                wanted = VolumeSettings { is_excluded: wanted.is_excluded, ..VolumeSettings::default() };
                volumes = self.unplaced_volumes_of(tx, &source);
            }

            for before in volumes {
                if is_dropped && before.standby.is_some() {
                    self.findings.warnings.push(format!(
                        "volume {0} keeps its standby: \"swarmctl volume update --standby 0 {0}\" ends it",
                        before.id
                    ));
                }
                let after = settings::applied(&before, &wanted);
                if after != before {
                    self.describe(&source, &before, &after);
                    changed.push((source.clone(), before.id));
                    settings::save(tx, after, &wanted);
                }
            }
        }

        for (source, name) in changed {
            self.check(tx, &source, &name)?;
        }
        Ok(())
    }

    /// Nobody has named the standby that an earlier revision would end.
    fn ends_unasked(&self, policy: &StandbyPolicy) -> bool {
        policy.count == 0 && self.kind != Kind::Deploy
    }

    /// A policy that somebody has set by hand stays, unless the file newly says `standby: 0`.
    fn write_stack_standby(&mut self, tx: &mut Transaction) -> Result<(), Error> {
        let previous = self.previous.stack_standby.as_ref();
        let Some(policy) = self.spec.storage.stack_standby.as_ref().filter(|it| !self.ends_unasked(it))
        else {
            if previous.is_some_and(|policy| policy.count > 0) {
                self.findings.warnings.push(format!(
                    "the volumes of stack {} keep their standbys, but new ones get none: \"standby: 0\" ends them",
                    self.stack
                ));
            }
            return Ok(());
        };
        if previous != Some(policy) {
            let reasons = vec!["standby".into()];
            self.findings.changes.push(Change { reasons, ..change("stack", self.stack, Effect::Update) });
        }

        let wanted = VolumeSettings { standby: Some(policy.clone()), ..VolumeSettings::default() };
        let ends_all = policy.count == 0 && previous != Some(policy);
        let follows =
            |volume: &Volume| ends_all || volume.standby.as_deref().is_none_or(|own| Some(own) == previous);
        let heirs = tx
            .volumes()
            .by_owner(self.stack)
            .filter(|it| follows(it) && inheritance::is_heir(tx, self.spec, it));

        let mut changed = Vec::new();
        for before in Vec::from_iter(heirs.cloned()) {
            let after = settings::applied(&before, &wanted);
            if after != *before {
                self.warn_of_losses(&before, &after);
                changed.push(before.id.clone());
                settings::save(tx, after, &wanted);
            }
        }
        for name in changed {
            self.check(tx, name.as_str(), &name)?;
        }
        Ok(())
    }

    fn check(&mut self, tx: &Transaction, source: &str, name: &VolumeName) -> Result<(), Error> {
        if let Err(error) = settings::check_group(tx, name) {
            self.refuse(error.about("volume", source))?;
        }
        self.findings.warnings.extend(settings::warnings(tx, name, tx.now()));
        Ok(())
    }

    fn warn_of_losses(&mut self, before: &Volume, after: &Volume) {
        for lost in settings::losses(before, after) {
            self.findings.warnings.push(format!("volume {} loses a protection: {lost}", before.id));
        }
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
        self.warn_of_losses(before, after);
    }

    fn write_schedules(&mut self, tx: &mut Transaction) -> Result<(), Error> {
        let storage = &self.spec.storage;
        let of_stack = |spec| (BackupScope::Stack(self.stack.into()), spec);
        let mut wanted = Vec::from_iter(storage.stack_backup.clone().map(of_stack));
        for (source, spec) in &storage.volume_backups {
            let volumes = self.volumes_of(tx, source);
            wanted.extend(volumes.into_iter().map(|volume| (BackupScope::Volume(volume.id), spec.clone())));
        }

        let owned = tx
            .backup_schedules()
            .iter()
            .filter(|it| it.owner.as_ref().is_some_and(|own| own.as_str() == self.stack));
        let dropped = Vec::from_iter(owned.filter(|it| wanted.iter().all(|(scope, _)| *scope != it.scope)));
        for schedule in dropped {
            let id = &schedule.id;
            let warning =
                format!("the backup schedule {id} stays: \"swarmctl backup schedule rm {id}\" ends it");
            self.findings.warnings.push(warning);
            wanted.push((schedule.scope.clone(), schedule.spec.clone()));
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
                let volume = self.stored_or_new(view, name, mount);
                volumes.insert(volume.id.clone(), volume);
            }
        }
        volumes.into_values().collect()
    }

    /// The records that stand for a volume which each node has, or which is not on a node's disk.
    fn unplaced_volumes_of(&self, view: &Tables, source: &str) -> Vec<Volume> {
        let mut mounts =
            self.spec.services.iter().flat_map(|it| it.spec.task.container.mounts_of(MountType::Volume));
        let Some(mount) = mounts.find(|mount| mount.source == source) else { return Vec::new() };
        if !mount.has_plain_name() {
            let mounted = self.spec.services.iter().filter_map(|it| view.services().by_name(it.name()));
            let names = mounted.flat_map(|service| per_node::of_service(view, service)).map(|data| data.name);
            let names =
                BTreeSet::from_iter(names.filter(|name| slot_names::may_become(source, name.as_str())));
            return names.into_iter().map(|name| self.stored_or_new(view, name, mount)).collect();
        }
        vec![self.stored_or_new(view, source.into(), mount)]
    }

    fn stored_or_new(&self, view: &Tables, name: VolumeName, mount: &Mount) -> Volume {
        let owner = mount.volume_label(STACK_LABEL).filter(|it| *it == self.stack).map(Into::into);
        let new = Volume { owner, ..Volume::new(name, VolumeKind::Named) };
        view.volumes().get(&new.id).map_or(new, |stored| Volume::clone(stored))
    }
}

/// Adds the defaults for the parts that only the previous revision names, except for a standby.
fn wanted_settings(previous: &StorageSpec, next: &StorageSpec) -> BTreeMap<String, VolumeSettings> {
    let mut wanted = next.volumes.clone();
    for (source, old) in &previous.volumes {
        let new = wanted.entry(source.clone()).or_default();
        if old.copies.is_some() {
            new.copies.get_or_insert_with(CopySettings::default);
        }
        if old.is_excluded.is_some() {
            new.is_excluded.get_or_insert(false);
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
