//! The calls about the swarm's images: operators push, list and remove them, and nodes read them from their holders.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _};
use proto::capabilities::Capability;
use proto::image::{
    FindRequest, FindResponse, ListRequest, ListResponse, Listed, PushRequest, PushResponse, RemoveRequest,
    RemoveResponse, ReportRequest, ReportResponse, UploadRequest, UploadResponse, images_server,
};
use proto::model::{Holder, ImageReference, NodeId, Role, SwarmImage};
use proto::peer::{BlobOrder, Grant};
use proto::requests::{Blob, Chunk};
use raft_store::{Actor, Store, Tables};
use rand::seq::SliceRandom as _;
use tonic::{Request, Response, Status, Streaming};

use super::upload::{Upload, check_word};
use super::{OwnImages, Owners, Pushed, copies, sources};
use crate::error::{Error, status};
use crate::infra::caller;
use crate::infra::chunks::Chunks;
use crate::infra::nodes::grants;
use crate::infra::nodes::requests::Tunnels;
use crate::rules::rights::uploads;
use crate::rules::validate;

pub struct Images {
    /// The node on which this manager runs.
    pub own: NodeId,
    pub store: Store,
    pub tunnels: Arc<Tunnels>,
    pub own_images: Option<Box<dyn OwnImages>>,
}

#[compile_once::async_trait]
impl images_server::Images for Images {
    type ReadStream = Chunks;

    async fn push(&self, request: Request<PushRequest>) -> Result<Response<PushResponse>, Status> {
        let actor = caller::actor(&request);
        caller::check_node(request.extensions(), &request.get_ref().node_id)?;
        let pushed = check(request.into_inner())?;
        self.linearize().await?;
        self.store.update(&actor, |tx| super::push(tx, &pushed)).await.map_err(status)?;
        Ok(Response::new(PushResponse {}))
    }

