use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::select;
use proto::model::*;

use super::part::{annotations, few, id, meta, text};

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
    pub fn volume_placement()(id in id(), meta in meta(), node in id(), hostname in text(), is_created in any::<bool>()) -> VolumePlacement {
        VolumePlacement { id, meta, node, hostname, is_created }
    }
}
