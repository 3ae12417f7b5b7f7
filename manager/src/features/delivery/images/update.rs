//! Checks the tags of services, and begins the update to their newer images.

use std::collections::BTreeMap;
use std::convert::Infallible;

use futures_util::{StreamExt as _, stream};
use proto::capabilities::Capability;
use proto::local::ResolveImageResponse;
use proto::model::{ImageReference, Stack};
use raft_store::{Actor, Store, Transaction};

use super::findings::{self, Answer, Followed};
use super::registries::{Registries, Wanted};
use crate::error::Error;
use crate::features::stacks::{self, ImageChange};
use crate::rules::capabilities;

const CONCURRENT_LOOKUPS: usize = 4;

#[derive(Default)]
pub struct Answers {
    pub found: Vec<(Followed, ResolveImageResponse)>,
    pub errors: Vec<String>,
}

impl Answers {
    /// The services of a stack that have the same tag share a request.
    pub async fn get(registries: &Registries, images: Vec<Followed>, wanted: Wanted) -> Self {
        let mut groups = BTreeMap::<_, Vec<Followed>>::new();
        for image in images {
            let name =
                image.tag.parse::<ImageReference>().map_or_else(|_| image.tag.clone(), |it| it.with_tag());
            groups.entry((name, image.stack.clone())).or_default().push(image);
        }

        let lookups = stream::iter(groups.into_values()).map(|group| async move {
            let asked = group.iter().find(|image| image.login.is_some()).unwrap_or(&group[0]);
            (registries.ask(asked, wanted).await, group)
        });
        let mut answers = Self::default();
        for (answer, group) in lookups.buffered(CONCURRENT_LOOKUPS).collect::<Vec<_>>().await {
            match answer {
                Ok(answer) => answers.found.extend(group.into_iter().map(|image| (image, answer.clone()))),
                Err(error) => answers.errors.push(error),
            }
        }
        answers.errors.dedup();
        answers
    }

    pub fn newer(&self) -> impl Iterator<Item = &(Followed, ResolveImageResponse)> {
        self.found.iter().filter(|(image, answer)| image.digest != answer.digest)
    }

    /// Keeps the news in the stacks. If that fails, the next check finds them again.
    pub async fn record(&self, store: &Store) {
        let mut by_stack = BTreeMap::<&str, Vec<Answer>>::new();
        for (image, answer) in &self.found {
            by_stack.entry(&image.stack).or_default().push((image.clone(), answer.digest.clone()));
        }
        let record = |tx: &mut Transaction| {
            if capabilities::obstacle(tx, Capability::Delivery).is_none() {
                by_stack.iter().for_each(|(stack, answers)| findings::record(tx, stack, answers));
            }
            Ok::<_, Infallible>(())
        };

        let mut trial = Transaction::trial_on(store.view(), store.clock().now());
        let Ok(()) = record(&mut trial);
        if trial.changes().next().is_some()
            && let Err(error) = store.update(&Actor::System, record).await
        {
            tracing::debug!(%error, "cannot record newer images");
        }
    }

    /// Returns the warnings. The answers must have their platforms.
    pub fn apply(&self, tx: &mut Transaction, name: &str) -> Result<Vec<String>, Error> {
        let change = |(image, answer): &(Followed, ResolveImageResponse)| ImageChange {
            service: image.service.clone(),
            from: image.image(),
            to: format!("{}@{}", image.tag, answer.digest),
            platforms: answer.platforms.iter().cloned().map(Into::into).collect(),
        };
        let warnings = stacks::set_images(tx, name, &Vec::from_iter(self.newer().map(change)))?;

        self.mark_as_tried(tx, name);
        Ok(warnings)
    }

    pub fn mark_as_tried(&self, tx: &mut Transaction, name: &str) {
        let Some(stored) = tx.stacks().by_name(name).cloned() else { return };
        let mut stack = Stack::clone(&stored);

        for (image, answer) in self.newer() {
            let finding = stack.newer_images.get_mut(&image.service).filter(|it| it.digest == answer.digest);
            finding.into_iter().for_each(|finding| finding.is_tried = true);
        }
        if stack != *stored {
            tx.update(stack);
        }
    }
}
