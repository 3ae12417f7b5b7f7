//! A swarm returns to a snapshot of its state, while its nodes have moved on.
//!
//! The fake disks fail a test as soon as a task starts on outdated data.

use std::sync::Arc;

use proto::copy::{Inspected, LiveData};
use proto::model::*;
use proto::stats::{Condition, ProblemCode};
use raft_store::{Tables, Transaction};
use tokio::time::sleep;

use super::disks::Data;
use super::swarm::{Fault, Swarm};
use super::{KEEP, OPTIONS, SETTLING, is_activation, start_move, succeeds};
use crate::features::copies::inventory::survey::{Questions, Survey};
use crate::features::copies::operations::{found, moving, preflight};
use crate::features::copies::recovery::leftovers;
use crate::features::copies::recovery::restored::{self, Decision};
use crate::features::copies::standbys::promotion::{self, Loss};
use crate::features::copies::standbys::settings;
use crate::features::copies::state::side_copies::CopySet;
use crate::features::copies::state::{choice, group};
use crate::features::monitoring::problems::{Problems, list};
use crate::fixtures::node_id;
use crate::rules::volumes::edit;

type Snapshot = Vec<Arc<Volume>>;

fn save(swarm: &Swarm) -> Snapshot {
    swarm.store.view().volumes().iter().cloned().collect()
}

/// Nodes stop the tasks that the snapshot lacks.
async fn restore(swarm: &Swarm, snapshot: &Snapshot) {
    let stop = |tx: &mut Transaction| {
        restored::demand_inventories(tx);
        for task in Vec::from_iter(tx.tasks().iter().filter(|task| task.is_placed()).cloned()) {
            tx.update(Task { desired: TaskState::Shutdown, ..Task::clone(&task) });
        }
        Ok(())
    };
    swarm.update(stop).await;
    sleep(SETTLING).await;

    let replace = |tx: &mut Transaction| {
        for volume in Vec::from_iter(tx.volumes().iter().cloned()) {
            match snapshot.iter().find(|saved| saved.id == volume.id) {
                Some(saved) => edit::save(tx, Volume { hold: None, ..Volume::clone(saved) }),
                None => tx.remove(&volume.id),
            }
        }
        leftovers::clear(tx);
        Ok(())
    };
    swarm.update(replace).await;
    sleep(SETTLING).await;
}

/// Runs one round, which the `silent` nodes miss.
async fn take_inventories(swarm: &Swarm, silent: &[u8]) -> Vec<Decision> {
    let view = swarm.store.view();
    let answer = |questions: &Questions| {
        let nodes = questions.by_node.keys().filter(|id| silent.iter().all(|it| node_id(*it) != **id));
        let reports = nodes.map(|id| (id.clone(), swarm.disks.lock().inventory(id)));
        Survey { reports: reports.collect(), ..Survey::default() }
    };
    let first = answer(&restored::questions(&view));
    let further = restored::follow_up(&view, &first);
    let survey = if further.is_empty() { first } else { answer(&further) };

    let record = |tx: &mut Transaction| {
        let decisions = restored::record(tx, &survey);
        for node in survey.reports.keys() {
            let states = swarm.disks.lock().states(node);
            found::forget_missing(tx, node, &states);
            found::record(tx, node, &states);
        }
        Ok(decisions)
    };
    let decisions = swarm.update(record).await;
    sleep(SETTLING).await;
    decisions
}

async fn choose(swarm: &Swarm, volume: &str, node: u8) {
    let node = swarm.store.view().node(&node_id(node)).cloned().unwrap();
    swarm.update(|tx| Ok(choice::make(tx, &volume.into(), &node))).await;
}

fn problems_of(swarm: &Swarm, volume: &str) -> Vec<Condition> {
    let snapshot = Problems::new(swarm.store.clone(), Arc::default()).snapshot(Vec::new());
    let own = list::all(&snapshot).into_iter().filter(|it| it.kind == "volume" && it.name == volume);
    own.filter_map(|problem| problem.condition).collect()
}

fn is_idle(view: &Tables) -> bool {
    view.tasks().iter().all(|task| !task.is_placed())
}

async fn pin(swarm: &Swarm, volume: &str) {
    let group = group::of_volume(&swarm.store.view(), &volume.into()).unwrap();
    let pin = |tx: &mut Transaction| {
        group.pin(tx);
        Ok(())
    };
    swarm.update(pin).await;
}

async fn set_state(swarm: &Swarm, node: u8, state: NodeState) {
    swarm.change_node(node, |node| node.status.state = state).await;
}

