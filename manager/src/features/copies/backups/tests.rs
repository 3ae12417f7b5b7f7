//! The decisions about backups, on a store without nodes behind it.

mod checks;
mod everything;
mod expiry;
mod restores;
mod rights;

use std::time::Duration;

use proto::model::*;
use raft_store::{Store, Transaction};

use super::finisher::{Finisher, Outcome};
use super::fixtures::{backup, day, empty_backup, lost_backup, schedule, shop, target};
use super::repositories::Locks;
use super::timetable::Timetable;
use super::{coverage, lapses, saving, shadows, targets};
use crate::features::copies::operations::lifecycle;
use crate::fixtures::{node, put, store};
use crate::infra::operation::Executor as _;
use crate::infra::reconcile::{Reconciler as _, WorkItems};

fn volume(name: &str, host: u8) -> Volume {
    let mut volume = Volume { owner: Some("shop".into()), ..Volume::new(name.into(), VolumeKind::Named) };
    volume.find_on(&node(host));
    volume
}

/// `shop_a` is on a ready node, and `shop_b` on one that is down.
async fn swarm() -> Store {
    let store = store().await;
    let mut down = node(2);
    down.status.state = NodeState::Down;

    put(&store, [node(1), down]).await;
    put(&store, [volume("shop_a", 1), volume("shop_b", 2)]).await;
    put(&store, [target()]).await;
    put(&store, [schedule()]).await;
    store
}

fn trial(store: &Store) -> Transaction {
    Transaction::trial_on(store.view(), day(9))
}

/// Returns the number of actions.
fn run_timetable(tx: &mut Transaction, today: u64) -> usize {
    let actions = Timetable.plan(tx, &WorkItems::All, day(today)).actions;
    actions.iter().for_each(|action| Timetable.apply(action, day(today), tx));
    actions.len()
}

#[tokio::test]
async fn a_backup_names_what_it_cannot_save_and_saves_the_rest() {
    let store = swarm().await;
    let driver = Some(Driver { name: "plugin".into(), ..Driver::default() });
    put(&store, [Volume { driver, ..volume("shop_c", 1) }]).await;

    let backup = saving::start(&mut trial(&store), saving::draft("1".into(), shop(), "", day(9))).unwrap();
    let states = Vec::from_iter(backup.parts.iter().map(|part| &part.state));
    assert!(
        matches!(states[..], [PartState::Pending, PartState::Failed(_), PartState::LeftOut(_)]),
        "{states:?}"
    );

    for scope in [BackupScope::Stack("shpo".into()), BackupScope::Volume("shop_c".into())] {
        assert!(coverage::plan(&store.view(), &scope).is_err(), "{scope}");
    }
}

#[tokio::test]
async fn missed_times_lead_to_one_backup_and_backups_never_overlap() {
    let store = swarm().await;
    let mut tx = trial(&store);
    assert_eq!([1, 5, 5, 6].map(|today| run_timetable(&mut tx, today)), [0, 1, 0, 0]);

    let finisher =
        Finisher { tunnels: crate::infra::nodes::fixtures::tunnels(&store), store, locks: Locks::default() };
    assert!(finisher.list(&tx).is_empty());
    lifecycle::cancel_all(&mut tx, &["shop_a".into(), "shop_b".into()], "cancelled");
    let id = finisher.list(&tx).remove(0).0;
    finisher.complete(&finisher.load(&tx, &id).unwrap(), &Outcome::Finished, &mut tx);

    assert_eq!(tx.backups().get(&id).unwrap().status(), BackupStatus::Failed);
    assert_eq!(run_timetable(&mut tx, 6), 1);
}

