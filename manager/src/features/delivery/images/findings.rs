//! Decides which services follow a tag, and keeps the newer digests of their tags in the stack.
//!
//! Invariant: a finding counts only while its service has the image that it had at the check.

use std::collections::BTreeMap;
use std::time::SystemTime;

use proto::model::{ImageUpdates, NewerImage, STACK_IMAGE_LABEL, Sensitive, Service, Stack, SwarmImage};
use proto::source::Outdated;
use raft_store::{Tables, Transaction};

/// A service that runs one version of a tag.
#[derive(Clone, Debug)]
pub struct Followed {
    pub stack: String,
    pub service: String,
    /// The name with its tag, as the service has it.
    pub tag: String,
    pub digest: String,
    pub login: Option<Sensitive<String>>,
}

/// A followed tag with the digest that its registry has now.
pub type Answer = (Followed, String);

impl Followed {
    /// Returns `None` for a version that the project has pinned or built, or that is unknown.
    fn of(view: &Tables, service: &Service) -> Option<Self> {
        let container = &service.spec.task.container;
        let (tag, digest) = container.image.split_once('@')?;

        let is_pinned =
            service.spec.annotations.labels.get(STACK_IMAGE_LABEL).is_some_and(|it| it.contains('@'));
        let has_tag = tag.rsplit('/').next().is_some_and(|name| name.contains(':'));
        let held = view.swarm_images().get(&digest.into());
        let is_built = held.is_some_and(|image| image.tags.values().any(|input| !input.is_empty()))
            || SwarmImage::stack_of_name(&container.image).is_some();

        (has_tag && !is_pinned && !is_built).then_some(Self {
            stack: service.member_of()?.into(),
            service: service.name().into(),
            tag: tag.into(),
            digest: digest.into(),
            login: container.registry_auth.clone(),
        })
    }

    pub fn image(&self) -> String {
        format!("{}@{}", self.tag, self.digest)
    }

    pub fn outdated(&self, newest_digest: &str) -> Outdated {
        Outdated {
            stack: self.stack.clone(),
            service: self.service.clone(),
            image: self.tag.clone(),
            current_digest: self.digest.clone(),
            newest_digest: newest_digest.into(),
            ..Outdated::default()
        }
    }
}

pub fn followed(view: &Tables, is_selected: impl Fn(&str) -> bool) -> Vec<Followed> {
    let members =
        view.services().iter().filter(|it| it.member_of().is_some_and(&is_selected) && !it.id.is_sandboxed());
    let mut followed = Vec::from_iter(members.filter_map(|service| Followed::of(view, service)));
    followed.sort_by(|a, b| a.service.cmp(&b.service));
    followed
}

pub fn policy(view: &Tables, stack: &Stack) -> Option<ImageUpdates> {
    view.revisions().get(&stack.revision_id(stack.revision()))?.spec.image_updates
}

/// Writes the stack only if an answer is news.
pub fn record(tx: &mut Transaction, name: &str, answers: &[Answer]) {
    let Some(stored) = tx.stacks().by_name(name).cloned() else { return };
    let mut findings = stored.newer_images.clone();
    findings.retain(|service, _| tx.services().by_name(service).is_some());

    for (image, newest) in answers.iter().filter(|(image, _)| image.stack == name) {
        let known = findings.remove(&image.service).filter(|known| known.digest == *newest);
        let finding = match known {
            // A rollback by hand could make it the newer one again.
            Some(known) if image.digest == *newest => NewerImage { is_tried: true, ..known },
            None if image.digest == *newest => continue,
            known => NewerImage {
                replaces: image.image(),
                digest: newest.clone(),
                seen_at: known.as_ref().map_or(tx.now(), |known| known.seen_at),
                is_tried: known.is_some_and(|it| it.is_tried) || has_had(tx, &stored, image, newest),
            },
        };
        findings.insert(image.service.clone(), finding);
    }

    if findings != stored.newer_images {
        tx.update(Stack { newer_images: findings, ..Stack::clone(&stored) });
    }
}

fn has_had(view: &Tables, stack: &Stack, followed: &Followed, digest: &str) -> bool {
    let (service, image) = (followed.service.as_str(), format!("{}@{digest}", followed.tag));
    let revisions =
        stack.history.iter().filter_map(|status| view.revisions().get(&stack.revision_id(status.number)));
    let declared = revisions.flat_map(|revision| &revision.spec.services).filter(|it| it.name() == service);
    let previous = view.services().by_name(service).and_then(|service| service.previous_spec.as_deref());

    declared.map(|it| &it.spec).chain(previous).any(|spec| spec.task.container.image == image)
}

/// The findings that still count, by the names of their services.
pub fn current<'a>(view: &Tables, stack: &'a Stack) -> BTreeMap<&'a str, (Followed, &'a NewerImage)> {
    let counts = |(name, finding): (&'a String, &'a NewerImage)| {
        let image = Followed::of(view, view.services().by_name(name)?)?;
        (image.image() == finding.replaces).then_some((name.as_str(), (image, finding)))
    };
    stack.newer_images.iter().filter_map(counts).collect()
}

/// The time from which the managers deploy the finding by themselves.
pub fn due_at(policy: Option<ImageUpdates>, finding: &NewerImage) -> Option<SystemTime> {
    policy?.delay.filter(|_| !finding.is_tried).map(|delay| finding.seen_at + delay)
}

pub fn describe(view: &Tables, stack: &Stack) -> Vec<Outdated> {
    let policy = policy(view, stack);
    let describe = |(image, finding): (Followed, &NewerImage)| Outdated {
        seen_at: Some(finding.seen_at.into()),
        update_at: due_at(policy, finding).map(Into::into),
        was_rolled_back: finding.is_tried,
        ..image.outdated(&finding.digest)
    };
    current(view, stack).into_values().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::{Registry, Rollout, RolloutState, STACK_LABEL};

    use super::*;
    use crate::fixtures::{service, stack_with, store};

    #[tokio::test]
    async fn no_spelling_of_a_name_hides_its_newer_image() {
        let names = ["nginx:1", "library/nginx:1", "docker.io/nginx:1", "index.docker.io/library/nginx:1"];
        let mut tx = Transaction::trial_on(store().await.view(), SystemTime::UNIX_EPOCH);
        tx.create(stack_with(Rollout::new(1, RolloutState::Deployed, tx.now()), RolloutState::Deployed));

        for (number, name) in (1..).zip(names) {
            let mut service = service(number, &[]);
            let spec = Arc::make_mut(&mut service.spec);
            spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
            Arc::make_mut(&mut spec.task).container.image = format!("{name}@sha256:old");
            tx.create(service);
        }

        let answers = followed(&tx, |_| true).into_iter().map(|image| (image, "sha256:new".into()));
        record(&mut tx, "shop", &Vec::from_iter(answers));

        let outdated = describe(&tx, tx.stacks().by_name("shop").unwrap());
        assert_eq!(Vec::from_iter(outdated.iter().map(|it| it.image.as_str())), names);
        // One pause holds for all of them.
        assert!(outdated.iter().all(|it| Registry::of_image(&it.image) == Registry::of_image("nginx")));
    }
}
