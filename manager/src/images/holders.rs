//! The control loop that chooses the holders of each image, and forgets the images that nothing needs.
//!
//! Invariant: a node that has an image stays its holder until two other ones are up and have it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, SystemTime};

use proto::capabilities::Capability;
use proto::model::{Holder, ImageDigest, Node, NodeId, Role, Service, ServiceSpec, SwarmImage};
use raft_store::{Change, Object, Tables, Transaction};

use super::{is_up, sources};
use crate::loops::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::objects::placement::platform::can_run;

const COPIES: usize = 2;
/// A holder that has not got its copy after this time does not count any more.
const COPY_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// The time for which an image without a name is kept in any case: a deploy may be about to use it.
const UNTAGGED_GRACE: Duration = Duration::from_secs(10 * 60);
/// Further holders are not chosen, if that many have failed to get their copy.
const MAX_HOLDERS: usize = 8;

pub struct Holders;

#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    Choose(ImageDigest),
    Forget(ImageDigest),
}

impl Reconciler for Holders {
    const NAME: &'static str = "image holders";
    type Item = ImageDigest;
    type Action = Action;

    /// The next full pass finds an image that is no longer needed.
    fn affected(&self, change: &Change, view: &Tables) -> Vec<ImageDigest> {
        match (change.object(), versions(change, Object::as_node)) {
            (Object::SwarmImage(image), _) => vec![image.id.clone()],
            (Object::Node(node), (before, after))
                if before.map(|it| is_up(it)) != after.map(|it| is_up(it)) =>
            {
                let is_concerned =
                    |image: &SwarmImage| image.holders.contains_key(&node.id) || image.holders.len() < COPIES;
                view.swarm_images()
                    .filter(|image| is_concerned(image))
                    .map(|image| image.id.clone())
                    .collect()
            }
            _ => Vec::new(),
        }
    }

    fn plan(
        &self,
        view: &Tables,
        items: &WorkItems<ImageDigest>,
        now: SystemTime,
    ) -> Plan<ImageDigest, Action> {
        let images = match items {
            WorkItems::All => Vec::from_iter(view.swarm_images()),
            WorkItems::Only(ids) => ids.iter().filter_map(|id| view.swarm_image(id)).collect(),
        };
        let (mut plan, needed) = (Plan::default(), std::cell::LazyCell::new(|| needed(view)));
        for image in images {
            if is_expired(image, now) && !needed.contains(image.id.as_str()) {
                plan.actions.push(Action::Forget(image.id.clone()));
            } else if choose(view, image, now) != image.holders {
                plan.actions.push(Action::Choose(image.id.clone()));
            }
        }
        plan
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        let (Action::Choose(id) | Action::Forget(id)) = action;
        let Some(image) = tx.swarm_image(id).cloned() else { return };
        match action {
            Action::Choose(_) => {
                let holders = choose(tx, &image, now);
                tx.update(SwarmImage { holders, ..SwarmImage::clone(&image) });
            }
            Action::Forget(_) if is_expired(&image, now) => tx.remove(id),
            Action::Forget(_) => {}
        }
    }
}

/// Returns whether the image will soon have more copies than it has now.
pub(super) fn is_spreading(view: &Tables, image: &SwarmImage, now: SystemTime) -> bool {
    let is_coming =
        |(node, holder): (&NodeId, &Holder)| *holder != Holder::Has && counts(view, node, *holder, now);
    choose(view, image, now).iter().any(is_coming)
}

/// The name of a stack keeps no image, since nobody would remove it after the stack.
fn is_expired(image: &SwarmImage, now: SystemTime) -> bool {
    let is_kept_by_name = image.tags.keys().any(|name| SwarmImage::stack_of_name(name).is_none());
    !is_kept_by_name && image.meta.updated_at + UNTAGGED_GRACE <= now
}

/// The digests of the images of all services, revisions and tasks that may still run.
fn needed(view: &Tables) -> BTreeSet<&str> {
    fn specs(service: &Service) -> impl Iterator<Item = &ServiceSpec> {
        std::iter::once(&service.spec).chain(&service.previous_spec).map(|spec| &**spec)
    }
    let of_revisions = view.revisions().flat_map(|revision| &revision.spec.services).map(|it| &it.spec);
    let specs = view.services().flat_map(|service| specs(service)).chain(of_revisions);
    let tasks = view.tasks().filter(|task| !task.status.state.is_terminal());
    let of_specs = specs.map(|spec| &spec.task.container).flat_map(|container| {
        container.image.split_once('@').map(|(_, digest)| digest).into_iter().chain(container.files_images())
    });
    of_specs.chain(tasks.flat_map(|task| task.swarm_images())).collect()
}

fn choose(view: &Tables, image: &SwarmImage, now: SystemTime) -> BTreeMap<NodeId, Holder> {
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
        let mut candidates = Vec::from_iter(view.nodes().filter(|node| is_candidate(node)));
        candidates.sort_by_cached_key(|node| rank(view, node, image));
        holders
            .extend(candidates.iter().take(missing).map(|it| (it.id.clone(), Holder::Lacks { since: now })));
    }
    holders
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
        view.tasks_by_node(&node.id).any(|task| task.swarm_images().any(|own| own == image.id.as_str()));
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((&node.id, &image.id));
    (!runs_it, node.role != Role::Manager, hash)
}
