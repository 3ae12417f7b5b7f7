//! Gives services of a deployed stack newer versions of their images, in an atomic [edit](super::edit).

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{Platform, Stack};
use raft_store::Transaction;

use super::edit::{self, Edit};
use super::{drift, history};
use crate::error::{Error, enumerate};

pub(crate) struct ImageChange {
    pub service: String,
    /// Both images have their digests. A service that no longer has the first one stays as it is.
    pub from: String,
    pub to: String,
    /// Those of the new version. Empty if they are unknown.
    pub platforms: Vec<Platform>,
}

/// Returns the warnings.
pub(crate) fn set_images(
    tx: &mut Transaction,
    name: &str,
    changes: &[ImageChange],
) -> Result<Vec<String>, Error> {
    // Git names the tag and not its digest, so the stack still runs the same commit.
    let is_aligned =
        tx.sources().by_stack(name).is_some_and(|it| drift::differences_from_git(tx, it).is_empty());
    let commit =
        tx.stacks().by_name(name).and_then(|stack| stack.commit()).filter(|_| is_aligned).map(String::from);

    let services = Vec::from_iter(changes.iter().map(|change| change.service.clone()));
    let edit = Edit {
        description: format!("newer images for {}", enumerate(&services)),
        is_atomic: true,
        other_way: "swarmctl service update --image",
    };
    let answer = edit::begin(tx, name, edit, |spec| {
        let mut edited = BTreeSet::new();
        for service in &mut spec.services {
            let is_meant = |it: &&ImageChange| {
                it.service == service.name() && it.from == service.spec.task.container.image
            };
            let Some(change) = changes.iter().find(is_meant) else { continue };

            let task = Arc::make_mut(&mut service.spec.task);
            task.container.image.clone_from(&change.to);
            // The project may have chosen among the platforms, so the list can only shrink.
            if task.placement.platforms.iter().any(|platform| change.platforms.contains(platform)) {
                task.placement.platforms.retain(|platform| change.platforms.contains(platform));
            }
            edited.insert(change.service.clone());
        }
        Ok(edited)
    })?;

    if let Some(stack) = tx.stacks().by_name(name).filter(|_| commit.is_some() && !answer.changes.is_empty())
    {
        let mut stack = Stack::clone(stack);
        history::set_commit(tx, &mut stack, commit);
    }
    Ok(answer.warnings)
}
