//! Serves the node's own API on its unix socket: joining and leaving a swarm, snapshots and images.
//!
//! It only translates between messages and `membership`, `snapshot` and the engine.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use engine::Engine;
use engine::disk::Disk;
use engine::events::Events;
use engine::image::{ImageSummary, Images, RegistryAuth};
use engine::network::Networks;
use futures_util::TryStreamExt;
use futures_util::future::try_join;
use identity::UnlockKey;
use manager::features::images::Lookup;
use netdriver::Netdriver;
use proto::local::node_server::Node;
use proto::local::{
    AuditNetworkRequest, AuditNetworkResponse, ChangeAddrRequest, ChangeAddrResponse, GetStatusRequest,
    GetStatusResponse, Image, InfoRequest, InfoResponse, InitRequest, InitResponse, InspectSnapshotRequest,
    InspectSnapshotResponse, JoinRequest, JoinResponse, LeaveRequest, LeaveResponse, ListDataRequest,
    ListDataResponse, ListEventsRequest, ListEventsResponse, ListImagesRequest, ListImagesResponse,
    LoadImageRequest, LoadImageResponse, PruneImagesRequest, PruneImagesResponse, RemoveImageRequest,
    RemoveImageResponse, ResolveImageRequest, ResolveImageResponse, RestoreSnapshotRequest,
    RestoreSnapshotResponse, SaveSnapshotRequest, UnlockRequest, UnlockResponse,
};
use proto::model::SwarmImage;
use proto::network::{TraceRequest, TraceResponse};
use proto::volume::Survey;
use proto::wire::{NodeRole, Platform};
use proto::with_causes;
use tokio_util::io::StreamReader;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};
use zeroize::Zeroizing;

use crate::error::Error;
use crate::membership::Membership;
use crate::snapshot::{self, Part, Snapshots};
use crate::swarm::RestoreSettings;
use crate::{info, own_view, status, swarm_events};

/// The time in which the packet filters of this machine are read for a user, who should not have to wait for other
/// programs that hold their lock.
const FILTERS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub struct LocalApi {
    membership: Membership,
    images: Images,
    disk: Option<Disk>,
    events: Events,
    networks: Networks,
    netdriver: Arc<Netdriver>,
    machine: Arc<info::Machine>,
    snapshots: Snapshots,
}

impl LocalApi {
    pub fn new(
        membership: Membership,
        engine: &Engine,
        netdriver: Arc<Netdriver>,
        machine: Arc<info::Machine>,
        snapshots: Snapshots,
    ) -> Self {
        let images = engine.images.clone();
        let disk = engine.for_tasks.disk.clone();
        let events = engine.events.clone();
        let networks = engine.for_tasks.networks.clone();
        Self { membership, images, disk, events, networks, netdriver, machine, snapshots }
    }

    /// The obstacles that keep tasks from reaching the outside and other nodes from reaching this one, in one line each.
    async fn obstacles(&self, status: &status::Status) -> Vec<String> {
        let inbound = self.netdriver.inbound_obstacles(status.control, status.tunnel);
        let both = try_join(self.netdriver.forwarding_obstacles(), inbound);
        match tokio::time::timeout(FILTERS_TIMEOUT, both).await {
            Ok(Ok((forwarding, inbound))) => [forwarding, inbound].concat(),
            Ok(Err(error)) => vec![error.to_string()],
            Err(_) => vec![format!(
                "the packet filters of this machine were not read within {} s: they may drop the packets of tasks",
                FILTERS_TIMEOUT.as_secs()
            )],
        }
    }
}

impl Part for InspectSnapshotRequest {
    fn into_data(self) -> Vec<u8> {
        self.data
    }
}

impl Part for RestoreSnapshotRequest {
    fn into_data(self) -> Vec<u8> {
        self.data
    }
}

fn nothing_sent() -> Status {
    Status::invalid_argument("nothing was sent")
}

#[compile_once::async_trait]
impl Node for LocalApi {
    type SaveSnapshotStream = snapshot::Parts;

