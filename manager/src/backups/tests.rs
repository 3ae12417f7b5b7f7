//! The decisions about backups, on a store without nodes behind it.

mod checks;

use std::sync::Arc;
use std::time::Duration;

use proto::backup::verification::Verdict;
use proto::model::*;
use proto::volume::{InventoryItem, Report};
use raft_store::{Store, Transaction};

use super::finisher::Finisher;
use super::fixtures::{backup, bad_backup, day, empty_backup, lost_backup, schedule, shop, target};
use super::repositories::Locks;
use super::restore_plan::{self, Order};
use super::timetable::Timetable;
use super::{coverage, journal, lapses, records, restoring, retention, saving, schedules, shadows, targets};
use crate::fixtures::{node, node_id, put, remove, service, store};
use crate::loops::operation::Executor as _;
use crate::loops::reconcile::{Reconciler as _, WorkItems};
use crate::security::rights::Check;
use crate::volumes::operations::lifecycle;
use crate::volumes::survey::Survey;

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
async fn a_backup_of_everything_names_the_data_that_only_nodes_know() {
    let store = swarm().await;
    let item = |name: &str, container: &str| InventoryItem {
        name: name.into(),
        container: container.into(),
        ..InventoryItem::default()
    };
    let report = Report { inventory: vec![item("shop_a", ""), item("notes", "lone")], ..Report::default() };
    let survey =
        Survey { reports: [(node_id(1), report)].into(), failures: [(node_id(2), "is down".into())].into() };

    let mut tx = trial(&store);
    let mut parts =
        saving::start(&mut tx, saving::draft("1".into(), BackupScope::Everything, "", day(9))).unwrap().parts;
    parts.extend(coverage::uncovered(&tx, &survey, &parts));
    assert_eq!(
        Vec::from_iter(parts.iter().filter_map(BackupPart::omission)),
        [
            "notes@host1 is left out: it belongs to the standalone container lone",
            "unlisted@host2 is left out: its node is down, and may have further data",
        ]
    );
    assert_eq!(coverage::uncovered(&tx, &survey, &parts), [], "a repeated attempt adds nothing");
}

#[tokio::test]
async fn missed_times_lead_to_one_backup_and_backups_never_overlap() {
    let store = swarm().await;
    let mut tx = trial(&store);
    assert_eq!([1, 5, 5, 6].map(|today| run_timetable(&mut tx, today)), [0, 1, 0, 0]);

    let finisher =
        Finisher { tunnels: crate::nodes::fixtures::tunnels(&store), store, locks: Locks::default() };
    assert!(finisher.list(&tx).is_empty());
    lifecycle::cancel_all(&mut tx, &["shop_a".into(), "shop_b".into()], "cancelled");
    let id = finisher.list(&tx).remove(0).0;
    finisher.complete(&finisher.load(&tx, &id).unwrap(), &(), &mut tx);

    assert_eq!(tx.backups().get(&id).unwrap().status(), BackupStatus::Failed);
    assert_eq!(run_timetable(&mut tx, 6), 1);
}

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

#[tokio::test]
async fn a_restore_takes_the_newest_backup_with_all_of_its_scope() {
    let store = swarm().await;
    put(&store, [backup(1, "AB"), backup(2, "Ab"), backup(3, "ab")]).await;
    put(&store, [Volume { owner: Some("blog".into()), ..volume("blog_a", 1) }]).await;
    let outcome = |order| match restore_plan::plan(&store.view(), &order, day(9)) {
        Ok(plan) => plan.effects.join(" "),
        Err(error) => error.to_string(),
    };
    let of = |name: &str| Order { scope: BackupScope::Volume(name.into()), ..Order::default() };

    for (order, expected) in [
        (of("shop_a"), "Backup 2 "),
        (of("shop_b"), "choose another one with --node"),
        (Order { into: Some("old".into()), ..of("shop_b") }, "It creates old on host1."),
        (Order { into: Some("shop_a".into()), ..of("shop_b") }, "It replaces shop_a on host1."),
        (
            Order { into: Some("blog_a".into()), stacks: vec!["shop".into()], ..of("shop_a") },
            "exists already",
        ),
        (Order { into: Some("../a".into()), ..of("shop_a") }, "letters"),
        (Order { backup: Some("2".into()), ..Order::default() }, "lacks shop_b"),
        (Order { stacks: vec!["blog".into()], ..of("shop_a") }, "no backup has"),
    ] {
        let outcome = outcome(order);
        assert!(outcome.contains(expected), "{outcome}");
    }
}

#[tokio::test]
async fn a_restore_warns_of_an_empty_volume_and_names_a_backup_with_data() {
    let store = swarm().await;
    put(&store, [backup(1, "A"), empty_backup(2, "A")]).await;

    let plan =
        restore_plan::plan(&store.view(), &Order { scope: shop(), ..Order::default() }, day(9)).unwrap();
    assert!(plan.effects[1].contains("shop_a is empty in this backup. Backup 1 has 1"), "{:?}", plan.effects);
}