    async fn upload(
        &self,
        request: Request<Streaming<UploadRequest>>,
    ) -> Result<Response<UploadResponse>, Status> {
        let actor = caller::actor(&request);
        let upload = Upload::begin(request, &self.store.view()).await?;
        let Some(own_images) = self.own_images.as_deref() else {
            return Err(Status::failed_precondition("this manager has no image store"));
        };
        let pushed = upload.load(own_images, self.own.clone()).await?;

        self.linearize().await?;
        self.store.update(&actor, |tx| super::push(tx, &pushed)).await.map_err(status)?;

        let digest = pushed.reference.digest.as_deref().unwrap_or_default();
        let reference = format!("{}@{digest}", pushed.reference.with_tag());
        Ok(Response::new(UploadResponse { reference, platform: Some((&pushed.platform).into()) }))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let (view, name) = (self.store.view(), &request.get_ref().name);
        let listed = |image: &Arc<SwarmImage>| Listed {
            image: Some((&**image).into()),
            available_on: sources(&view, image).map(|node| node.name().into()).collect(),
            is_spreading: copies::is_spreading(&view, image, self.store.clock().now()),
        };
        let images = match name.is_empty() {
            true => view.swarm_images().iter().map(listed).collect(),
            false => Vec::from_iter(view.swarm_images().resolve(name).map(listed)),
        };
        Ok(Response::new(ListResponse { images }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<RemoveResponse>, Status> {
        let actor = caller::actor(&request);
        let name = &request.get_ref().name;
        let tag = parse_tag(name)?.with_tag();
        self.linearize().await?;
        let removed = self.store.update(&actor, |tx| {
            if let Some(user) = uploads::followers(tx, &tag).next() {
                return Err(Error::Precondition(format!(
                    "service {} finds its image by the name {name}",
                    user.name()
                )));
            }
            super::untag(tx, &tag).then_some(()).ok_or_else(|| Error::not_found("the swarm's image", name))
        });
        removed.await.map_err(status)?;
        Ok(Response::new(RemoveResponse {}))
    }

    async fn find(&self, request: Request<FindRequest>) -> Result<Response<FindResponse>, Status> {
        let digest = self
            .store
            .view()
            .swarm_images()
            .resolve(&request.get_ref().name)
            .map(|image| image.id.to_string());
        Ok(Response::new(FindResponse { digest: digest.unwrap_or_default() }))
    }

    async fn read(&self, request: Request<Blob>) -> Result<Response<Chunks>, Status> {
        let (reader, blob) = (caller::node_id(&request)?, request.into_inner());
        check_word("digest", &blob.digest)?;
        let mut holders = holders_for(&self.store.view(), &reader, &blob.image)?;
        if let Some(own_images) = self.own_images.as_ref().filter(|_| holders.contains(&self.own))
            && let Some(parts) = own_images.read_blob(&blob).await
        {
            let chunks = parts.map_ok(|data| Chunk { data, ..Chunk::default() });
            return Ok(Response::new(chunks.map_err(|error| Status::unavailable(error.to_string())).boxed()));
        }
        holders.shuffle(&mut rand::rng());
        let mut failure =
            Status::not_found("no node that holds it is up: start one, or push the image again");
        for holder in holders {
            match self.tunnels.read(&holder, &blob).await {
                Ok(chunks) => return Ok(Response::new(chunks)),
                Err(status) => failure = status,
            }
        }
        Err(failure)
    }

    async fn report(&self, request: Request<ReportRequest>) -> Result<Response<ReportResponse>, Status> {
        let (node, ReportRequest { digest, has_image }) = (caller::node_id(&request)?, request.into_inner());
        let recorded = self.store.update(&Actor::System, |tx| {
            let image = tx.swarm_images().get(&digest.as_str().into());
            let is_news = |holder: &Holder| (*holder == Holder::Has) != has_image;
            if let Some(image) = image.filter(|image| image.holders.get(&node).is_some_and(is_news)) {
                let mut image = SwarmImage::clone(image);
                image.holders.insert(
                    node.clone(),
                    if has_image { Holder::Has } else { Holder::Lacks { since: tx.now() } },
                );
                tx.update(image);
            }
            Ok::<_, Error>(())
        });
        recorded.await.map_err(status)?;
        Ok(Response::new(ReportResponse {}))
    }
}

impl Images {
    /// Has a holder send `blob` over a peer stream, and returns the reader's grant. Returns none if no holder can, or
    /// if this manager is one: the reader is connected to it already.
    pub async fn order(&self, reader: &NodeId, blob: &Blob) -> Result<Option<Grant>, Status> {
        check_word("digest", &blob.digest)?;
        let view = self.store.view();
        let mut holders = holders_for(&view, reader, &blob.image)?;
        if holders.contains(&self.own) {
            return Ok(None);
        }

        let reader = view.node(reader).ok_or_else(|| Error::not_found("node", reader))?;
        holders.shuffle(&mut rand::rng());
        for holder in &holders {
            let Some(holder) = view.node(holder).filter(|node| node.can(Capability::VolumeCopies)) else {
                continue;
            };
            let (for_reader, for_holder) = grants::pair(&view, reader, holder);
            let order = BlobOrder { grant: Some(for_holder), blob: Some(blob.clone()) };
            match self.tunnels.order_blob(holder, &order).await {
                Ok(()) => return Ok(Some(for_reader)),
                Err(status) => {
                    tracing::debug!(holder = holder.name(), %status, "a holder cannot send a blob");
                }
            }
        }
        Ok(None)
    }

    /// An outdated view may lack the image that has the name now.
    async fn linearize(&self) -> Result<(), Status> {
        self.store.linearize().await.map(drop).map_err(|error| status(error.into()))
    }
}

/// Returns the holders from which `reader` can get the image, if it may have it.
fn holders_for(view: &Tables, reader: &NodeId, digest: &str) -> Result<Vec<NodeId>, Error> {
    let may_read = |image: &&Arc<SwarmImage>| {
        let mut tasks = view.tasks().by_node(reader).filter(|task| !task.status.state.is_terminal());
        image.holders.contains_key(reader)
            || view.node(reader).is_some_and(|node| node.role == Role::Manager)
            || tasks.any(|task| task.swarm_images().any(|own| own == image.id.as_str()))
    };
    let image = view.swarm_images().get(&digest.into()).filter(may_read);
    let image =
        image.ok_or_else(|| Error::Denied("a worker gets only the images of its own tasks".into()))?;
    Ok(sources(view, image).map(|node| node.id.clone()).filter(|node| node != reader).collect())
}

fn check(request: PushRequest) -> Result<Pushed, Error> {
    let PushRequest { name, digest, platform, node_id, build_digest, stacks, built_for } = request;
    let platform = platform.unwrap_or_default();
    check_word("platform.architecture", &platform.architecture)?;
    check_word("platform.os", &platform.os)?;
    check_word("build_digest", &build_digest)?;
    let reference = format!("{}@{digest}", parse_tag(&name)?.with_tag()).parse();
    let reference = reference.map_err(|error: proto::model::InvalidReference| {
        Error::invalid("digest", &digest, error.to_string())
    })?;
    Ok(Pushed {
        reference,
        platform: platform.into(),
        node: node_id.into(),
        build_digest,
        owners: owners(stacks, built_for)?,
    })
}

fn owners(stacks: Vec<String>, built_for: String) -> Result<Owners, Error> {
    if !stacks.is_empty() {
        validate::limits::count("stacks", stacks.len())?;
        stacks.iter().try_for_each(|stack| validate::stack_name(stack))?;
        return Ok(Owners::Exactly(stacks.into_iter().collect()));
    }
    if built_for.is_empty() {
        return Ok(Owners::Inherited);
    }
    validate::stack_name(&built_for)?;
    Ok(Owners::Including(built_for))
}

fn parse_tag(name: &str) -> Result<ImageReference, Error> {
    match name.parse::<ImageReference>() {
        Ok(reference) if reference.digest.is_none() => Ok(reference),
        Ok(_) => Err(Error::invalid("name", name, "expected a name without a digest")),
        Err(error) => Err(Error::invalid("name", name, error.to_string())),
    }
}
