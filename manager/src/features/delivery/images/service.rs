//! Serves `stack outdated`, with and without `--update`.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::local::ResolveImageResponse;
use proto::source::{ApplyResponse, OutdatedRequest, OutdatedResponse, StackRequest, image_updates_server};
use raft_store::{Store, Tables};
use tonic::{Request, Response, Status};

use super::findings::{self, Followed};
use super::registries::{Registries, Wanted};
use super::update::Answers;
use crate::error::{Error, status};
use crate::infra::caller;

pub struct ImageUpdates {
    pub store: Store,
    pub registries: Arc<Registries>,
}

#[compile_once::async_trait]
impl image_updates_server::ImageUpdates for ImageUpdates {
    async fn list(&self, request: Request<OutdatedRequest>) -> Result<Response<OutdatedResponse>, Status> {
        let grant = caller::grant(&request);
        let OutdatedRequest { stack, is_cached } = request.into_inner();
        let is_selected = |name: &str| grant.covers(Some(name)) && (stack.is_empty() || stack == name);
        let recorded = || {
            let view = self.store.view();
            let stacks = view.stacks().iter().filter(|stack| is_selected(stack.id.as_str()));
            Vec::from_iter(stacks.flat_map(|stack| findings::describe(&view, stack)))
        };
        if is_cached {
            return Ok(Response::new(OutdatedResponse { services: recorded(), errors: Vec::new() }));
        }

        if !stack.is_empty() {
            check_exists(&self.store.view(), &stack)?;
        }
        let images = findings::followed(&self.store.view(), is_selected);
        let answers = Answers::get(&self.registries, images, Wanted::Digest).await;
        answers.record(&self.store).await;

        // A stack of Docker's client has no record, and no other has one without a quorum.
        let mut records = BTreeMap::from_iter(recorded().into_iter().map(|it| (it.service.clone(), it)));
        let describe = |(image, answer): &(Followed, ResolveImageResponse)| {
            let record =
                records.remove(&image.service).filter(|record| record.newest_digest == answer.digest);
            record.unwrap_or_else(|| image.outdated(&answer.digest))
        };
        let mut services = Vec::from_iter(answers.newer().map(describe));
        services.sort_by(|a, b| a.service.cmp(&b.service));
        Ok(Response::new(OutdatedResponse { services, errors: answers.errors }))
    }

    async fn apply(&self, request: Request<StackRequest>) -> Result<Response<ApplyResponse>, Status> {
        let actor = caller::actor(&request);
        let name = &request.get_ref().stack;
        self.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
        check_exists(&self.store.view(), name)?;

        let images = findings::followed(&self.store.view(), |stack| stack == name);
        let checked = Answers::get(&self.registries, images, Wanted::Digest).await;
        let newer = checked.newer().map(|(image, _)| image.clone()).collect();
        let answers = Answers::get(&self.registries, newer, Wanted::DigestAndPlatforms).await;
        if let Some(error) = checked.errors.iter().chain(&answers.errors).next() {
            return Err(Error::Precondition(format!("{error}; nothing was updated")).into());
        }

        let begun = self.store.update(&actor, |tx| {
            let warnings = answers.apply(tx, name)?;
            let rollout =
                tx.stacks().by_name(name).map(|stack| &stack.rollout).filter(|it| it.is_in_progress());
            Ok(ApplyResponse {
                services: answers.newer().map(|(image, answer)| image.outdated(&answer.digest)).collect(),
                warnings,
                rollout: rollout.map_or(0, |rollout| rollout.number),
            })
        });
        begun.await.map(Response::new).map_err(status)
    }
}

fn check_exists(view: &Tables, stack: &str) -> Result<(), Error> {
    if view.services().iter().any(|service| service.member_of() == Some(stack)) {
        return Ok(());
    }
    Err(Error::not_found("stack", stack))
}
