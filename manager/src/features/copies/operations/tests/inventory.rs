//! A drain and a removal handle all data on the nodes, or name it.

use proto::model::*;
use proto::stack::RemoveStackRequest;
use proto::volume::InventoryItem;
use proto::wire::GetUsageRequest;
use raft_store::Transaction;
use tokio::time::sleep;

use super::swarm::Swarm;
use super::{OPTIONS, SETTLING, succeeds};
use crate::control::dispatcher::usage;
use crate::error::Error;
use crate::features::copies::inventory::survey::Survey;
use crate::features::copies::operations::drain::{Drain, Order};
use crate::features::copies::standbys::settings;
use crate::features::volumes::removal;
use crate::fixtures::{node_id, remove, service_id};
use crate::rules::volumes::edit;

/// Node 1 has the `further` items too.
fn survey(swarm: &Swarm, further: &[InventoryItem]) -> Survey {
    let reports = [1, 2, 3].map(node_id).map(|node| (node.clone(), swarm.disks.lock().inventory(&node)));
    let mut survey = Survey { reports: reports.into(), ..Survey::default() };
    survey.reports.get_mut(&node_id(1)).unwrap().inventory.extend_from_slice(further);
    survey
}

fn drain(tx: &mut Transaction, survey: &Survey, force: bool) -> Result<Drain, Error> {
    Order { node: &node_id(1), survey, options: OPTIONS, force }.start(tx)
}

fn trial(swarm: &Swarm) -> Transaction {
    Transaction::trial_on(swarm.store.view(), swarm.store.clock().now())
}

fn item(name: &str) -> InventoryItem {
    InventoryItem { name: name.into(), ..InventoryItem::default() }
}

async fn scale(swarm: &Swarm, replicas: u64) {
    swarm.change_service(1, |spec| spec.mode = Mode::Replicated { replicas }).await;
    sleep(SETTLING).await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_moves_the_volume_of_a_service_without_tasks() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        scale(swarm, 0).await;
        assert!(swarm.store.view().tasks().iter().next().is_none());

        let survey = survey(swarm, &[]);
        let started = swarm.update(|tx| drain(tx, &survey, false)).await;
        assert_eq!(started.left_out, [""; 0]);
        succeeds(swarm, &started.operations[0]).await;

        scale(swarm, 1).await;
        assert_eq!(swarm.disks.lock().acknowledged["db"], 3);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_names_all_that_stays() {
    Swarm::run(async |swarm| {
        swarm.create(1, &["db"]).await;
        scale(swarm, 0).await;
        // An earlier release has not recorded which copy the service had.
        remove(&swarm.store, VolumeName::from("db")).await;
        swarm.disks.lock().live.entry((node_id(2), "db".into())).or_default().writes = 1;
        swarm.create(2, &["moving"]).await;

        let survey = survey(swarm, &[InventoryItem { container: "lone".into(), ..item("notes") }, item("old")]);
        let started = drain(&mut trial(swarm), &survey, false).unwrap();
        assert_eq!(started.operations.len(), 1);
        assert_eq!(
            started.left_out,
            [
                "volume db stays on host1: service svc1 has no task, and several nodes have data under that name: \
                 choose one with \"swarmctl volume place db NODE\"",
                "volume notes stays on host1: it belongs to the standalone container lone",
                "volume old stays on host1: no service or container uses it",
            ]
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn only_force_lets_a_drain_delete_a_volume_or_do_without_the_inventory() {
    Swarm::run(async |swarm| {
        swarm.create(1, &[]).await;
        let task_id = swarm.running_on(1, 1).await.to_string();
        let listed = survey(swarm, &[InventoryItem { task_id, ends_with_task: true, ..item("5f3a") }]);
        let silent =
            Survey { failures: [(node_id(1), "does not answer".into())].into(), ..Survey::default() };

        for (survey, refusal, warning) in [
            (&listed, "would delete the unnamed volume 5f3a of service svc1", "is deleted with its task"),
            (&silent, "cannot list the data on node host1", "other data may stay"),
        ] {
            let refused = drain(&mut trial(swarm), survey, false).unwrap_err().to_string();
            assert!(refused.contains(refusal) && refused.contains("--force"), "{refused}");
            assert!(drain(&mut trial(swarm), survey, true).unwrap().left_out.concat().contains(warning));
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_removal_of_a_stack_ends_the_standbys_of_all_volumes_that_no_other_service_mounts() {
    for is_mounted in [false, true] {
        Swarm::run(async |swarm| {
            swarm.create(1, &["db", "wal"]).await;
            let policy = StandbyPolicy { count: 1, ..StandbyPolicy::default() };
            let wanted = VolumeSettings { standby: Some(policy), ..VolumeSettings::default() };
            swarm.update(|tx| settings::update(tx, &"db".into(), &wanted)).await;
            swarm.until("a standby", |view| view.standbys().iter().find_map(|it| it.as_of)).await;

            let own = |tx: &mut Transaction| {
                for name in ["db", "wal"] {
                    edit::change(tx, &name.into(), |volume| volume.owner = Some("shop".into()));
                }
                Ok(())
            };
            swarm.update(own).await;
            if !is_mounted {
                remove(&swarm.store, service_id(1)).await;
            }

            let request =
                RemoveStackRequest { name: "shop".into(), remove_volumes: true, kept_volumes: vec![] };
            let ended = swarm.update(|tx| removal::end_copying(tx, &request)).await;
            assert_eq!(ended.is_empty(), is_mounted);
            sleep(SETTLING).await;

            // A node deletes only what the managers do not need.
            let question = GetUsageRequest { volumes: vec!["db".into(), "wal".into()], ..Default::default() };
            assert_eq!(
                usage::find(&swarm.store.view(), &node_id(1), question).volumes.is_empty(),
                !is_mounted
            );
            assert_eq!(swarm.disks.lock().side.is_empty(), !is_mounted);
        })
        .await;
    }
}
