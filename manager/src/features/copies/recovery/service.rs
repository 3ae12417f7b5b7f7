//! Serves the steps of `swarmctl backup recover`. Each reads from the store what is left to do.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use proto::capabilities::Capability;
use proto::model::{
    Annotations, Backup, BackupTarget, DataId, DataKind, DataObject, DataSpec, Holder, Meta, NodeState,
    Sensitive, SwarmImage,
};
use proto::recovery::{LoadImageRequest, Report, StepRequest, UseStorageRequest, recoveries_server};
use raft_store::{Actor, Store, Tables, Transaction};
use tokio::time::timeout;
use tokio_util::io::ReaderStream;
use tonic::{Request, Response, Status};

use super::{hindsight, report, restores, succession};
use crate::error::{Error, status};
use crate::features::copies::backups::repositories::Access;
use crate::features::copies::backups::{catalog, swarm_state, targets};
use crate::features::images::Images;
use crate::infra::caller;
use crate::infra::store_wait::until_found;
use crate::rules::validate;
use crate::rules::volumes::losses::{self, Losses};

const INVENTORY_TIMEOUT: Duration = Duration::from_mins(2);
const PIPE_BYTES: usize = 256 << 10;

pub struct Recoveries {
    pub store: Store,
    pub images: Arc<Images>,
}

#[compile_once::async_trait]
impl recoveries_server::Recoveries for Recoveries {
    async fn use_storage(&self, request: Request<UseStorageRequest>) -> Result<Response<Report>, Status> {
        self.step(&caller::actor(&request), &|tx| use_storage(tx, request.get_ref())).await
    }

    async fn replace_nodes(&self, request: Request<StepRequest>) -> Result<Response<Report>, Status> {
        let actor = caller::actor(&request);
        let lost = Vec::from_iter(Losses::require(&self.store.view())?.nodes().map(|node| node.id.clone()));

        // The tasks of all nodes would not fit into one entry of the log.
        for node in lost {
            let give_up = |tx: &mut Transaction| {
                if Losses::require(tx)?.has_node(&node) {
                    succession::give_up(tx, &node);
                }
                Ok(Vec::new())
            };
            self.step(&actor, &give_up).await?;

            if Losses::require(&self.store.view())?.has_node(&node) {
                let reason = "it has not returned since the recovery began";
                tracing::info!(%node, reason, "gave up a node, and removed its tasks");
            }
        }
        self.step(&actor, &succession::replace_nodes).await
    }

    async fn load_image(&self, request: Request<LoadImageRequest>) -> Result<Response<Report>, Status> {
        let digest = request.get_ref().digest.as_str();
        let find = |view: &Tables| {
            let image = view.swarm_images().get(&digest.into()).map(|image| SwarmImage::clone(image));
            image.ok_or_else(|| Error::not_found("the swarm's image", digest))
        };

        let view = self.store.view();
        self.load(&view, &find(&view)?).await?;

        let record = |tx: &mut Transaction| {
            let image = find(tx)?;
            tx.update(SwarmImage { holders: [(self.images.own.clone(), Holder::Has)].into(), ..image });
            Ok(Vec::new())
        };
        self.step(&caller::actor(&request), &record).await
    }

    async fn restore_volumes(&self, request: Request<StepRequest>) -> Result<Response<Report>, Status> {
        let listed = until_found(&self.store, |view| check_inventories(view).ok());
        if timeout(INVENTORY_TIMEOUT, listed).await.is_err() {
            check_inventories(&self.store.view())?;
        }

        // A damaged catalog must not keep the volumes away. The last step reports it.
        let catalog = self.catalog().await.unwrap_or_default();
        let start = |tx: &mut Transaction| {
            Ok([hindsight::adopt_verdicts(tx, &catalog), restores::start(tx)?].concat())
        };
        self.step(&caller::actor(&request), &start).await
    }

    async fn finish(&self, request: Request<StepRequest>) -> Result<Response<Report>, Status> {
        let catalog = self.catalog().await;
        let finish = |tx: &mut Transaction| {
            let losses = Losses::require(tx)?;
            let mut report = report::result(losses);
            if report.obstacles.is_empty() && !losses.recovery.is_rehearsal {
                losses::record(tx, None);
                report.notes.extend(match &catalog {
                    Ok(catalog) => hindsight::adopt_later_backups(tx, catalog),
                    Err(error) => Some(format!("Later backups and verifications are unknown: {error}")),
                });
            }
            Ok(report)
        };
        self.store.update(&caller::actor(&request), finish).await.map(Response::new).map_err(status)
    }
}

