//! Converts backups, their targets and their schedules.

use std::time::SystemTime;

use super::Error;
use super::enums::enum_in;
use super::scalar::{
    duration_or_zero, duration_out, each, id, meta_in, meta_out, optional_id, required, time_in, time_out,
};
use crate::backup as wire;
use crate::backup::backup::State;
use crate::backup::verification::Verdict;
use crate::model::{
    Backup, BackupOrigin, BackupPart, BackupSchedule, BackupScheduleSpec, BackupScope, BackupSnapshot,
    BackupState, BackupTarget, LostSnapshot, PartState, PruneFailure, Restore, Sensitive, TargetCheck,
    Verification, Volume,
};

impl TryFrom<wire::Target> for BackupTarget {
    type Error = Error;

    fn try_from(target: wire::Target) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", target.id)?,
            meta: meta_in(target.meta)?,
            name: target.name,
            storage: required("storage", target.storage)?,
            secret: optional_id(target.secret),
            recovery_key: Sensitive::new(target.recovery_key),
            is_read_only: target.is_read_only,
            prune_failure: target.prune_failure.map(prune_failure_in).transpose()?,
            check: check_in(target.check.unwrap_or_default())?,
            damaged_repositories: target.damaged_repositories.into_iter().collect(),
            new_catalogs: target.new_catalogs,
        })
    }
}

impl From<&BackupTarget> for wire::Target {
    fn from(target: &BackupTarget) -> Self {
        Self {
            id: target.id.to_string(),
            meta: meta_out(&target.meta),
            name: target.name.clone(),
            storage: Some(target.storage.clone()),
            secret: target.secret.clone().unwrap_or_default(),
            recovery_key: target.recovery_key.expose().clone(),
            is_read_only: target.is_read_only,
            prune_failure: target.prune_failure.as_ref().map(|failure| wire::PruneFailure {
                reason: failure.reason.clone(),
                attempts: failure.attempts,
                retry_at: time_out(failure.retry_at),
            }),
            check: (target.check != TargetCheck::default()).then(|| check_out(&target.check)),
            damaged_repositories: target.damaged_repositories.iter().cloned().collect(),
            new_catalogs: target.new_catalogs,
        }
    }
}

fn check_in(check: wire::TargetCheck) -> Result<TargetCheck, Error> {
    Ok(TargetCheck {
        requested: check.requested,
        answered: check.answered,
        examined_at: time_in("examined_at", check.examined_at)?,
        failure: optional_id(check.failure),
        is_empty: check.is_empty,
        damage: optional_id(check.damage),
    })
}

fn check_out(check: &TargetCheck) -> wire::TargetCheck {
    wire::TargetCheck {
        requested: check.requested,
        answered: check.answered,
        examined_at: check.examined_at.and_then(time_out),
        failure: check.failure.clone().unwrap_or_default(),
        is_empty: check.is_empty,
        damage: check.damage.clone().unwrap_or_default(),
    }
}

fn prune_failure_in(failure: wire::PruneFailure) -> Result<PruneFailure, Error> {
    let retry_at = required_time("retry_at", failure.retry_at)?;
    Ok(PruneFailure { reason: failure.reason, attempts: failure.attempts, retry_at })
}

impl From<Option<wire::Scope>> for BackupScope {
    fn from(scope: Option<wire::Scope>) -> Self {
        match scope.and_then(|scope| scope.kind) {
            None => Self::Everything,
            Some(wire::scope::Kind::Stack(name)) => Self::Stack(name.into()),
            Some(wire::scope::Kind::Service(name)) => Self::Service(name),
            Some(wire::scope::Kind::Volume(name)) => Self::Volume(name.into()),
        }
    }
}

impl From<&BackupScope> for wire::Scope {
    fn from(scope: &BackupScope) -> Self {
        let kind = match scope {
            BackupScope::Everything => None,
            BackupScope::Stack(name) => Some(wire::scope::Kind::Stack(name.to_string())),
            BackupScope::Service(name) => Some(wire::scope::Kind::Service(name.clone())),
            BackupScope::Volume(name) => Some(wire::scope::Kind::Volume(name.to_string())),
        };
        Self { kind }
    }
}

impl TryFrom<wire::ScheduleSpec> for BackupScheduleSpec {
    type Error = Error;

