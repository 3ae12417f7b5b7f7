//! The checker, the pruner and a reset, with the machine's restic on a folder.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::copy::Command;
use proto::model::*;
use raft_store::{Actor, Store, Tables};
use restic::{STATE_FILE, STATE_TAG, SWARM_REPOSITORY, backup_tag};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::features::copies::backups::fixtures::{backup, target};
use crate::features::copies::backups::inspection::{self, Inspector, Unprovided};
use crate::features::copies::backups::pruner::Pruner;
use crate::features::copies::backups::repositories::{Access, Locks, RepositoryId};
use crate::features::copies::backups::target_setup::Setup;
use crate::features::copies::backups::{catalog, checker, records};
use crate::features::copies::operations::link::{Link, Transport};
use crate::fixtures::{put, remove, store};
use crate::infra::nodes::requests::Events;
use crate::infra::operation;
use crate::infra::reconcile::LeaderContext;
use crate::infra::store_wait::until_found;

struct NoNodes;

#[compile_once::async_trait]
impl Transport for NoNodes {
    async fn command(&self, _: &NodeId, _: &Command) -> Result<Events, Status> {
        Err(Status::unavailable("the swarm has no nodes"))
    }
}

struct Swarm {
    context: LeaderContext,
    link: Link,
    locks: Locks,
    access: Access,
    /// The folder of the recovery key.
    folder: PathBuf,
}

impl Swarm {
    async fn run(story: impl AsyncFnOnce(&Self)) {
        let scratch = tempfile::tempdir().unwrap();
        let mut target = target();
        target.storage.url = scratch.path().display().to_string();
        target.check.examined_at = Some(SystemTime::now());

        let store = store().await;
        let access = Access::of(&store.view(), &target).unwrap();
        access.open(SWARM_REPOSITORY).init().await.unwrap();
        put(&store, [target]).await;

        let term = store.leadership().borrow().leading.unwrap();
        let link = Link::new(store.clone(), Arc::new(NoNodes));
        let locks = Locks::default();
        let pruner = Pruner { store: store.clone(), link: link.clone(), locks: locks.clone() };
        let context =
            LeaderContext { clock: store.clock(), store, term, term_ended: CancellationToken::new() };
        let folder = scratch.path().join(access.locate().folder);

        let swarm = Self { context: context.clone(), link, locks: locks.clone(), access, folder };
        tokio::select! {
            () = Box::pin(story(&swarm)) => {}
            () = Box::pin(checker::run(context.clone(), locks)) => unreachable!(),
            () = Box::pin(operation::run(context, pruner)) => unreachable!(),
        }
    }

    const fn store(&self) -> &Store {
        &self.context.store
    }

    fn setup(&self) -> Setup<'_> {
        Setup { store: self.store(), link: &self.link, actor: Actor::System }
    }

    fn inspector(&self) -> Inspector<'_> {
        Inspector::new(self.store(), self.context.term, &self.locks, "offsite").unwrap()
    }

    async fn provide(&self) -> Result<RepositoryId, String> {
        match Box::pin(self.inspector().provide(&"shop_a".into())).await {
            Ok(()) => Ok(RepositoryId::current(&self.inspector().stored_target(), &"shop_a".into())),
            Err(Unprovided::Refused(failure)) => Err(failure.to_string()),
            Err(Unprovided::Unknown(failure)) => panic!("{failure}"),
        }
    }

    /// Does what a node and the finisher would do. Returns the file of the volume's snapshot.
    async fn back_up(&self, number: u64) -> PathBuf {
        let id = self.provide().await.unwrap();
        let tag = backup_tag(&number.to_string());
        let repository = self.access.open(&id.name());
        let saved = repository.backup_bytes("row", b"one", &[&tag]).await.unwrap().snapshot_id;
        self.access
            .open(SWARM_REPOSITORY)
            .backup_bytes(STATE_FILE, b"state", &[STATE_TAG, &tag])
            .await
            .unwrap();

        let mut backup = backup(number, "A");
        let snapshot =
            BackupSnapshot { id: saved.clone(), ..backup.parts[0].recorded_snapshot().unwrap().clone() };
        backup.parts[0].state = PartState::Saved(snapshot);
        backup.parts[0].repository = id.number();
        put(self.store(), [backup]).await;

        let mut files =
            fs::read_dir(self.folder.join(id.name()).join("snapshots")).unwrap().map(Result::unwrap);
        files.find(|file| file.file_name().to_string_lossy().starts_with(&saved)).unwrap().path()
    }

    async fn check(&self) -> String {
        Box::pin(self.setup().check("offsite")).await.unwrap().losses.join("\n")
    }

    async fn reset(&self) -> u32 {
        Box::pin(self.setup().reset("offsite")).await.unwrap().lost_backups
    }

    /// The oldest first.
    fn statuses(&self) -> String {
        let view = self.store().view();
        Vec::from_iter(view.backups().newest_first().iter().rev().map(|it| it.status().to_string())).join(" ")
    }

    async fn until(&self, what: &str, holds: impl Fn(&Tables) -> bool) {
        let found = until_found(self.store(), |view| holds(view).then_some(()));
        tokio::time::timeout(Duration::from_mins(10), found).await.expect(what);
    }
}

