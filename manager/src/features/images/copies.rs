//! Chooses the nodes that hold the copies of an image.
//!
//! Invariant: a node that has an image stays its holder until two other ones are up and have it.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, SystemTime};

use proto::capabilities::Capability;
use proto::model::{Holder, Node, NodeId, Role, SwarmImage};
use raft_store::Tables;

use super::{is_up, sources};
use crate::rules::placement::platform::can_run;

pub(super) const COPIES: usize = 2;
/// A holder that has not got its copy after this time does not count any more.
const COPY_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Further holders are not chosen, if that many have failed to get their copy.
const MAX_HOLDERS: usize = 8;

pub(super) fn choose(view: &Tables, image: &SwarmImage, now: SystemTime) -> BTreeMap<NodeId, Holder> {
    let complete =
        BTreeMap::from_iter(sources(view, image).take(COPIES).map(|it| (it.id.clone(), Holder::Has)));
    if complete.len() == COPIES {
        return complete;
    }
    let mut holders = image.holders.clone();
    holders.retain(|node, holder| view.node(node).is_some_and(|node| *holder == Holder::Has || is_up(node)));
    let counted = holders.iter().filter(|(node, holder)| counts(view, node, **holder, now)).count();
    let missing = COPIES.saturating_sub(counted).min(MAX_HOLDERS.saturating_sub(holders.len()));
    if missing > 0 {
        let is_candidate = |node: &Node| !holders.contains_key(&node.id) && can_hold(node, image);
        let mut candidates = Vec::from_iter(view.nodes().iter().filter(|node| is_candidate(node)));
        candidates.sort_by_cached_key(|node| rank(view, node, image));
        holders
            .extend(candidates.iter().take(missing).map(|it| (it.id.clone(), Holder::Lacks { since: now })));
    }
    holders
}

/// Returns whether the image will soon have more copies than it has now.
pub(super) fn is_spreading(view: &Tables, image: &SwarmImage, now: SystemTime) -> bool {
    let is_coming =
        |(node, holder): (&NodeId, &Holder)| *holder != Holder::Has && counts(view, node, *holder, now);
    choose(view, image, now).iter().any(is_coming)
}

fn counts(view: &Tables, node: &NodeId, holder: Holder, now: SystemTime) -> bool {
    let is_overdue = matches!(holder, Holder::Lacks { since } if since + COPY_TIMEOUT <= now);
    !is_overdue && view.node(node).is_some_and(|node| is_up(node))
}

fn can_hold(node: &Node, image: &SwarmImage) -> bool {
    let has_platform = node.description.as_ref().is_some_and(|it| can_run(&image.platform, &it.platform));
    is_up(node) && node.can(Capability::SwarmImages) && has_platform
}

/// The lowest is the best: a node that runs the image, then a manager, which may read any image. The hash spreads the images
/// over the others.
fn rank(view: &Tables, node: &Node, image: &SwarmImage) -> (bool, bool, u64) {
    let runs_it =
        view.tasks().by_node(&node.id).any(|task| task.swarm_images().any(|own| own == image.id.as_str()));
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((&node.id, &image.id));
    (!runs_it, node.role != Role::Manager, hash)
}
