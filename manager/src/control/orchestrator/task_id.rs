//! Chooses the ids of new tasks.
//!
//! The store keeps tasks in a persistent tree, ordered by id, and the control loops write neighbouring slots together. With
//! unrelated ids, each task of a commit would copy another path of that tree. In a large service, neighbouring slots therefore
//! get neighbouring ids: a hash of their group, then their position in it, then random bits.

use proto::model::{ServiceId, Slot, TaskId};

use crate::rules::placement::stable_hash;
use crate::rules::tasks::slot::SlotId;

/// The number of slots with the same first bits. The first group has none, so short prefixes tell a small service's tasks apart.
const GROUP_SLOTS: u64 = 256;
/// The length of the hash and the position together.
const PREFIX_BITS: u32 = 22;

pub(super) fn random(service: &ServiceId, slot: &SlotId) -> TaskId {
    let bits: u128 = rand::random();
    let SlotId::Number(Slot(number @ GROUP_SLOTS..)) = slot else { return TaskId::from_random(bits) };
    let group = stable_hash((service, number / GROUP_SLOTS));
    let prefix = group.wrapping_mul(GROUP_SLOTS) + number % GROUP_SLOTS;
    TaskId::from_random((u128::from(prefix) << (u128::BITS - PREFIX_BITS)) | (bits >> PREFIX_BITS))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ops::Range;

    use super::*;

    fn prefixes(slots: Range<u64>, digits: usize) -> usize {
        let ids = slots.map(|slot| random(&"web".into(), &SlotId::Number(Slot(slot))));
        BTreeSet::from_iter(ids.map(|id| id.as_str()[..digits].to_owned())).len()
    }

    #[test]
    fn neighbours_in_a_large_service_have_close_ids_and_different_host_names() {
        assert!(prefixes(1..256, 2) > 100);
        assert!(prefixes(512..768, 2) <= 2);
        assert_eq!(prefixes(512..768, 12), 256);
        assert!((512..768).map(|slot| random(&"web".into(), &SlotId::Number(Slot(slot)))).is_sorted());
    }
}