#[tokio::test]
async fn a_shadow_stays_only_on_its_volumes_node_and_while_it_is_scheduled() {
    let store = swarm().await;
    let shadow = |id: &str, host| SideCopy {
        generation: 1,
        ..SideCopy::new(id.into(), &node(host), CopyPurpose::Shadow)
    };
    put(&store, [Volume { side_copies: vec![shadow("here", 1), shadow("moved", 2)], ..volume("shop_a", 1) }])
        .await;
    let unneeded =
        |tx: &Transaction| Vec::from_iter(shadows::unneeded(tx).iter().map(|it| it.id.to_string()));

    let mut tx = trial(&store);
    assert_eq!(unneeded(&tx), ["moved"]);
    assert!(targets::remove(&mut tx, "offsite").is_err());
    tx.remove(schedule().id);
    assert_eq!(unneeded(&tx), ["here", "moved"]);
}

#[test]
fn an_earlier_version_takes_a_lost_backup_for_a_failed_one() {
    for lost in [lost_backup(1, "AB"), Backup { state_loss: Some("it is gone".into()), ..backup(1, "AB") }] {
        let mut message = proto::backup::Backup::from(&lost);
        assert_eq!(Backup::try_from(message.clone()).unwrap(), lost);

        message.is_state_lost = false;
        message.parts.iter_mut().for_each(|part| part.lost = None);
        assert_eq!(Backup::try_from(message).unwrap().status(), BackupStatus::Incomplete);
    }
}

#[tokio::test]
async fn an_emptied_volume_is_news_until_a_manual_backup_confirms_it() {
    let store = swarm().await;
    let manual = |backup| Backup { origin: BackupOrigin::Manual, ..backup };
    let is_news = |today| !lapses::emptied(&store.view(), day(today)).is_empty();

    put(&store, [empty_backup(1, "A"), backup(2, "A")]).await;
    assert!(!is_news(2) && lapses::newly_emptied(&store.view(), &"shop_a".into()).is_some());

    put(&store, [manual(empty_backup(3, "A")), empty_backup(4, "A")]).await;
    assert!(is_news(4) && !is_news(11));
    assert!(lapses::newly_emptied(&store.view(), &"shop_a".into()).is_none());

    put(&store, [manual(empty_backup(5, "A"))]).await;
    assert!(!is_news(5));
}

#[tokio::test]
async fn a_volume_that_passes_to_another_stack_has_left_its_schedule() {
    let store = swarm().await;
    put(&store, [backup(1, "AB")]).await;
    let commands =
        || Vec::from_iter(lapses::unscheduled(&store.view()).iter().map(lapses::Unscheduled::command));
    assert!(commands().is_empty());

    put(&store, [Volume { owner: Some("store".into()), ..volume("shop_a", 1) }]).await;
    assert_eq!(
        commands(),
        ["swarmctl backup create --stack store --target offsite --schedule '@daily' --keep last=1"]
    );

    let scope = BackupScope::Stack("store".into());
    put(&store, [BackupSchedule { id: BackupScheduleId::of(&scope, "offsite"), scope, ..schedule() }]).await;
    assert!(commands().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_requests_that_record_a_volume_the_later_one_finds_it() {
    let store = swarm().await;
    let mut attempts = 0;
    let record = |tx: &mut Transaction| {
        attempts += 1;
        if attempts == 1 {
            let other = put(&store, [volume("loose", 1)]);
            tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(other));
        }
        crate::rules::volumes::edit::save(tx, volume("loose", 1));
        Ok::<_, ()>(())
    };
    store.update(&raft_store::Actor::System, record).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_sftp_target_takes_eight_jobs_at_a_time() {
    for (url, admitted) in [("sftp:me@nas.test:/srv", 8), ("/mnt/backups", 12)] {
        let mut target = target();
        target.storage.url = url.into();
        let locks = Locks::default();

        let mut permits = Vec::new();
        for repository in 0..12 {
            let name = repository.to_string();
            permits.extend(tokio::time::timeout(Duration::from_secs(1), locks.lock(&target, &name)).await);
        }
        assert_eq!(permits.len(), admitted);
    }
}
