//! Standbys are placed, refreshed, replaced and promoted.

use std::sync::Arc;
use std::time::Duration;

use proto::copy::command::Kind;
use proto::model::*;
use raft_store::{Tables, Transaction};
use tokio::time::sleep;

use super::swarm::{Fault, Swarm};
use super::{SETTLING, assert_tidy, is_activation, start_move, succeeds};
use crate::features::admission::Check;
use crate::features::copies::standbys::placer::REPLACE_AFTER;
use crate::features::copies::standbys::promotion::{self, Loss};
use crate::features::copies::standbys::{settings, status};
use crate::features::copies::state::standbys::{groups, records};
use crate::fixtures::{node_id, remove};
use crate::rules::volumes::affinity::{self, Affinity};
use crate::rules::volumes::edit;

pub(super) const MINUTE: Duration = Duration::from_mins(1);

pub(super) fn asking_for(count: u32) -> VolumeSettings {
    VolumeSettings {
        standby: Some(StandbyPolicy { count, ..StandbyPolicy::default() }),
        ..VolumeSettings::default()
    }
}

fn copying(options: CopyOptions) -> VolumeSettings {
    VolumeSettings {
        copies: Some(CopySettings { options, ..CopySettings::default() }),
        ..VolumeSettings::default()
    }
}

pub(super) async fn update(swarm: &Swarm, wanted: VolumeSettings) -> String {
    swarm.update(|tx| settings::update(tx, &"db".into(), &wanted)).await.concat()
}

/// Starts a service with two volumes on node 1, and returns its standby on node 2.
pub(super) async fn protect(swarm: &Swarm) -> Arc<Standby> {
    swarm.create(1, &["db", "wal"]).await;
    update(swarm, asking_for(1)).await;
    whole_on(swarm, 2).await
}

pub(super) async fn whole_on(swarm: &Swarm, node: u8) -> Arc<Standby> {
    let is_whole = |it: &&Arc<Standby>| it.node == node_id(node) && it.as_of.is_some() && !it.is_superseded;
    swarm.until("a whole standby", |view| view.standbys().iter().find(is_whole).cloned()).await
}

pub(super) async fn set_state(swarm: &Swarm, node: u8, state: NodeState) {
    swarm.change_node(node, |node| node.status.state = state).await;
}

pub(super) async fn promote(swarm: &Swarm, loss: Loss) -> OperationId {
    swarm.disks.lock().accepts_loss = loss == Loss::Accepted;
    swarm.update(|tx| promotion::start(tx, &"db".into(), None, loss)).await
}

fn states(swarm: &Swarm) -> Vec<&'static str> {
    let view = swarm.store.view();
    let now = swarm.store.clock().now();
    let group = groups::of(&view, &"db".into()).unwrap();

    let present = group.standbys(&view).into_iter().map(|standby| status::of(&view, &group, standby, now));
    present.chain(status::shortage(&view, &group, now)).map(|state| state.name()).collect()
}