    fn try_from(spec: wire::ScheduleSpec) -> Result<Self, Error> {
        Ok(Self {
            target: spec.target,
            cron: spec.cron,
            timezone: spec.timezone,
            keep: optional_id::<String>(spec.keep).map(|keep| keep.parse()).transpose()?,
            verify_cron: optional_id(spec.verify_cron),
        })
    }
}

impl From<&BackupScheduleSpec> for wire::ScheduleSpec {
    fn from(spec: &BackupScheduleSpec) -> Self {
        Self {
            target: spec.target.clone(),
            cron: spec.cron.clone(),
            timezone: spec.timezone.clone(),
            keep: spec.keep.as_ref().map(ToString::to_string).unwrap_or_default(),
            verify_cron: spec.verify_cron.clone().unwrap_or_default(),
        }
    }
}

impl TryFrom<wire::Schedule> for BackupSchedule {
    type Error = Error;

    fn try_from(schedule: wire::Schedule) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", schedule.id)?,
            meta: meta_in(schedule.meta)?,
            scope: schedule.scope.into(),
            spec: required("spec", schedule.spec)?.try_into()?,
            owner: optional_id(schedule.owner),
            scheduled_until: required_time("scheduled_until", schedule.scheduled_until)?,
            verified_until: required_time("verified_until", schedule.verified_until)?,
        })
    }
}

impl From<&BackupSchedule> for wire::Schedule {
    fn from(schedule: &BackupSchedule) -> Self {
        Self {
            id: schedule.id.to_string(),
            meta: meta_out(&schedule.meta),
            scope: Some((&schedule.scope).into()),
            spec: Some((&schedule.spec).into()),
            owner: schedule.owner.as_ref().map(ToString::to_string).unwrap_or_default(),
            scheduled_until: time_out(schedule.scheduled_until),
            verified_until: time_out(schedule.verified_until),
        }
    }
}

impl TryFrom<wire::Backup> for Backup {
    type Error = Error;

    fn try_from(backup: wire::Backup) -> Result<Self, Error> {
        let origin = match optional_id(backup.schedule) {
            Some(schedule) => BackupOrigin::Schedule(schedule),
            None if backup.is_imported => BackupOrigin::Imported,
            None => BackupOrigin::Manual,
        };
        let state = match enum_in::<State, State>("state", backup.state)? {
            State::Running => BackupState::Running,
            State::Finished => BackupState::Finished,
            State::Removing => BackupState::Removing,
        };
        let message: Option<String> = optional_id(backup.error);

        Ok(Self {
            id: id("id", backup.id)?,
            meta: meta_in(backup.meta)?,
            target: backup.target,
            scope: backup.scope.into(),
            origin,
            state,
            started_at: required_time("started_at", backup.started_at)?,
            parts: each("parts", backup.parts, part_in)?,
            error: message.clone().filter(|_| !backup.is_state_lost),
            state_loss: message.filter(|_| backup.is_state_lost),
            removal_reason: optional_id(backup.removal_reason),
            verification: backup.verification.map(verification_in).transpose()?,
        })
    }
}

impl From<&Backup> for wire::Backup {
    fn from(backup: &Backup) -> Self {
        let schedule = match &backup.origin {
            BackupOrigin::Schedule(id) => id.to_string(),
            BackupOrigin::Manual | BackupOrigin::Imported => String::new(),
        };
        let state = match backup.state {
            BackupState::Running => State::Running,
            BackupState::Finished => State::Finished,
            BackupState::Removing => State::Removing,
        };

        Self {
            id: backup.id.to_string(),
            meta: meta_out(&backup.meta),
            target: backup.target.clone(),
            scope: Some((&backup.scope).into()),
            schedule,
            is_imported: backup.origin == BackupOrigin::Imported,
            state: state.into(),
            started_at: time_out(backup.started_at),
            parts: backup.parts.iter().map(part_out).collect(),
            error: backup.state_loss.as_ref().or(backup.error.as_ref()).cloned().unwrap_or_default(),
            is_state_lost: backup.state_loss.is_some(),
            removal_reason: backup.removal_reason.clone().unwrap_or_default(),
            verification: backup.verification.as_ref().map(|verification| wire::Verification {
                at: time_out(verification.at),
                verdict: verification.verdict.into(),
                message: verification.message.clone(),
            }),
        }
    }
}