    async fn init(&self, request: Request<InitRequest>) -> Result<Response<InitResponse>, Status> {
        let node_id = self.membership.init(request.into_inner()).await?;
        Ok(Response::new(InitResponse { node_id: node_id.into() }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let (node_id, role) = self.membership.join(request.into_inner()).await?;
        Ok(Response::new(JoinResponse { node_id: node_id.into(), role: NodeRole::from(role).into() }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let key =
            Zeroizing::new(request.into_inner().unlock_key).parse::<UnlockKey>().map_err(Error::from)?;
        self.membership.unlock(key).await?;
        Ok(Response::new(UnlockResponse {}))
    }

    async fn change_addr(
        &self,
        request: Request<ChangeAddrRequest>,
    ) -> Result<Response<ChangeAddrResponse>, Status> {
        self.membership.change_addr(request.into_inner()).await?;
        Ok(Response::new(ChangeAddrResponse {}))
    }

    async fn leave(&self, request: Request<LeaveRequest>) -> Result<Response<LeaveResponse>, Status> {
        self.membership.leave(request.into_inner().force).await?;
        Ok(Response::new(LeaveResponse {}))
    }

    async fn list_data(&self, _: Request<ListDataRequest>) -> Result<Response<ListDataResponse>, Status> {
        let Some(disk) = &self.disk else { return Ok(Response::new(ListDataResponse::default())) };
        let inventory = disk.inventory(&Survey::default()).await;
        let inventory = inventory.map_err(|error| Status::internal(with_causes(&error)))?;
        Ok(Response::new(ListDataResponse { inventory }))
    }

    async fn info(&self, request: Request<InfoRequest>) -> Result<Response<InfoResponse>, Status> {
        let status = self.membership.status();
        let mut info = self.machine.describe(&status).await;
        if !request.get_ref().skip_packet_filters {
            info.warnings.extend(self.obstacles(&status).await);
        }
        Ok(Response::new(info))
    }

    async fn audit_network(
        &self,
        _: Request<AuditNetworkRequest>,
    ) -> Result<Response<AuditNetworkResponse>, Status> {
        let networks = self.membership.networks()?;
        let mended = networks.audit().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(AuditNetworkResponse { mended, network_mended: networks.mended() }))
    }

    async fn get_status(&self, _: Request<GetStatusRequest>) -> Result<Response<GetStatusResponse>, Status> {
        let status = self.membership.status();
        status.node_id.as_ref().ok_or(Error::NotAMember)?;
        let subtractions = self.networks.subtractions().await;
        Ok(Response::new(own_view::status(&status, &self.machine.hostname, &subtractions, SystemTime::now())))
    }

    async fn trace(&self, request: Request<TraceRequest>) -> Result<Response<TraceResponse>, Status> {
        let own = self.membership.status().node_id.ok_or(Error::NotAMember)?;
        own_view::trace(&self.networks, &own, &self.machine.hostname, request.get_ref())
            .await
            .map(Response::new)
    }

    async fn load_image(
        &self,
        request: Request<Streaming<LoadImageRequest>>,
    ) -> Result<Response<LoadImageResponse>, Status> {
        let parts = request.into_inner().map_ok(|part| io::Cursor::new(part.data)).map_err(io::Error::other);
        let archive = StreamReader::new(Box::pin(parts));
        let names = self.images.load_named(Box::new(archive)).await.map_err(refused)?;
        Ok(Response::new(LoadImageResponse { names }))
    }

    async fn save_snapshot(
        &self,
        request: Request<SaveSnapshotRequest>,
    ) -> Result<Response<snapshot::Parts>, Status> {
        let store = self.membership.store()?;
        let passphrase = Zeroizing::new(request.into_inner().passphrase);
        Ok(Response::new(self.snapshots.save(store, passphrase).await))
    }

    async fn inspect_snapshot(
        &self,
        request: Request<Streaming<InspectSnapshotRequest>>,
    ) -> Result<Response<InspectSnapshotResponse>, Status> {
        let mut rest = request.into_inner();
        let first = rest.message().await?.ok_or_else(nothing_sent)?;
        let passphrase = zeroize::Zeroizing::new(first.passphrase);
        let backup = self.snapshots.read(passphrase.clone(), first.data, rest).await?;
        Ok(Response::new(snapshot::describe(&backup, &passphrase)))
    }

    async fn restore_snapshot(
        &self,
        request: Request<Streaming<RestoreSnapshotRequest>>,
    ) -> Result<Response<RestoreSnapshotResponse>, Status> {
        let mut rest = request.into_inner();
        let first = rest.message().await?.ok_or_else(nothing_sent)?;
        let mut settings = RestoreSettings::read(&first, &self.netdriver).await?;
        let purpose = first.purpose();

        let passphrase = zeroize::Zeroizing::new(first.passphrase);
        let backup = self.snapshots.read(passphrase.clone(), first.data, rest).await?;
        settings.recovery = manager::features::copies::recovery::plan(&backup.view(), &passphrase, purpose)?;

        let node_id = self.membership.restore(settings, backup).await?;
        Ok(Response::new(RestoreSnapshotResponse { node_id: node_id.into() }))
    }

    async fn list_images(
        &self,
        _: Request<ListImagesRequest>,
    ) -> Result<Response<ListImagesResponse>, Status> {
        let images = self.images.names().await.map_err(refused)?;
        Ok(Response::new(ListImagesResponse { images: images.into_iter().map(to_wire).collect() }))
    }

    async fn remove_image(
        &self,
        request: Request<RemoveImageRequest>,
    ) -> Result<Response<RemoveImageResponse>, Status> {
        let RemoveImageRequest { image, force } = request.into_inner();
        self.images.remove_names(&image, force).await.map_err(refused)?;
        Ok(Response::new(RemoveImageResponse {}))
    }

    async fn prune_images(
        &self,
        request: Request<PruneImagesRequest>,
    ) -> Result<Response<PruneImagesResponse>, Status> {
        let removed = self.images.prune_names(request.into_inner().all).await;
        let removed = removed.map_err(refused)?.into_iter().map(to_wire).collect();
        Ok(Response::new(PruneImagesResponse { removed }))
    }

    async fn list_events(
        &self,
        _: Request<ListEventsRequest>,
    ) -> Result<Response<ListEventsResponse>, Status> {
        Ok(Response::new(ListEventsResponse { events: swarm_events::recent(&self.events) }))
    }

    async fn resolve_image(
        &self,
        request: Request<ResolveImageRequest>,
    ) -> Result<Response<ResolveImageResponse>, Status> {
        let registry = Box::pin(ask_registry(&self.images, request.get_ref()));
        let answer = match self.membership.store().ok() {
            Some(store) => Lookup::of(&request).resolve(&store, registry).await,
            None => registry.await,
        };
        answer.map(Response::new)
    }
}

async fn ask_registry(
    images: &Images,
    request: &ResolveImageRequest,
) -> Result<ResolveImageResponse, Status> {
    let auth = RegistryAuth::parse(&request.registry_auth).map_err(refused)?;
    if request.digest_only {
        let digest = images.newest_digest(&request.image, auth.as_ref()).await.map_err(failed_lookup)?;
        return Ok(ResolveImageResponse { digest, platforms: Vec::new() });
    }

    let image = images.resolve(&request.image, auth.as_ref()).await.map_err(failed_lookup)?;
    // The managers know no variants.
    let platforms =
        BTreeSet::from_iter(image.platforms.into_iter().map(|platform| (platform.architecture, platform.os)));
    let platforms = platforms.into_iter().map(|(architecture, os)| Platform { architecture, os }).collect();
    Ok(ResolveImageResponse { digest: image.digest, platforms })
}

fn to_wire(image: ImageSummary) -> Image {
    Image {
        name: image.name().to_owned(),
        digest: image.digest,
        size_bytes: i64::try_from(image.size_bytes).unwrap_or(i64::MAX),
        created_at: image.created.map(SystemTime::into),
    }
}

fn failed_lookup(error: engine::Error) -> Status {
    let yes = MetadataValue::from_static("yes");
    let mark = match error {
        engine::Error::Reference { .. } => return Status::invalid_argument(error.to_string()),
        engine::Error::Denied { .. } => Some((SwarmImage::DENIED_BY_REGISTRY, yes)),
        engine::Error::NoSuchImage { .. } => Some((SwarmImage::UNKNOWN_TO_REGISTRY, yes)),
        engine::Error::Busy { pause, .. } => {
            Some((SwarmImage::REGISTRY_IS_BUSY, pause.map_or(yes, |pause| pause.as_secs().into())))
        }
        _ => None,
    };
    let mut status = refused(error);
    if let Some((mark, value)) = mark {
        status.metadata_mut().insert(mark, value);
    }
    status
}

fn refused(error: engine::Error) -> Status {
    Status::internal(with_causes(&error))
}
