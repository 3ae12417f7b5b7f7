//! The problems of diverged copies and standbys.

use super::*;
use crate::fixtures::{node_id, remove};

/// Stores a volume on node 1 that has failed over from node 2 twice.
async fn failed_over(store: &Store) -> Volume {
    let mut volume = Volume::new("db".into(), VolumeKind::Named);
    volume.find_on(&node(1));
    for (id, day) in [("first", 1), ("second", 2)] {
        let mut copy = SideCopy::new(id.into(), &node(2), CopyPurpose::Diverged);
        copy.place.has_data = true;
        copy.taken_at = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(day * DAY));
        volume.side_copies.push(copy);
    }
    put(store, [node(1), node(2)]).await;
    put(store, [volume.clone()]).await;
    volume
}

#[tokio::test]
async fn each_diverged_copy_is_listed_whatever_becomes_of_its_node() {
    let store = store().await;
    failed_over(&store).await;
    let problem = |code| find(&snapshot(&store, 0), code);
    let cause = || problem(ProblemCode::DataDiverged).cause().to_owned();
    assert_eq!(listed(&snapshot(&store, 0)), ["warning data_diverged"; 2]);

    put(&store, [down(node(2))]).await;
    assert!(cause().contains("1970-01-02T00:00:00Z; later writes are only on host2, which is down"));
    assert!(problem(ProblemCode::NodeDown).remedy().starts_with("Keep its disk"));

    remove(&store, node_id(2)).await;
    assert!(cause().contains("host2, which was removed"));
}

#[tokio::test]
async fn the_data_of_a_lost_swarm_is_listed_once_its_machine_returns() {
    let store = store().await;
    let mut volume = failed_over(&store).await;
    volume.side_copies = vec![SideCopy {
        taken_at: None,
        activation: ActivationState::MayBeLive { retire_before: 1 },
        ..volume.side_copies.remove(0)
    }];
    put(&store, [volume]).await;
    remove(&store, node_id(2)).await;
    assert!(listed(&snapshot(&store, 0)).is_empty());

    put(&store, [node(2)]).await;
    let problem = find(&snapshot(&store, 0), ProblemCode::DataDiverged);
    assert!(problem.cause().contains("recovered from a backup; later writes are only on host2"));
}

#[tokio::test]
async fn the_newest_copy_of_a_removed_volume_is_its_last_state() {
    let store = store().await;
    let volume = failed_over(&store).await;
    put(&store, [Volume { current: None, ..volume }]).await;

    let headlines = Vec::from_iter(list::all(&snapshot(&store, 0)).iter().map(Problem::headline));
    assert_eq!(headlines, ["volume db: diverged copy first", "volume db: last copy second"]);
}

#[tokio::test]
async fn the_remedy_for_a_full_disk_names_only_its_own_copies() {
    let store = store().await;
    let mut volume = failed_over(&store).await;
    put(&store, [node_with(&[NodeCondition::DiskFull])]).await;
    let remedy = || find(&snapshot(&store, 0), ProblemCode::DiskFull).remedy();
    assert!(!remedy().contains("volume copy rm"));

    volume.side_copies.push(SideCopy::new("old".into(), &node(1), CopyPurpose::Replaced));
    put(&store, [volume]).await;
    assert!(remedy().contains("volume copy rm"));
}

#[tokio::test]
async fn a_promotion_is_no_remedy_for_trouble_on_the_node_of_the_standby() {
    let store = store().await;
    let mut volume = failed_over(&store).await;
    volume.standby = Some(Box::new(StandbyPolicy { count: 1, ..StandbyPolicy::default() }));
    volume.side_copies = vec![SideCopy::new("spare".into(), &node(2), CopyPurpose::Standby)];
    let standby = Standby::new("spare".into(), node_id(2), volume.id.clone());
    put(&store, [volume]).await;
    put(&store, [Standby { failure: Some("No space left on device".into()), ..standby }]).await;

    let remedy = || find(&snapshot(&store, 0), ProblemCode::StandbyStale).remedy();
    assert!(remedy().contains("--standby-node") && !remedy().contains("promote"));

    put(&store, [down(node(2))]).await;
    assert!(remedy().starts_with("Bring host2 back"));
}

#[tokio::test]
async fn a_history_that_has_reached_its_limit_is_a_problem_until_the_limit_changes() {
    let store = store().await;
    for mut node in [node(1), node(2), node(3)] {
        let labels =
            [(proto::capabilities::LABEL.into(), proto::capabilities::Capabilities::OWN.to_string())];
        node.description.as_mut().unwrap().engine.labels = labels.into();
        put(&store, [node]).await;
    }
    let mut volume = Volume::new("db".into(), VolumeKind::Named);
    volume.find_on(&node(1));
    volume.standby = Some(Box::new(StandbyPolicy { count: 1, ..StandbyPolicy::default() }));
    volume.side_copies = vec![SideCopy::new("spare".into(), &node(2), CopyPurpose::Standby)];

    let state = proto::copy::HistoryState { limit_bytes: 1 << 30, is_cut_short: true, ..Default::default() };
    let history = Some(Box::new(History { policy: HistoryPolicy::default(), state: Ok(state) }));
    put(&store, [volume.clone()]).await;
    put(&store, [Standby { history, ..Standby::new("spare".into(), node_id(2), "db".into()) }]).await;
    assert!(
        find(&snapshot(&store, 0), ProblemCode::HistoryShort).remedy().contains("--history-limit SIZE db")
    );

    volume.standby.as_mut().unwrap().history.limit_bytes = Some(2 << 30);
    put(&store, [volume]).await;
    assert!(!listed(&snapshot(&store, 0)).concat().contains("history"));
}