pub(super) fn nodes_with(swarm: &Swarm, purpose: CopyPurpose) -> Vec<NodeId> {
    let volume = swarm.volume("db");
    volume.side_copies.iter().filter(|copy| copy.purpose == purpose).map(|it| it.node().clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_refresh_writes_only_its_standby_and_pulls_no_image_again() {
    Swarm::run(async |swarm| {
        assert_eq!(protect(swarm).await.volumes.len(), 2);
        sleep(SETTLING).await;

        swarm.inject(Fault::Refusal, |command| matches!(command, Kind::Pull(_)));
        let mut watch = swarm.store.watch();
        sleep(3 * MINUTE).await;

        let mut written = Vec::new();
        while let Some(commit) = watch.try_next().unwrap() {
            written.extend(commit.changes.iter().map(|change| change.object().kind()));
        }
        assert_eq!(written, [raft_store::Kind::Standby; 3]);
        assert!(!swarm.has_fault_struck());
        assert_eq!(states(swarm), ["fresh"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_standbys_follow_the_policy_and_the_group() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        assert!(update(swarm, asking_for(3)).await.contains("no other node"));
        swarm.create(2, &["db", "uploads"]).await;
        sleep(2 * MINUTE).await;
        assert_eq!(states(swarm), ["fresh", "fresh", "missing"]);
        assert_eq!(swarm.disks.lock().side.len(), 6);

        update(swarm, asking_for(0)).await;
        sleep(SETTLING).await;
        assert!(swarm.store.view().standbys().is_empty());
        sleep(HistoryPolicy::DEFAULT_KEEP).await;
        assert!(swarm.disks.lock().side.is_empty());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_group_stays_together_without_its_service() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        let service = swarm.store.view().services().iter().next().unwrap().id.clone();
        remove(&swarm.store, service).await;
        sleep(2 * MINUTE).await;

        succeeds(swarm, &promote(swarm, Loss::Refused).await).await;
        assert_eq!(swarm.volume("wal").node(), Some(&node_id(2)));
        sleep(2 * MINUTE).await;
        let view = swarm.store.view();
        assert_eq!(Vec::from_iter(view.standbys().iter().map(|standby| standby.volumes.len())), [2]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_standby_outlasts_a_reboot_and_a_move_but_not_a_long_outage() {
    Swarm::run(async |swarm| {
        let standby = protect(swarm).await;
        set_state(swarm, 2, NodeState::Down).await;
        sleep(REPLACE_AFTER / 2).await;
        assert_eq!(states(swarm), ["stale"]);

        set_state(swarm, 2, NodeState::Ready).await;
        succeeds(swarm, &start_move(swarm, "db", 3).await).await;
        assert_eq!(whole_on(swarm, 2).await.id, standby.id);

        set_state(swarm, 2, NodeState::Down).await;
        whole_on(swarm, 1).await;
        set_state(swarm, 2, NodeState::Ready).await;
        assert_tidy(swarm).await;
        assert_eq!(nodes_with(swarm, CopyPurpose::Standby).len(), 1);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_standby_outlasts_a_short_drain_of_its_node() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        swarm.change_node(2, |node| node.spec.availability = Availability::Drain).await;
        sleep(REPLACE_AFTER / 2).await;
        assert_eq!(states(swarm), ["stale"]);

        sleep(REPLACE_AFTER).await;
        assert_eq!(nodes_with(swarm, CopyPurpose::Standby), [node_id(3)]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_standby_whose_node_has_left_is_replaced_at_once() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        set_state(swarm, 2, NodeState::Down).await;
        swarm.change_node(2, |node| node.status.mark_as_left()).await;

        sleep(MINUTE).await;
        assert_eq!(states(swarm), ["fresh"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_promotion_loses_nothing_while_the_source_answers() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        succeeds(swarm, &promote(swarm, Loss::Refused).await).await;
        swarm.running_on(1, 2).await;

        assert_tidy(swarm).await;
        assert_eq!(states(swarm), ["fresh"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_forced_promotion_survives_faults_and_keeps_the_diverged_data() {
    for fault in [Fault::LostCommand, Fault::LostAnswer, Fault::Election] {
        Swarm::run(async |swarm| {
            protect(swarm).await;
            set_state(swarm, 1, NodeState::Down).await;
            let lost_at = swarm.store.view().node(&node_id(1)).unwrap().meta.updated_at;
            sleep(2 * REPLACE_AFTER).await;

            swarm.inject(fault, is_activation);
            succeeds(swarm, &promote(swarm, Loss::Accepted).await).await;
            swarm.running_on(1, 2).await;
            whole_on(swarm, 3).await;

            set_state(swarm, 1, NodeState::Ready).await;
            assert_tidy(swarm).await;
            assert_eq!(nodes_with(swarm, CopyPurpose::Diverged), [node_id(1)], "{fault:?}");
            assert!(swarm.volume("db").side_copies.iter().any(|copy| copy.taken_at == Some(lost_at)));
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_is_promoted_after_its_source_was_removed() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        set_state(swarm, 1, NodeState::Down).await;
        remove(&swarm.store, node_id(1)).await;

        let advises = |view: &Tables| view.tasks().iter().any(|it| it.status.err.contains("volume promote"));
        swarm.until("the advice", |view| advises(view).then_some(())).await;

        succeeds(swarm, &promote(swarm, Loss::Accepted).await).await;
        swarm.running_on(1, 2).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_promotion_lets_go_if_the_standby_dies_too() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        set_state(swarm, 1, NodeState::Down).await;
        swarm.inject(Fault::Death(2), is_activation);
        let id = promote(swarm, Loss::Accepted).await;
        assert_eq!(swarm.ended(&id).await.state, OperationState::Failed);

        set_state(swarm, 1, NodeState::Ready).await;
        swarm.running_on(1, 1).await;
        set_state(swarm, 2, NodeState::Ready).await;
        assert_tidy(swarm).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_handover_is_remembered_until_the_next_refresh() {
    Swarm::run(async |swarm| {
        let standby = protect(swarm).await;
        swarm.inject(Fault::Refusal, is_activation);
        swarm.ended(&promote(swarm, Loss::Refused).await).await;
        let view = swarm.store.view();
        assert!(promotion::failed_handover(&view, &standby).is_some());

        let refreshed =
            Standby { as_of: Some(swarm.store.clock().now() + MINUTE), ..Standby::clone(&standby) };
        assert_eq!(promotion::failed_handover(&view, &refreshed), None);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_promotion_is_joined_only_for_its_own_node() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        let mut tx = Transaction::trial_on(swarm.store.view(), swarm.store.clock().now());
        let mut start = |node| promotion::start(&mut tx, &"db".into(), Some(&node_id(node)), Loss::Accepted);

        assert_eq!(start(2).unwrap(), start(2).unwrap());
        assert!(start(3).unwrap_err().to_string().contains("already being promoted"));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_standby_outlives_its_policy() {
    Swarm::run(async |swarm| {
        let id = protect(swarm).await.id.clone();
        swarm
            .update(|tx| {
                records::edit(tx, &id, |standby| standby.failure = Some("the volume is empty".into()));
                settings::update(tx, &"db".into(), &asking_for(0))
            })
            .await;

        sleep(SETTLING).await;
        assert_eq!(nodes_with(swarm, CopyPurpose::Diverged), [node_id(2)]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_released_volume_never_overwrites_its_standby() {
    Swarm::run(async |swarm| {
        let standby = protect(swarm).await;
        set_state(swarm, 1, NodeState::Down).await;
        swarm.disks.lock().acknowledged.clear();
        swarm.update(|tx| ["db", "wal"].into_iter().try_for_each(|it| edit::release(tx, &it.into()))).await;

        sleep(2 * MINUTE).await;
        let kept = swarm.volume("db").side_copy(&standby.id).cloned().unwrap();
        assert_eq!(
            (kept.purpose, kept.taken_at, kept.expiry),
            (CopyPurpose::Diverged, standby.as_of, Expiry::Never)
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn refreshes_that_stop_the_tasks_fill_no_history() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        let first = swarm.running_on(1, 1).await;
        assert!(update(swarm, copying(CopyOptions::Stop)).await.contains("stop every 1m"));

        sleep(5 * MINUTE + SETTLING).await;
        assert_ne!(swarm.running_on(1, 1).await, first);
        assert_eq!(states(swarm), ["fresh"]);
        assert_eq!(swarm.store.view().volume_operations().len(), 1);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_token_needs_the_group_for_a_setting_and_exec_for_a_command() {
    Swarm::run(async |swarm| {
        protect(swarm).await;
        let hook = Hook { service: "svc1".into(), command: vec!["sync".into()], timeout: None };
        let with_hook =
            copying(CopyOptions::Freeze(FreezeOptions { before: vec![hook], ..Default::default() }));

        for (wanted, stack, may_exec, is_allowed) in [
            (&asking_for(2), None, false, true),
            (&asking_for(2), Some("shop"), false, false),
            (&with_hook, None, false, false),
            (&with_hook, None, true, true),
        ] {
            let stacks = stack.into_iter().map(String::from).collect();
            let grant = Grant { role: AccessRole::Operator, stacks, may_exec };
            let mut tx = Transaction::trial_on(swarm.store.view(), swarm.store.clock().now());
            settings::update(&mut tx, &"db".into(), wanted).unwrap();

            let verdict = tx.changes().try_for_each(|change| Check::new(&tx, &grant).change(&change));
            assert_eq!(verdict.is_ok(), is_allowed, "{verdict:?}");
        }
    })
    .await;
}

#[test]
fn an_unnamed_volume_with_a_standby_holds_its_replica() {
    let mount = SlotMount { service: "db".into(), slot: Slot(1), path: "/data".into() };
    let volume = Volume::new(mount.volume_name(), VolumeKind::Unnamed(mount));
    let protected = settings::applied(&volume, &asking_for(1));

    assert_eq!(affinity::slot_affinity(&volume, &TaskSpec::default()), Affinity::WhileInUse);
    assert_eq!(affinity::slot_affinity(&protected, &TaskSpec::default()), Affinity::Required);
}