#[tokio::test]
async fn what_leaves_the_storage_is_lost_until_it_comes_back_or_is_given_up() {
    Swarm::run(async |swarm| {
        let snapshot = swarm.back_up(1).await;
        swarm.back_up(2).await;
        let aside = swarm.folder.with_file_name("aside");

        fs::rename(&snapshot, &aside).unwrap();
        assert!(swarm.check().await.contains("backup 1 is lost: volume shop_a: its snapshot is gone"));
        assert_eq!(swarm.statuses(), "lost complete");
        fs::rename(&aside, &snapshot).unwrap();

        // A missing mount: a backup notices it and creates nothing, and the marks go when it is back.
        fs::rename(&swarm.folder, &aside).unwrap();
        assert!(swarm.provide().await.unwrap_err().contains("swarmctl backup target reset offsite"));
        assert_eq!(swarm.statuses(), "lost lost");
        assert!(!swarm.folder.exists());
        fs::rename(&aside, &swarm.folder).unwrap();
        assert_eq!(swarm.check().await, "");
        assert_eq!(swarm.statuses(), "complete complete");

        fs::remove_dir_all(swarm.folder.join("volumes/shop_a")).unwrap();
        swarm.back_up(3).await;
        assert_eq!(swarm.statuses(), "lost lost complete");

        // The folder hides the last backup's volume until the reset, which must not give that up.
        fs::remove_dir_all(swarm.folder.join(SWARM_REPOSITORY)).unwrap();
        assert_eq!(swarm.reset().await, 3);
        assert_eq!(swarm.statuses(), "incomplete");
        assert!(swarm.store().view().backups().iter().all(|backup| backup.saved().count() == 1));
    })
    .await;
}

#[tokio::test]
async fn backups_return_with_a_storage_that_was_reset_while_it_was_not_mounted() {
    Swarm::run(async |swarm| {
        swarm.back_up(1).await;
        catalog::refresh(swarm.store(), &swarm.locks, "offsite").await.unwrap();
        let aside = swarm.folder.with_file_name("aside");

        fs::rename(&swarm.folder, &aside).unwrap();
        let backup = Backup::clone(swarm.store().view().backups().get(&"1".into()).unwrap());
        let loss = inspection::unrecorded_loss(&swarm.store().view(), &backup, &[&"shop_a".into()]).await;
        assert_eq!(loss.unwrap(), "backup 1 has lost shop_a: its repository is gone from the storage");
        assert_eq!(swarm.reset().await, 1);
        assert_eq!(swarm.statuses(), "");

        fs::remove_dir_all(&swarm.folder).unwrap();
        fs::rename(&aside, &swarm.folder).unwrap();
        // The next backup's catalog does not list it.
        catalog::refresh(swarm.store(), &swarm.locks, "offsite").await.unwrap();
        assert_eq!(swarm.check().await, "");
        assert_eq!(swarm.statuses(), "complete");
    })
    .await;
}

