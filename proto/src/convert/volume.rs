//! Converts volumes. The first fields of their message are those of a placement of 0.2, and describe the current copy.

use super::Error;
use super::enums::enum_in;
use super::scalar::{
    boxed, duration, duration_out, each, id, meta_in, meta_out, optional_id, required, time_in, time_out,
};
use crate::model::{
    ActivationState, Candidate, CopyOptions, CopyPurpose, CopySettings, Expiry, KeptData, SideCopy, Slot,
    SlotCopy, SlotMount, Volume, VolumeCopy, VolumeKind,
};
use crate::wire::side_copy::Purpose;
use crate::wire::{self, volume_placement::Kind};

impl TryFrom<wire::VolumePlacement> for Volume {
    type Error = Error;

    fn try_from(volume: wire::VolumePlacement) -> Result<Self, Error> {
        let kind = kind_in(&volume)?;
        let current = wire::VolumeCopy {
            node_id: volume.node_id,
            hostname: volume.hostname,
            disk_id: volume.disk_id,
            has_data: volume.created,
            is_blank: volume.is_blank,
        };
        let current = Some(current).filter(|copy| !copy.node_id.is_empty());

        Ok(Self {
            id: id("id", volume.id)?,
            meta: meta_in(volume.meta)?,
            owner: optional_id(volume.owner),
            kind,
            driver: volume.driver.map(Into::into),
            current: current.map(copy_in).transpose()?,
            former: volume.former.into_iter().map(copy_in).collect::<Result<_, _>>()?,
            slot_copies: each("slot_copies", volume.slot_copies, slot_copy_in)?,
            candidates: each("candidates", volume.candidates, candidate_in)?,
            epoch: volume.epoch,
            side_copies: each("side_copies", volume.side_copies, side_copy_in)?,
            copy_settings: CopySettings {
                options: volume.copy_options.unwrap_or_default().try_into()?,
                keep: duration("keep", volume.keep)?,
                bytes_per_second: volume.bytes_per_second,
            },
            hold: optional_id(volume.hold),
            is_pinned: volume.is_pinned,
            is_excluded: volume.is_excluded,
            writer_images: volume.writer_images,
            is_from_mount: volume.is_from_mount,
            standby: boxed("standby", volume.standby)?,
        })
    }
}

impl From<&Volume> for wire::VolumePlacement {
    fn from(volume: &Volume) -> Self {
        let current = volume.current.as_ref().map(copy_out).unwrap_or_default();
        let slot_mount = volume.kind.slot_mount();
        let settings = &volume.copy_settings;
        let (kind, path, project_path) = match &volume.kind {
            VolumeKind::Named => (Kind::Named, "", None),
            VolumeKind::Unnamed(mount) => (Kind::Unnamed, &*mount.path, None),
            VolumeKind::ProjectFolder { path } => (Kind::ProjectFolder, "", Some(path)),
            VolumeKind::HostPath { path, project_path } => (Kind::HostPath, &**path, project_path.as_ref()),
            VolumeKind::SlotPath(mount) => (Kind::SlotPath, &*mount.path, None),
        };

        Self {
            id: volume.id.to_string(),
            meta: meta_out(&volume.meta),
            node_id: current.node_id,
            hostname: current.hostname,
            created: current.has_data,
            is_blank: current.is_blank,
            disk_id: current.disk_id,
            owner: volume.owner.as_ref().map(ToString::to_string).unwrap_or_default(),
            kind: kind.into(),
            path: path.into(),
            project_path: project_path.cloned().unwrap_or_default(),
            service: slot_mount.map(|mount| mount.service.clone()).unwrap_or_default(),
            slot: slot_mount.map_or(0, |mount| mount.slot.0),
            driver: volume.driver.as_ref().map(Into::into),
            former: volume.former.iter().map(copy_out).collect(),
            slot_copies: volume.slot_copies.iter().map(slot_copy_out).collect(),
            candidates: volume.candidates.iter().map(candidate_out).collect(),
            epoch: volume.epoch,
            side_copies: volume.side_copies.iter().map(side_copy_out).collect(),
            copy_options: (settings.options != CopyOptions::default()).then(|| (&settings.options).into()),
            keep: settings.keep.and_then(duration_out),
            bytes_per_second: settings.bytes_per_second,
            hold: volume.hold.as_ref().map(ToString::to_string).unwrap_or_default(),
            is_pinned: volume.is_pinned,
            is_excluded: volume.is_excluded,
            writer_images: volume.writer_images.clone(),
            is_from_mount: volume.is_from_mount,
            standby: volume.standby.as_deref().map(Into::into),
        }
    }
}

fn kind_in(volume: &wire::VolumePlacement) -> Result<VolumeKind, Error> {
    let path = volume.path.clone();
    let project_path = volume.project_path.clone();
    let slot_mount = |path| SlotMount { service: volume.service.clone(), slot: Slot(volume.slot), path };

    match Kind::try_from(volume.kind) {
        Ok(Kind::Named) => Ok(VolumeKind::Named),
        Ok(Kind::Unnamed) => Ok(VolumeKind::Unnamed(slot_mount(path))),
        Ok(Kind::ProjectFolder) => Ok(VolumeKind::ProjectFolder { path: project_path }),
        Ok(Kind::HostPath) => Ok(VolumeKind::HostPath { path, project_path: optional_id(project_path) }),
        Ok(Kind::SlotPath) => Ok(VolumeKind::SlotPath(slot_mount(path))),
        Err(unknown) => Err(Error::invalid("kind", unknown.0, "a kind of volume that this version knows")),
    }
}