/// Saves a snapshot, loses node 1, promotes the standby on node 2, and restores the snapshot with node 1 back.
async fn restore_across_a_promotion(swarm: &Swarm) {
    swarm.create(1, &["db", "wal"]).await;
    let policy = StandbyPolicy { count: 1, ..StandbyPolicy::default() };
    let wanted = VolumeSettings { standby: Some(policy), ..VolumeSettings::default() };
    swarm.update(|tx| settings::update(tx, &"db".into(), &wanted)).await;
    swarm.until("a standby", |view| view.standbys().iter().find_map(|it| it.as_of)).await;
    let snapshot = save(swarm);

    set_state(swarm, 1, NodeState::Down).await;
    swarm.disks.lock().accepts_loss = true;
    succeeds(swarm, &swarm.update(|tx| promotion::start(tx, &"db".into(), None, Loss::Accepted)).await).await;
    swarm.running_on(1, 2).await;

    // Its task has died with the machine.
    let view = swarm.store.view();
    for task in view.tasks().by_node(&node_id(1)).filter(|task| task.is_placed()) {
        swarm.report(&task.id, TaskState::Failed).await;
    }
    restore(swarm, &snapshot).await;
    set_state(swarm, 1, NodeState::Ready).await;
}

#[tokio::test(start_paused = true)]
async fn tasks_follow_a_volume_that_has_moved_since_the_snapshot_in_whatever_order_the_nodes_answer() {
    for (is_pinned, first_silent) in
        [(true, &[][..]), (true, &[1]), (true, &[2]), (false, &[]), (false, &[2])]
    {
        Swarm::run(async |swarm| {
            swarm.create(1, &["db", "wal"]).await;
            if is_pinned {
                pin(swarm, "db").await;
            }
            let snapshot = save(swarm);
            succeeds(swarm, &start_move(swarm, "db", 2).await).await;

            restore(swarm, &snapshot).await;
            assert!(is_idle(&swarm.store.view()));
            take_inventories(swarm, first_silent).await;
            take_inventories(swarm, &[]).await;

            swarm.running_on(1, 2).await;
            let db = swarm.volume("db");
            assert!(db.former.is_empty() && !db.is_undecided(), "{db:?}");
            assert!(problems_of(swarm, "db").iter().all(|it| !it.remedy.contains("--discard")));
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_copies_wait_for_a_person_who_sees_their_last_writes() {
    Swarm::run(async |swarm| {
        restore_across_a_promotion(swarm).await;
        let decisions = take_inventories(swarm, &[]).await;
        assert!(matches!(decisions[..], [Decision::Ask { .. }, Decision::Ask { .. }]), "{decisions:?}");

        sleep(KEEP).await;
        let view = swarm.store.view();
        assert!(is_idle(&view) && view.standbys().is_empty());

        let [problem] = &problems_of(swarm, "db")[..] else { panic!("{:?}", problems_of(swarm, "db")) };
        assert_eq!(problem.code(), ProblemCode::CopyUndecided);
        for fact in [
            "on host2, last written 1970-01-01T00:00:03Z (made",
            "on host1, last written 1970-01-01T00:00:01Z",
        ] {
            assert!(problem.reason.contains(fact), "{problem:?}");
        }
        assert!(
            problem.remedy.ends_with("`swarmctl volume place db host2` or `swarmctl volume place db host1`.")
        );

        let mut tx = Transaction::trial_on(view.clone(), swarm.store.clock().now());
        let group = group::of_volume(&view, &"db".into()).unwrap();
        let refusal = moving::start_with(&mut tx, &group, Some(&node_id(2)), OPTIONS).unwrap_err();
        assert!(refusal.to_string().contains("waits for your choice"), "{refusal}");
        assert!(promotion::start(&mut tx, &"db".into(), None, Loss::Accepted).is_err());

        // One choice holds for the group, and the other copy outlasts every expiry.
        choose(swarm, "db", 2).await;
        swarm.running_on(1, 2).await;
        sleep(KEEP * 100).await;
        for name in ["db", "wal"] {
            let volume = swarm.volume(name);
            let kept = volume.side_copies.iter().find(|copy| *copy.node() == node_id(1)).unwrap();
            assert_eq!(kept.purpose, CopyPurpose::Found);
            assert_eq!(swarm.disks.lock().side[&(node_id(1), name.into(), kept.id.to_string())].writes, 1);
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_down_keeps_its_copy_in_the_question_and_does_not_reopen_it() {
    Swarm::run(async |swarm| {
        restore_across_a_promotion(swarm).await;
        set_state(swarm, 1, NodeState::Down).await;
        take_inventories(swarm, &[]).await;

        let problem = problems_of(swarm, "db").remove(0);
        assert!(problem.reason.contains("on host1, which is down, last write unknown"), "{problem:?}");
        assert!(!problem.remedy.contains("host1"), "{problem:?}");
        choose(swarm, "db", 2).await;
        let task = swarm.running_on(1, 2).await;

        set_state(swarm, 1, NodeState::Ready).await;
        assert_eq!(take_inventories(swarm, &[]).await, []);
        assert_eq!(swarm.running_on(1, 2).await, task);
        assert!(!swarm.disks.lock().live.contains_key(&(node_id(1), "db".into())));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_late_node_with_another_copy_stops_the_tasks() {
    Swarm::run(async |swarm| {
        restore_across_a_promotion(swarm).await;
        set_state(swarm, 2, NodeState::Down).await;
        // Nobody can know of the later writes yet.
        swarm.disks.lock().acknowledged.values_mut().for_each(|writes| *writes = 1);
        take_inventories(swarm, &[]).await;
        swarm.running_on(1, 1).await;

        set_state(swarm, 2, NodeState::Ready).await;
        take_inventories(swarm, &[]).await;
        assert!(swarm.volume("db").is_undecided() && is_idle(&swarm.store.view()));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_from_the_middle_of_a_switch_does_not_retire_the_new_data() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        swarm.inject(Fault::Delay, is_activation);
        let id = start_move(swarm, "db", 2).await;
        sleep(SETTLING).await;
        let snapshot = save(swarm);
        assert!(snapshot[0].side_copies[0].may_be_live());
        succeeds(swarm, &id).await;

        restore(swarm, &snapshot).await;
        take_inventories(swarm, &[]).await;
        swarm.running_on(1, 2).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn only_a_complete_copy_that_was_found_is_offered_for_a_revert() {
    for is_complete in [true, false] {
        Swarm::run(async |swarm| {
            swarm.create(1, &["db"]).await;
            let policy = StandbyPolicy { count: 1, ..StandbyPolicy::default() };
            let wanted = VolumeSettings { standby: Some(policy), ..VolumeSettings::default() };
            swarm.update(|tx| settings::update(tx, &"db".into(), &wanted)).await;
            swarm.until("a standby", |view| view.standbys().iter().find_map(|it| it.as_of)).await;

            restore(swarm, &save(swarm)).await;
            if !is_complete {
                swarm.disks.lock().side.values_mut().for_each(|data| *data = Data::default());
            }
            take_inventories(swarm, &[]).await;

            let problem = problems_of(swarm, "db").remove(0);
            assert_eq!(problem.remedy.contains("volume revert"), is_complete, "{problem:?}");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_copy_matters_only_if_it_was_written_later() {
    for (writes, is_undecided) in [(1, false), (9, true)] {
        Swarm::run(async |swarm| {
            swarm.create(1, &["db"]).await;
            pin(swarm, "db").await;
            swarm.disks.lock().live.entry((node_id(3), "db".into())).or_default().writes = writes;
            let mut db = Volume::clone(&swarm.volume("db"));
            let other = swarm.store.view().node(&node_id(3)).cloned().unwrap();
            db.former.push(VolumeCopy { has_data: true, ..VolumeCopy::on(&other) });

            restore(swarm, &vec![Arc::new(db)]).await;
            take_inventories(swarm, &[]).await;
            assert_eq!(swarm.volume("db").is_undecided(), is_undecided);
            assert_eq!(is_idle(&swarm.store.view()), is_undecided);
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_volumes_of_a_service_that_follows_none_are_not_in_question() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["cache"]).await;
        swarm.disks.lock().live.entry((node_id(3), "cache".into())).or_default().writes = 9;
        swarm.set_others(Availability::Pause).await;

        restore(swarm, &Vec::new()).await;
        assert_eq!(take_inventories(swarm, &[]).await, []);
        swarm.running_on(1, 1).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_joins_again_lists_its_data_under_its_new_entry() {
    Swarm::run(async |swarm| {
        for number in [1, 2] {
            let disk = |node: &mut Node| {
                node.description
                    .as_mut()
                    .unwrap()
                    .engine
                    .labels
                    .insert(DISK_LABEL.into(), format!("disk{number}"));
            };
            swarm.change_node(number, disk).await;
        }
        restore_across_a_promotion(swarm).await;

        set_state(swarm, 1, NodeState::Down).await;
        set_state(swarm, 2, NodeState::Down).await;
        for (old, new) in [(1, 4), (2, 5)] {
            let entry = Node::clone(swarm.store.view().node(&node_id(old)).unwrap());
            let mut node = Node { id: node_id(new), owes_inventory: false, ..entry };
            node.status.state = NodeState::Ready;

            for name in ["db", "wal"] {
                let mut disks = swarm.disks.lock();
                let data = disks.live.remove(&(node_id(old), name.into())).unwrap();
                disks.live.insert((node_id(new), name.into()), data);
            }
            let join = |tx: &mut Transaction| {
                let mut node = node.clone();
                restored::demand_inventory_of_newcomer(tx, &mut node);
                tx.create(node);
                Ok(())
            };
            swarm.update(join).await;
            take_inventories(swarm, &[]).await;
            assert_eq!(swarm.volume("db").is_undecided(), new == 5, "its own copy is no rival");
        }

        let db = swarm.volume("db");
        assert_eq!(Vec::from_iter(db.candidates.iter().map(|it| it.place.node.clone())), [5, 4].map(node_id));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_backup_is_not_restored_onto_data_that_the_snapshot_lacks() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        pin(swarm, "db").await;
        let data = LiveData { exists: true, ..LiveData::default() };
        let inspected = Inspected { volumes: vec![data], ..Inspected::default() };
        let check = |name: &str| {
            let copies = CopySet::new(&node_id(1), &[name.into()]);
            preflight::check_restore(&swarm.store.view(), &copies, &inspected)
        };

        check("db").unwrap();
        assert!(check("notes").unwrap_err().to_string().contains("swarmctl volume place notes host1"));
    })
    .await;
}
