use proptest::collection::btree_map;
use proptest::option;
use proptest::prelude::*;
use proto::model::*;

use super::part::{id, meta, text, time};

prop_compose! {
    pub fn swarm_image()(
        holders in btree_map(id(), holder(), 0..3),
        (id, meta, repository, architecture, os) in (id(), meta(), text(), text(), text()),
        tags in btree_map(text(), text(), 0..3),
        stacks in proptest::collection::btree_set("[a-z]{1,8}", 0..3),
        readers in proptest::collection::btree_set("[a-z]{1,8}", 0..3),
    ) -> SwarmImage {
        let platform = Platform { architecture, os };
        SwarmImage { id, meta, repository, tags, platform, holders, stacks, readers }
    }
}

fn holder() -> impl Strategy<Value = Holder> {
    option::of(time()).prop_map(|since| since.map_or(Holder::Has, |since| Holder::Lacks { since }))
}
