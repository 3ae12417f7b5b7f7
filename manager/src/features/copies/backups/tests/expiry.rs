//! The backups that a schedule keeps.

use proto::model::*;

use super::{run_timetable, swarm, trial, volume};
use crate::features::copies::backups::finisher::{Finisher, Outcome};
use crate::features::copies::backups::fixtures::{backup, day, empty_backup, lost_backup, schedule, target};
use crate::features::copies::backups::repositories::Locks;
use crate::features::copies::backups::{journal, retention};
use crate::fixtures::{put, store};
use crate::infra::operation::Executor as _;

#[tokio::test]
async fn retention_touches_only_its_own_schedule_and_no_read_only_target() {
    let store = swarm().await;
    let others = [BackupOrigin::Manual, BackupOrigin::Imported, BackupOrigin::Schedule("other".into())];
    put(&store, (1..).zip(others).map(|(day, origin)| Backup { origin, ..backup(day, "A") })).await;
    put(&store, [backup(4, "A"), backup(5, "A")]).await;
    assert_eq!(retention::expired_after(&store.view(), &backup(5, "A")), [BackupId::from("4")]);

    put(&store, [BackupTarget { is_read_only: true, ..target() }]).await;
    assert!(retention::expired_after(&store.view(), &backup(5, "A")).is_empty());
    assert_eq!(run_timetable(&mut trial(&store), 9), 0);
}

#[tokio::test]
async fn the_last_data_of_a_deleted_emptied_or_recreated_volume_stays() {
    let store = store().await;
    let since = |created_at| Meta { created_at, ..Meta::default() };

    for (volume_created_on, newest, expected) in [
        (1, backup(3, "AB"), "21"),
        (1, backup(3, "A"), "1"),
        (1, empty_backup(3, "AB"), "1"),
        (3, backup(3, "AB"), "1"),
    ] {
        let mut tx = trial(&store);
        tx.create(Volume { meta: since(day(volume_created_on)), ..volume("shop_a", 1) });
        for backup in [backup(1, "AB"), backup(2, "AB"), newest] {
            tx.create(Backup { meta: since(backup.started_at), ..backup });
        }

        let expired = retention::expired_under(&tx, &schedule().id, &schedule().spec);
        assert_eq!(String::from_iter(expired.iter().map(BackupId::as_str)), expected);
    }
}

#[tokio::test]
async fn a_lost_backup_neither_counts_nor_expires() {
    let store = swarm().await;
    put(&store, [lost_backup(1, "A"), backup(2, "A"), backup(3, "A"), lost_backup(4, "A")]).await;
    assert_eq!(retention::expired_after(&store.view(), &backup(4, "A")), [BackupId::from("2")]);
}

#[tokio::test]
async fn a_backup_displaces_none_for_a_day_after_the_clock_has_jumped() {
    let store = swarm().await;
    put(&store, [backup(1, "A"), backup(31, "A")]).await;

    for (today, expired) in [(31, 0), (32, 1)] {
        let gaps = vec![TimeGap { from: day(1), to: day(31) }];
        put(&store, [Timeline { gaps, ..Timeline::starting_at(day(today)) }]).await;
        assert_eq!(retention::expired_after(&store.view(), &backup(31, "A")).len(), expired);
    }
}

#[tokio::test]
async fn each_expiry_deletion_and_loss_is_logged_with_its_reason() {
    let store = swarm().await;
    put(&store, [backup(1, "A"), Backup { state: BackupState::Running, ..backup(2, "A") }]).await;
    let mut tx = trial(&store);
    let finisher =
        Finisher { tunnels: crate::infra::nodes::fixtures::tunnels(&store), store, locks: Locks::default() };
    finisher.complete(&finisher.load(&tx, &"2".into()).unwrap(), &Outcome::Finished, &mut tx);

    let good = backup(1, "A");
    let lost = lost_backup(1, "A");
    let expired = tx.backups().get(&"1".into()).unwrap().as_ref();
    let expiry = "it has expired: the schedule stack/shop@offsite keeps last=1";
    for (before, after, event, reason) in [
        (&good, Some(expired), "a backup will be deleted", expiry),
        (expired, None, "a backup is pruned", expiry),
        (&good, Some(&lost), "a backup is lost", "volume shop_a: it is gone"),
        (&lost, Some(&good), "what a backup had lost is back", "volume shop_a: it is gone"),
        (&lost, Some(&backup(1, "a")), "what a backup has lost is given up", "volume shop_a: it is gone"),
    ] {
        assert_eq!(journal::event(before, after), Some((event, reason.into())));
    }
    assert_eq!(journal::event(&lost, Some(&lost)), None);
}
