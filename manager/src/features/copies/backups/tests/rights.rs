//! What the token of a stack may do with backups.

use std::sync::Arc;

use proto::backup::verification::Verdict;
use proto::model::*;
use raft_store::{Store, Transaction};

use super::{swarm, trial, volume};
use crate::features::admission::Check;
use crate::features::copies::backups::fixtures::{backup, day, schedule, shop};
use crate::features::copies::backups::restore_plan::{self, Order};
use crate::features::copies::backups::{records, restoring, retention, schedules};
use crate::fixtures::{node_id, put, remove, service};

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
