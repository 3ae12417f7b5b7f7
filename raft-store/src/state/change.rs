//! The change of one object in a commit.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use super::object::{Object, ObjectId};

/// An object before and after a commit. At least one of the two is present.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    pub before: Option<Object>,
    pub after: Option<Object>,
}

impl Change {
    /// The object as it is now, or as it was when it was removed.
    pub fn object(&self) -> &Object {
        self.after.as_ref().or(self.before.as_ref()).expect("a change has a before or an after")
    }

    pub fn id(&self) -> ObjectId {
        self.object().id()
    }
}

/// Merges successive changes into one for each object. An object that was created and removed again is left out.
pub(crate) fn merge(changes: Vec<Change>) -> Vec<Change> {
    let mut merged: Vec<Change> = Vec::with_capacity(changes.len());
    let mut positions: HashMap<ObjectId, usize> = HashMap::with_capacity(changes.len());
    for change in changes {
        match positions.entry(change.id()) {
            Entry::Occupied(position) => merged[*position.get()].after = change.after,
            Entry::Vacant(position) => {
                position.insert(merged.len());
                merged.push(change);
            }
        }
    }
    merged.retain(|change| change.before.is_some() || change.after.is_some());
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures as make;

    #[test]
    fn changes_published_together_are_merged_for_each_object() {
        let node = |version| {
            let meta = proto::model::Meta { version, ..Default::default() };
            Some(Object::from(make::node("a")).with_meta(meta))
        };
        let other = || Some(Object::from(make::node("b")));
        let change = |before, after| Change { before, after };
        let all = vec![
            change(node(1), node(2)),
            change(None, other()),
            change(node(2), None),
            change(other(), None),
            change(None, node(5)),
        ];
        assert_eq!(merge(all[..4].to_vec()), [change(node(1), None)]);
        assert_eq!(merge(all), [change(node(1), node(5))]);
    }
}