fn copy_in(copy: wire::VolumeCopy) -> Result<VolumeCopy, Error> {
    Ok(VolumeCopy {
        node: id("node_id", copy.node_id)?,
        hostname: copy.hostname,
        disk: optional_id(copy.disk_id),
        has_data: copy.has_data,
        is_blank: copy.is_blank,
    })
}

fn copy_out(copy: &VolumeCopy) -> wire::VolumeCopy {
    wire::VolumeCopy {
        node_id: copy.node.to_string(),
        hostname: copy.hostname.clone(),
        disk_id: copy.disk.as_ref().map(ToString::to_string).unwrap_or_default(),
        has_data: copy.has_data,
        is_blank: copy.is_blank,
    }
}

fn slot_copy_in(copy: wire::SlotCopy) -> Result<SlotCopy, Error> {
    let place = copy_in(required("place", copy.place)?)?;
    Ok(SlotCopy { service: copy.service, slot: Slot(copy.slot), place })
}

fn slot_copy_out(copy: &SlotCopy) -> wire::SlotCopy {
    wire::SlotCopy { service: copy.service.clone(), slot: copy.slot.0, place: Some(copy_out(&copy.place)) }
}

fn candidate_in(candidate: wire::VolumeCandidate) -> Result<Candidate, Error> {
    Ok(Candidate {
        place: copy_in(required("place", candidate.place)?)?,
        last_write: time_in("last_write", candidate.last_write)?,
        may_have_later_writes: candidate.may_have_later_writes,
        activated_at: time_in("activated_at", candidate.activated_at)?,
        was_former: candidate.was_former,
    })
}

fn candidate_out(candidate: &Candidate) -> wire::VolumeCandidate {
    wire::VolumeCandidate {
        place: Some(copy_out(&candidate.place)),
        last_write: candidate.last_write.and_then(time_out),
        may_have_later_writes: candidate.may_have_later_writes,
        activated_at: candidate.activated_at.and_then(time_out),
        was_former: candidate.was_former,
    }
}

fn side_copy_in(copy: wire::SideCopy) -> Result<SideCopy, Error> {
    Ok(SideCopy {
        id: id("id", copy.id)?,
        place: copy_in(required("place", copy.place)?)?,
        purpose: if copy.is_history {
            CopyPurpose::History
        } else {
            enum_in::<Purpose, _>("purpose", copy.purpose)?
        },
        generation: copy.generation,
        taken_at: time_in("taken_at", copy.taken_at)?,
        expiry: Expiry::from_time(time_in("expires_at", copy.expires_at)?),
        activation: ActivationState::from_epoch(copy.retire_before),
    })
}

fn side_copy_out(copy: &SideCopy) -> wire::SideCopy {
    wire::SideCopy {
        id: copy.id.to_string(),
        place: Some(copy_out(&copy.place)),
        purpose: Purpose::from(copy.purpose).into(),
        is_history: copy.purpose == CopyPurpose::History,
        generation: copy.generation,
        taken_at: copy.taken_at.and_then(time_out),
        expires_at: copy.expiry.time().and_then(time_out),
        retire_before: copy.activation.retire_before(),
    }
}

impl From<Purpose> for CopyPurpose {
    fn from(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Incoming => Self::Incoming,
            Purpose::Shadow => Self::Shadow,
            Purpose::Checkpoint => Self::Checkpoint,
            Purpose::Standby => Self::Standby,
            Purpose::Replaced => Self::Replaced,
            Purpose::Diverged => Self::Diverged,
            Purpose::Found => Self::Found,
        }
    }
}

impl From<CopyPurpose> for Purpose {
    fn from(purpose: CopyPurpose) -> Self {
        match purpose {
            CopyPurpose::Incoming => Self::Incoming,
            CopyPurpose::Shadow => Self::Shadow,
            CopyPurpose::Checkpoint => Self::Checkpoint,
            CopyPurpose::Standby | CopyPurpose::History => Self::Standby,
            CopyPurpose::Replaced => Self::Replaced,
            CopyPurpose::Diverged => Self::Diverged,
            CopyPurpose::Found => Self::Found,
        }
    }
}

impl From<wire::KeptData> for KeptData {
    fn from(kept: wire::KeptData) -> Self {
        if kept.is_host_path { Self::HostPath(kept.path) } else { Self::UnnamedVolume(kept.path) }
    }
}

impl From<&KeptData> for wire::KeptData {
    fn from(kept: &KeptData) -> Self {
        match kept {
            KeptData::UnnamedVolume(path) => Self { path: path.clone(), is_host_path: false },
            KeptData::HostPath(path) => Self { path: path.clone(), is_host_path: true },
        }
    }
}