/// A transaction that returns its notes for the user.
type Step<'a> = dyn Fn(&mut Transaction) -> Result<Vec<String>, Error> + Sync + 'a;

impl Recoveries {
    async fn step(&self, actor: &Actor, step: &Step<'_>) -> Result<Response<Report>, Status> {
        let notes = self.store.update(actor, step).await.map_err(status)?;
        // The notes say which nodes, volumes and credentials were replaced, and why.
        notes.iter().for_each(|note| tracing::info!("recovery: {note}"));
        Ok(Response::new(report::progress(Losses::require(&self.store.view())?, notes)))
    }

    async fn catalog(&self) -> Result<Vec<Backup>, Error> {
        let view = self.store.view();
        Box::pin(catalog::read_own(&view, &Losses::require(&view)?.recovery.target)).await
    }

    async fn load(&self, view: &Tables, image: &SwarmImage) -> Result<(), Error> {
        let Some(own_images) = &self.images.own_images else {
            return Err(Error::Precondition("this manager has no image store".into()));
        };
        let target = targets::find(view, &Losses::require(view)?.recovery.target)?;
        let repository = Access::of(view, target)?.open(restic::SWARM_REPOSITORY);

        let snapshots = repository.snapshots().await?;
        let Some(snapshot) = snapshots.iter().find(|it| it.has_tag(&swarm_state::image_tag(&image.id)))
        else {
            return Err(Error::Precondition("no backup has it".into()));
        };

        let (writer, reader) = tokio::io::duplex(PIPE_BYTES);
        let archive = ReaderStream::with_capacity(reader, PIPE_BYTES).boxed();
        let dump = async { Ok(repository.dump_into(&snapshot.id, swarm_state::IMAGE_FILE, writer).await?) };
        let load = async { own_images.load(&image.repository, archive).await.map_err(Error::Precondition) };
        tokio::try_join!(dump, load).map(drop)
    }
}

/// A node that has returned may have newer data than any backup.
fn check_inventories(view: &Tables) -> Result<(), Error> {
    let mut due = view.nodes().iter().filter(|it| it.owes_inventory && it.can(Capability::VolumeObjects));
    match due.find(|node| node.status.state == NodeState::Ready) {
        Some(node) => {
            Err(Error::Precondition(format!("node {} has not listed its volumes yet", node.name())))
        }
        None => Ok(()),
    }
}

/// The bucket may be a copy at another address, and the lost swarm's keys may have been revoked.
fn use_storage(tx: &mut Transaction, request: &UseStorageRequest) -> Result<Vec<String>, Error> {
    let mut target = BackupTarget::clone(targets::find(tx, &Losses::require(tx)?.recovery.target)?);
    target.storage = request.storage.clone().unwrap_or_default();

    let mut notes = Vec::new();
    let stored = target.secret.as_ref().and_then(|name| tx.data_objects().by_name(DataKind::Secret, name));
    if request.credentials.is_empty() {
        target.secret = None;
    } else if stored.is_none_or(|secret| *secret.spec.data.expose() != request.credentials) {
        // Services may use the old secret too.
        let name = create_secret(tx, &request.credentials)?;
        notes.push(format!("The new secret {name} holds the credentials of target {}.", target.name));
        target.secret = Some(name);
    }

    Access::of(tx, &target)?;
    tx.update(target);
    Ok(notes)
}

fn create_secret(tx: &mut Transaction, data: &[u8]) -> Result<String, Error> {
    let name = format!("backup-credentials-{:08x}", rand::random::<u32>());
    let spec = DataSpec {
        kind: DataKind::Secret,
        annotations: Annotations { name: name.clone(), ..Annotations::default() },
        data: Arc::new(Sensitive::new(data.to_vec())),
        is_template: false,
    };
    validate::new_data(&spec)?;

    let id = DataId::from_random(rand::random());
    tx.create(DataObject {
        origin: id.clone(),
        id,
        meta: Meta::default(),
        spec,
        revision: 1,
        is_retired: false,
    });
    Ok(name)
}
