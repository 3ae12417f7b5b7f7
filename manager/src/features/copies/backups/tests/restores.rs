//! The choice of a backup to restore, and what the plan says about it.

use std::time::Duration;

use proto::model::*;
use raft_store::Store;

use super::{swarm, volume};
use crate::features::copies::backups::fixtures::{backup, bad_backup, day, empty_backup, lost_backup, shop};
use crate::features::copies::backups::records;
use crate::features::copies::backups::restore_plan::{self, Order};
use crate::fixtures::{node, node_id, put};

fn effects(store: &Store, order: &Order) -> String {
    restore_plan::plan(&store.view(), order, day(9))
        .map_or_else(|error| error.to_string(), |plan| plan.effects.join(" "))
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
            "already exists",
        ),
        (Order { into: Some("../a".into()), ..of("shop_a") }, "letters"),
        (Order { stacks: vec!["blog".into()], ..of("shop_a") }, "no backup has"),
    ] {
        let outcome = outcome(order);
        assert!(outcome.contains(expected), "{outcome}");
    }
}

#[tokio::test]
async fn only_a_restore_of_single_volumes_takes_back_a_part_of_a_group() {
    let store = swarm().await;
    let mut of_two_groups = backup(2, "Ab");
    of_two_groups.parts[1].operation = Some("another".into());
    put(&store, [backup(1, "Ab"), of_two_groups]).await;

    assert!(
        effects(&store, &Order { backup: Some("2".into()), ..Order::default() }).contains("lacks shop_b")
    );
    let all = Order { backup: Some("1".into()), ..Order::default() };
    assert!(effects(&store, &all).contains("has shop_a, but not shop_b, which belongs with it"));
    let single = Order { scope: BackupScope::Volume("shop_a".into()), ..all };
    assert!(effects(&store, &single).contains("It replaces shop_a"), "{}", effects(&store, &single));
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
