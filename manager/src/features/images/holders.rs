//! The control loop that records the holders of each image, and forgets the images that nothing needs.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use proto::model::{ImageDigest, Service, ServiceSpec, SwarmImage};
use raft_store::{Change, Object, Tables, Transaction};

use super::copies::{COPIES, choose};
use super::is_up;
use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};

/// The time for which an image without a name is kept in any case: a deploy may be about to use it.
const UNTAGGED_GRACE: Duration = Duration::from_secs(10 * 60);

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
                    .iter()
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
            WorkItems::All => Vec::from_iter(view.swarm_images().iter()),
            WorkItems::Only(ids) => ids.iter().filter_map(|id| view.swarm_images().get(id)).collect(),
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
        let Some(image) = tx.swarm_images().get(id).cloned() else { return };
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
    let of_revisions =
        view.revisions().iter().flat_map(|revision| &revision.spec.services).map(|it| &it.spec);
    let specs = view.services().iter().flat_map(|service| specs(service)).chain(of_revisions);
    let tasks = view.tasks().iter().filter(|task| !task.status.state.is_terminal());
    let of_specs = specs.map(|spec| &spec.task.container).flat_map(|container| {
        container.image.split_once('@').map(|(_, digest)| digest).into_iter().chain(container.files_images())
    });
    of_specs.chain(tasks.flat_map(|task| task.swarm_images())).collect()
}