#[tokio::test]
async fn a_restore_warns_of_a_failed_verification_and_names_another_backup() {
    let store = swarm().await;
    put(&store, [backup(1, "A"), bad_backup(2, "A")]).await;

    let plan =
        restore_plan::plan(&store.view(), &Order { scope: shop(), ..Order::default() }, day(9)).unwrap();
    assert_eq!(plan.effects[1], "Warning: this backup has failed its verification. Backup 1 has not.");
}

#[tokio::test]
async fn a_deleted_volume_returns_to_its_node_unless_that_is_down() {
    let store = swarm().await;
    put(&store, [node(3)]).await;
    let order = Order { scope: BackupScope::Volume("shop_c".into()), ..Order::default() };

    for (origin, expected) in [(3, 3), (2, 1)] {
        let mut backup = backup(1, "AC");
        backup.parts[1].operation = Some("another group".into());
        backup.parts[1].place = volume("shop_c", origin).current;
        put(&store, [backup]).await;

        let plan = restore_plan::plan(&store.view(), &order, day(9)).unwrap();
        assert_eq!(plan.steps[0].node, node_id(expected));
    }
}

fn effects(store: &Store, order: &Order) -> String {
    restore_plan::plan(&store.view(), order, day(9))
        .map_or_else(|error| error.to_string(), |plan| plan.effects.join(" "))
}

#[tokio::test]
async fn a_restore_passes_over_a_lost_backup_unless_it_is_named() {
    let store = swarm().await;
    let newest = Order { scope: shop(), ..Order::default() };
    put(&store, [lost_backup(2, "A")]).await;
    assert!(effects(&store, &newest).contains("since backup 2 is lost"));

    put(&store, [backup(1, "A")]).await;
    let older = effects(&store, &newest);
    assert!(older.starts_with("Backup 1 ") && older.contains("the newer backup 2 is lost"), "{older}");

    let named = effects(&store, &Order { backup: Some("2".into()), ..newest });
    assert!(
        named.contains("shop_a is lost in this backup") && named.contains("It replaces shop_a"),
        "{named}"
    );
}