fn part_in(part: wire::Part) -> Result<BackupPart, Error> {
    let volume = Volume::try_from(required("volume", part.volume)?)?;
    let state = match part.state {
        None => PartState::Pending,
        Some(wire::part::State::Saved(snapshot)) => PartState::Saved(snapshot.try_into()?),
        Some(wire::part::State::Failed(reason)) => match part.lost {
            Some(lost) => PartState::Lost(LostSnapshot {
                snapshot: lost.try_into()?,
                reason,
                is_corrupt: part.is_corrupt,
            }),
            None => PartState::Failed(reason),
        },
        Some(wire::part::State::LeftOut(reason)) if part.is_unsavable => PartState::Unsavable(reason),
        Some(wire::part::State::LeftOut(reason)) => PartState::LeftOut(reason),
    };

    let operation = optional_id(part.operation_id);
    Ok(BackupPart {
        volume: volume.id,
        stack: volume.owner,
        kind: volume.kind,
        place: volume.current,
        operation,
        state,
        repository: part.repository,
    })
}

fn part_out(part: &BackupPart) -> wire::Part {
    let volume = Volume {
        owner: part.stack.clone(),
        current: part.place.clone(),
        ..Volume::new(part.volume.clone(), part.kind.clone())
    };
    let state = match &part.state {
        PartState::Pending => None,
        PartState::Saved(snapshot) => Some(wire::part::State::Saved(snapshot.into())),
        PartState::Failed(reason) => Some(wire::part::State::Failed(reason.clone())),
        PartState::LeftOut(reason) | PartState::Unsavable(reason) => {
            Some(wire::part::State::LeftOut(reason.clone()))
        }
        PartState::Lost(lost) => Some(wire::part::State::Failed(lost.reason.clone())),
    };
    let lost = if let PartState::Lost(lost) = &part.state { Some(lost) } else { None };

    wire::Part {
        volume: Some((&volume).into()),
        operation_id: part.operation.as_ref().map(ToString::to_string).unwrap_or_default(),
        state,
        lost: lost.map(|lost| (&lost.snapshot).into()),
        is_corrupt: lost.is_some_and(|lost| lost.is_corrupt),
        repository: part.repository,
        is_unsavable: matches!(part.state, PartState::Unsavable(_)),
    }
}

fn verification_in(verification: wire::Verification) -> Result<Verification, Error> {
    Ok(Verification {
        at: required_time("at", verification.at)?,
        verdict: enum_in::<Verdict, _>("verdict", verification.verdict)?,
        message: verification.message,
    })
}

impl TryFrom<wire::Snapshot> for BackupSnapshot {
    type Error = Error;

    fn try_from(snapshot: wire::Snapshot) -> Result<Self, Error> {
        // A node reports the id, and it becomes an argument of restic on other nodes.
        let is_hex = snapshot.id.bytes().all(|byte| byte.is_ascii_hexdigit());
        if !is_hex || !(8..=64).contains(&snapshot.id.len()) {
            return Err(Error::invalid("id", snapshot.id, "8 to 64 hexadecimal digits"));
        }

        Ok(Self {
            id: snapshot.id,
            taken_at: required_time("taken_at", snapshot.taken_at)?,
            size_bytes: snapshot.size_bytes,
            files: snapshot.files,
            added_bytes: snapshot.added_bytes,
        })
    }
}

impl From<&BackupSnapshot> for wire::Snapshot {
    fn from(snapshot: &BackupSnapshot) -> Self {
        Self {
            id: snapshot.id.clone(),
            taken_at: time_out(snapshot.taken_at),
            size_bytes: snapshot.size_bytes,
            files: snapshot.files,
            added_bytes: snapshot.added_bytes,
        }
    }
}

impl TryFrom<wire::Restore> for Restore {
    type Error = Error;

    fn try_from(restore: wire::Restore) -> Result<Self, Error> {
        Ok(Self {
            backup: id("backup_id", restore.backup_id)?,
            node: id("node_id", restore.node_id)?,
            sources: restore.sources.into_iter().map(|(to, from)| (to.into(), from.into())).collect(),
            keep: duration_or_zero("keep", restore.keep)?,
        })
    }
}

impl From<&Restore> for wire::Restore {
    fn from(restore: &Restore) -> Self {
        Self {
            backup_id: restore.backup.to_string(),
            node_id: restore.node.to_string(),
            sources: restore.sources.iter().map(|(to, from)| (to.to_string(), from.to_string())).collect(),
            keep: duration_out(restore.keep),
        }
    }
}

fn required_time(field: &str, time: Option<prost_types::Timestamp>) -> Result<SystemTime, Error> {
    required(field, time_in(field, time)?)
}
