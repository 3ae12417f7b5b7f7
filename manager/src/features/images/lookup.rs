//! Decides whether the name of an image leads a client to the swarm or to a registry.
//!
//! Invariant: another stack's image neither hides a registry's image from a token, nor opens to the token
//! unless the image's own registry serves it the same digest.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::HeaderValue;
use proto::local::{ResolveImageRequest, ResolveImageResponse};
use proto::model::{Grant, ImageReference, SwarmImage, Token};
use raft_store::{Actor, Store, Tables};
use tonic::{Request, Status};

use crate::error::{Error, status};

/// Tells the daemon, which sees only a local client, to which stacks the caller's token is limited.
const STACKS_HEADER: &str = "swarm-token-stacks";

pub struct Lookup {
    pub name: String,
    pub grant: Grant,
}

impl Lookup {
    /// Prepares a request that the manager forwards to its daemon. It replaces what the client may have claimed.
    pub(crate) fn pass_on_stacks<B>(mut request: http::Request<B>) -> http::Request<B> {
        let token = request.extensions().get::<Arc<Token>>();
        let stacks = token.map(|token| token.grant.stack_list()).unwrap_or_default();
        let stacks = HeaderValue::try_from(stacks).expect("the names of a token's stacks are validated");
        request.headers_mut().insert(STACKS_HEADER, stacks);
        request
    }

    /// Prepares a request that the manager makes for a stack.
    pub(crate) fn for_stack(message: ResolveImageRequest, stack: &str) -> Request<ResolveImageRequest> {
        let mut request = Request::new(message);
        if let Ok(stack) = stack.parse() {
            request.metadata_mut().insert(STACKS_HEADER, stack);
        }
        request
    }

    pub fn of(request: &Request<ResolveImageRequest>) -> Self {
        let list = request.metadata().get(STACKS_HEADER).and_then(|list| list.to_str().ok());
        let stacks = list.unwrap_or_default().split_terminator(',').map(String::from).collect();
        Self { name: request.get_ref().image.clone(), grant: Grant { stacks, ..Grant::FULL } }
    }

    /// Awaits the answer of the `registry` only if nobody has pushed an image of this name to the swarm for the client.
    pub async fn resolve(
        &self,
        store: &Store,
        registry: impl Future<Output = Result<ResolveImageResponse, Status>>,
    ) -> Result<ResolveImageResponse, Status> {
        let held = store.view().swarm_images().resolve(&self.name).cloned();
        if let Some(image) = held.as_ref().filter(|image| image.is_open_to(&self.grant)) {
            if !self.is_built_under_name_of_registry(image) {
                return Ok(describe(image));
            }
            let refusals = [SwarmImage::DENIED_BY_REGISTRY, SwarmImage::UNKNOWN_TO_REGISTRY];
            return match registry.await {
                Err(status) if refusals.iter().any(|mark| status.metadata().contains_key(*mark)) => {
                    Ok(describe(image))
                }
                answer => answer,
            };
        }

        match (registry.await, held) {
            (Ok(answer), _) => self.admit_readers(store, answer).await,
            // A service keeps the image that an admin has given it.
            (Err(_), Some(image)) if self.already_runs(&store.view(), &image) => Ok(describe(&image)),
            (Err(failure), _) => Err(failure),
        }
    }

    /// Lets the client's stacks run the swarm's copy of what the registry has served.
    async fn admit_readers(
        &self,
        store: &Store,
        answer: ResolveImageResponse,
    ) -> Result<ResolveImageResponse, Status> {
        let copy = store.view().swarm_images().get(&answer.digest.as_str().into()).cloned();
        let Some(copy) = copy.filter(|it| !it.is_open_to(&self.grant) && self.has_registry_of(it)) else {
            return Ok(answer);
        };

        let admitted = store.update(&Actor::System, |tx| {
            if let Some(image) = tx.swarm_images().get(&copy.id).cloned()
                && !image.readers.is_superset(&self.grant.stacks)
            {
                let readers = BTreeSet::from_iter(image.readers.union(&self.grant.stacks).cloned());
                tx.update(SwarmImage { readers, ..SwarmImage::clone(&image) });
            }
            Ok::<_, Error>(())
        });
        admitted.await.map_err(status)?;
        Ok(describe(&copy))
    }

    /// A deploy builds for its own stack, so its image stands in for the name only if the registry has none.
    fn is_built_under_name_of_registry(&self, image: &SwarmImage) -> bool {
        let Ok(name) = self.name.parse::<ImageReference>() else { return false };
        let is_built = image.tags.get(&name.with_tag()).is_some_and(|input| !input.is_empty());
        is_built
            && name.digest.is_none()
            && self.name.contains('/')
            && name.registry != SwarmImage::STACK_REGISTRY
    }

    fn has_registry_of(&self, image: &SwarmImage) -> bool {
        let registry = image.repository.split('/').next();
        self.name.parse().is_ok_and(|name: ImageReference| registry == Some(name.registry.as_str()))
    }

    fn already_runs(&self, tables: &Tables, image: &SwarmImage) -> bool {
        let own =
            tables.services().iter().filter(|service| self.grant.covers(service.spec.annotations.stack()));
        own.filter_map(|service| tables.swarm_images().resolve(&service.spec.task.container.image))
            .any(|used| used.id == image.id)
    }
}

fn describe(image: &SwarmImage) -> ResolveImageResponse {
    ResolveImageResponse { digest: image.id.to_string(), platforms: vec![(&image.platform).into()] }
}
