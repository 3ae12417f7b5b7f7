use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::select;
use proto::model::*;

use super::part::{annotations, duration, few, id, meta, text, time, value};

prop_compose! {
    pub fn data_object()(
        (id, origin) in (id(), id()),
        meta in meta(),
        kind in select(vec![DataKind::Secret, DataKind::Config]),
        annotations in annotations(),
        data in few(any::<u8>()),
        revision in 1..u64::MAX,
        (is_template, is_retired) in any::<(bool, bool)>(),
    ) -> DataObject {
        let spec = DataSpec { kind, annotations, data: Arc::new(Sensitive::new(data)), is_template };
        DataObject { id, meta, spec, origin, revision, is_retired }
    }
}

prop_compose! {
    fn volume_copy()(node in id(), hostname in text(), disk in proptest::option::of(id()), (has_data, is_blank) in any::<(bool, bool)>()) -> VolumeCopy {
        VolumeCopy { node, hostname, disk, has_data, is_blank }
    }
}

prop_compose! {
    fn slot_copy()(service in text(), slot: u64, place in volume_copy()) -> SlotCopy {
        SlotCopy { service, slot: Slot(slot), place }
    }
}

prop_compose! {
    fn candidate()(
        place in volume_copy(),
        (last_write, activated_at) in (proptest::option::of(time()), proptest::option::of(time())),
        (may_have_later_writes, was_former) in any::<(bool, bool)>(),
    ) -> Candidate {
        Candidate { place, last_write, may_have_later_writes, activated_at, was_former }
    }
}

fn volume_kind() -> impl Strategy<Value = VolumeKind> {
    let slot_mount = || {
        (text(), any::<u64>(), text()).prop_map(|(service, slot, path)| SlotMount {
            service,
            slot: Slot(slot),
            path,
        })
    };
    prop_oneof![
        Just(VolumeKind::Named),
        slot_mount().prop_map(VolumeKind::Unnamed),
        slot_mount().prop_map(VolumeKind::SlotPath),
        text().prop_map(|path| VolumeKind::ProjectFolder { path }),
        (text(), proptest::option::of("[./a-z]{1,8}"))
            .prop_map(|(path, project_path)| VolumeKind::HostPath { path, project_path }),
    ]
}

prop_compose! {
    fn side_copy()(
        (id, place, generation) in (id(), volume_copy(), any::<u64>()),
        purpose in prop_oneof![value::<proto::wire::side_copy::Purpose, _>(), Just(CopyPurpose::History)],
        taken_at in proptest::option::of(time()),
        expiry in proptest::option::of(time()).prop_map(Expiry::from_time),
        activation in any::<Option<u64>>().prop_map(ActivationState::from_epoch),
    ) -> SideCopy {
        SideCopy { id, place, purpose, generation, taken_at, expiry, activation }
    }
}

prop_compose! {
    fn copy_settings()(
        options in select(vec![CopyOptions::Stop, CopyOptions::default()]),
        keep in proptest::option::of(duration()),
        bytes_per_second in any::<u64>(),
    ) -> CopySettings {
        CopySettings { options, keep, bytes_per_second }
    }
}

prop_compose! {
    fn standby_policy()(
        (count, nodes) in (1..=StandbyPolicy::MAX_COUNT, few(text())),
        max_age in proptest::option::of(duration()),
        (hours, limit_bytes) in (0..48_u64, proptest::option::of(1..u64::MAX)),
    ) -> StandbyPolicy {
        let failover = max_age.map(|max_age| Failover { max_age, lease: Failover::DEFAULT_LEASE });
        let history = HistoryPolicy { keep: std::time::Duration::from_hours(hours), limit_bytes };
        StandbyPolicy { count, nodes, failover, history, ..StandbyPolicy::default() }
    }
}

prop_compose! {
    pub fn volume()(
        (id, meta, owner) in (id(), meta(), proptest::option::of(id())),
        kind in volume_kind(),
        driver in proptest::option::of(text().prop_map(|name| Driver { name, ..Driver::default() })),
        current in proptest::option::of(volume_copy()),
        (former, slot_copies, candidates) in (few(volume_copy()), few(slot_copy()), few(candidate())),
        (epoch, writer_images, is_from_mount) in (any::<u64>(), few(any::<String>()), any::<bool>()),
        (side_copies, copy_settings) in (few(side_copy()), copy_settings()),
        (hold, is_pinned, is_excluded) in (proptest::option::of(id()), any::<bool>(), any::<bool>()),
        standby in proptest::option::of(standby_policy().prop_map(Box::new)),
    ) -> Volume {
        Volume {
            id, meta, owner, kind, driver, current, former, epoch, side_copies, copy_settings, hold, is_pinned,
            is_excluded, writer_images, is_from_mount, standby, slot_copies, candidates,
        }
    }
}