#[tokio::test]
async fn a_restore_names_what_the_backup_lacks_and_what_joins_a_stack() {
    let store = swarm().await;
    put(&store, [backup(1, "A")]).await;
    let of_stack = effects(&store, &Order { scope: shop(), ..Order::default() });
    assert!(of_stack.contains("The backup lacks shop_b, which stays as it is."), "{of_stack}");

    for (into, joins) in [("shop_old", true), ("old_shop", false), ("shop_a", false)] {
        let order = Order {
            scope: BackupScope::Volume("shop_a".into()),
            into: Some(into.into()),
            ..Order::default()
        };
        assert_eq!(effects(&store, &order).contains("joins stack shop"), joins, "{into}");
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
async fn a_backup_leaves_the_store_with_its_corrected_date() {
    let store = swarm().await;
    let corrections =
        vec![ClockCorrection { since: day(31), seen_at: day(31), lead: Duration::from_hours(30 * 24) }];
    put(&store, [Timeline { corrections, ..Timeline::starting_at(day(31)) }]).await;
    put(&store, [backup(31, "A")]).await;

    assert_eq!(records::dated(&store.view(), &backup(31, "A")).started_at, Some(day(1).into()));
    let date = humantime::format_rfc3339_seconds(day(1)).to_string();
    assert!(effects(&store, &Order { scope: shop(), ..Order::default() }).contains(&date));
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
async fn each_expiry_deletion_and_loss_is_logged_with_its_reason() {
    let store = swarm().await;
    put(&store, [backup(1, "A"), Backup { state: BackupState::Running, ..backup(2, "A") }]).await;
    let mut tx = trial(&store);
    let finisher =
        Finisher { tunnels: crate::nodes::fixtures::tunnels(&store), store, locks: Locks::default() };
    finisher.complete(&finisher.load(&tx, &"2".into()).unwrap(), &(), &mut tx);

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
        crate::volumes::edit::save(tx, volume("loose", 1));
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

fn allows(tx: &Transaction, stack: &str) -> bool {
    let grant = Grant { role: AccessRole::Operator, stacks: [stack.to_owned()].into(), may_exec: false };
    let check = Check::new(tx, &grant);
    tx.changes().all(|change| check.change(&change).is_ok())
}

#[tokio::test]
async fn a_token_restores_only_its_own_data_and_only_into_its_own_stack() {
    let store = swarm().await;
    put(&store, [backup(1, "A")]).await;
    put(&store, [Volume { owner: Some("blog".into()), ..volume("blog_a", 1) }]).await;

    for (stack, into, is_allowed) in [
        ("shop", "shop_a", true),
        ("shop", "shop_old", true),
        ("shop", "blog_a", false),
        ("blog", "blog_a", false),
    ] {
        let mut tx = trial(&store);
        restoring::start(&mut tx, &backup(1, "A"), &[("shop_a".into(), into.into())], &node_id(1), None)
            .unwrap();
        assert_eq!(allows(&tx, stack), is_allowed, "{stack} {into}");
    }
}

#[tokio::test]
async fn a_token_takes_over_no_schedule_of_an_admin() {
    let store = swarm().await;
    for (scope, is_allowed) in [
        (BackupScope::Volume("shop_a".into()), true),
        (BackupScope::Volume("blog_a".into()), false),
        (shop(), false),
    ] {
        let mut tx = trial(&store);
        schedules::set_owned(&mut tx, &"shop".into(), vec![(scope.clone(), schedule().spec)], day(9))
            .unwrap();
        assert_eq!(allows(&tx, "shop"), is_allowed, "{scope}");
    }
}

/// Returns a deploy of `shop` with this schedule.
fn deploy(store: &Store, cron: &str, keep: &str) -> Transaction {
    let spec = BackupScheduleSpec { cron: cron.into(), keep: keep.parse().ok(), ..schedule().spec };
    let mut tx = trial(store);
    schedules::set_owned(&mut tx, &"shop".into(), vec![(shop(), spec)], day(9)).unwrap();
    tx
}

#[tokio::test]
async fn only_an_admin_shortens_the_life_of_backups() {
    let store = swarm().await;
    let spec = BackupScheduleSpec { keep: "3".parse().ok(), ..schedule().spec };
    put(&store, [BackupSchedule { owner: Some("shop".into()), spec, ..schedule() }]).await;
    assert!(allows(&deploy(&store, "@hourly", "1"), "shop"));

    put(&store, [1, 2, 3].map(|number| backup(number, "A"))).await;
    for (cron, keep, is_allowed) in [
        ("@daily", "4,weekly=1", true),
        ("@hourly", "", true),
        ("@daily", "2", false),
        ("@daily", "yearly=9", false),
        ("@hourly", "3", false),
    ] {
        let mut tx = deploy(&store, cron, keep);
        assert_eq!(allows(&tx, "shop"), is_allowed, "{cron} {keep}");

        schedules::undo_shortenings(&mut tx, "shop");
        assert!(allows(&tx, "shop"), "{cron} {keep}");
    }

    let warning = retention::warning(&store.view(), &schedule().id, &schedule().spec).unwrap();
    assert!(warning.contains("from last=3 to last=1 deletes at least 2 "), "{warning}");

    remove(&store, schedule().id).await;
    assert!(!allows(&deploy(&store, "@daily", "1"), "shop"));
}

fn host_path() -> VolumeKind {
    VolumeKind::HostPath { path: "/srv".into(), project_path: None }
}

/// A service of `stack` that is placed with these volumes.
fn user(stack: &str, volumes: &[&str]) -> Service {
    let mut service = service(1, &[]);
    let spec = Arc::make_mut(&mut service.spec);
    spec.annotations.labels.insert(STACK_LABEL.into(), stack.into());
    spec.volume_group = volumes.iter().map(|&name| name.into()).collect();
    service
}

#[tokio::test]
async fn a_token_schedules_no_backup_of_a_host_path_or_of_another_stack() {
    for (service, is_allowed) in [
        (user("shop", &["shop_a"]), true),
        (user("shop", &["shop_a", "shop:/srv"]), false),
        (user("blog", &["shop_a"]), false),
    ] {
        let store = swarm().await;
        remove(&store, schedule().id).await;
        put(&store, [Volume { kind: host_path(), ..volume("shop:/srv", 1) }]).await;
        put(&store, [service]).await;

        assert_eq!(allows(&deploy(&store, "@daily", ""), "shop"), is_allowed);
    }
}

#[tokio::test]
async fn a_stacks_token_chooses_a_node_only_for_the_volume_of_a_service() {
    let store = swarm().await;
    put(&store, [backup(1, "A")]).await;
    put(&store, [user("shop", &["shop_a"])]).await;

    for (into, node, is_allowed) in
        [("shop_a", Some(1), true), ("shop_old", None, true), ("shop_old", Some(1), false)]
    {
        let order = Order {
            scope: shop(),
            into: Some(into.into()),
            node: node.map(node_id),
            stacks: vec!["shop".into()],
            ..Order::default()
        };
        assert_eq!(restore_plan::plan(&store.view(), &order, day(9)).is_ok(), is_allowed, "{into} {node:?}");
    }
}

#[test]
fn a_stack_does_not_read_the_verification_of_another_one() {
    for (owner, visible) in [("shop", "a log"), ("blog", "")] {
        let mut backup = backup(1, "AB");
        backup.parts[1].stack = Some(owner.into());
        backup.verification =
            Some(Verification { at: day(2), verdict: Verdict::Failed, message: "a log".into() });

        let seen = records::within(&backup, &["shop".into()]).unwrap();
        assert_eq!(seen.verification.unwrap().message, visible);
    }
}