#[tokio::test]
async fn a_prune_deletes_no_catalog_before_the_store_knows_its_backups() {
    Swarm::run(async |swarm| {
        swarm.back_up(1).await;
        catalog::refresh(swarm.store(), &swarm.locks, "offsite").await.unwrap();
        remove(swarm.store(), &BackupId::from("1")).await;
        catalog::refresh(swarm.store(), &swarm.locks, "offsite").await.unwrap();

        put(swarm.store(), [BackupTarget { new_catalogs: 32, ..swarm.inspector().stored_target() }]).await;
        swarm.until("the prune", |view| view.backup_targets().iter().all(|it| it.new_catalogs == 0)).await;
        assert_eq!(swarm.statuses(), "complete");
        assert_eq!(catalog::read_own(&swarm.store().view(), "offsite").await.unwrap().len(), 1);
    })
    .await;
}

#[tokio::test]
async fn a_damaged_repository_gets_a_successor_and_blocks_nothing() {
    Swarm::run(async |swarm| {
        // An interrupted `init` has left its key.
        swarm.access.open("volumes/shop_a").init().await.unwrap();
        fs::remove_file(swarm.folder.join("volumes/shop_a/config")).unwrap();
        assert!(swarm.back_up(1).await.starts_with(swarm.folder.join("volumes.2/shop_a")));

        // No listing shows that the data is gone, but a failed download has the leader look closer.
        fs::remove_dir_all(swarm.folder.join("volumes.2/shop_a/data")).unwrap();
        let part = records::part(&swarm.store().view(), &"1".into(), &"shop_a".into()).unwrap().clone();
        Box::pin(swarm.inspector().after_download(&"1".into(), &part, Some("no such file"))).await.unwrap();
        assert_eq!(swarm.statuses(), "lost");
        assert!(swarm.back_up(2).await.starts_with(swarm.folder.join("volumes.3/shop_a")));

        let remove = |tx: &mut raft_store::Transaction| {
            records::mark_for_removal(tx, &"1".into(), "a test");
            Ok::<_, ()>(())
        };
        swarm.store().update(&Actor::System, remove).await.unwrap();
        swarm.until("the prune", |view| view.backups().get(&"1".into()).is_none()).await;
        assert_eq!(swarm.check().await, "");
    })
    .await;
}

#[tokio::test]
async fn old_catalogs_go_and_a_backup_that_a_catalog_has_dropped_is_no_loss() {
    operation::repetition::exempt_this_test();
    Swarm::run(async |swarm| {
        let target = swarm.inspector().stored_target();
        let repository = swarm.access.open(SWARM_REPOSITORY);
        put(swarm.store(), [backup(2, "a")]).await;
        let listed = catalog::of(&swarm.store().view(), &target);
        catalog::write(&repository, &target, &listed, SystemTime::now()).await.unwrap();

        put(swarm.store(), [BackupTarget { new_catalogs: 32, ..target }]).await;
        swarm.until("the prune", |view| view.backup_targets().iter().all(|it| it.new_catalogs == 0)).await;
        assert_eq!(repository.snapshot_ids().await.unwrap().len(), 1);

        // The storage has neither of them, but the catalog is too old to know the second.
        put(swarm.store(), [backup(1, "A"), backup(3, "A")]).await;
        swarm.check().await;
        assert_eq!(swarm.statuses(), "failed lost");
    })
    .await;
}

/// A storage that is not mounted needs no restic, so the time can be paused.
#[tokio::test(start_paused = true)]
async fn the_leader_checks_by_itself_and_writes_only_news() {
    let store = store().await;
    let mut target = target();
    target.check.examined_at = Some(SystemTime::now() - Duration::from_hours(1));
    put(&store, [target]).await;
    put(&store, [backup(1, "A")]).await;

    let term = store.leadership().borrow().leading.unwrap();
    let context = LeaderContext {
        store: store.clone(),
        term,
        clock: store.clock(),
        term_ended: CancellationToken::new(),
    };
    let story = async {
        until_found(&store, |view| view.backups().iter().all(|it| it.saved().next().is_none()).then_some(()))
            .await;
        let index = store.view().index();
        tokio::time::sleep(Duration::from_mins(30)).await;
        assert_eq!(store.view().index(), index);
        assert!(store.view().backup_targets().iter().all(|target| target.check.is_empty));
    };
    tokio::select! {
        () = story => {}
        () = Box::pin(checker::run(context, Locks::default())) => unreachable!(),
    }
}
