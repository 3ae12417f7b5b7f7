//! Stacks take checkpoints, return to them, and give their volumes settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::copy::command::Kind;
use proto::model::*;
use raft_store::{Tables, Transaction};
use tokio::time::sleep;

use super::swarm::{Fault, Swarm};
use super::{KEEP, SETTLING, is_activation, start_move, succeeds};
use crate::error::Error;
use crate::features::copies::operations::room;
use crate::features::copies::standbys::settings;
use crate::features::stacks::{self, Options, Outcome, Premises};
use crate::fixtures::{node_id, service};

const CHECKPOINT: Options = Options { checkpoint: Some(true), prune: true, atomic: false, timeout: None };

/// Each service but `web` has a volume of its own.
fn shop(image: &str) -> StackSpec {
    let member = |name: &str| {
        let mut spec = Arc::unwrap_or_clone(service(1, &[]).spec);
        spec.annotations =
            Annotations { name: name.into(), labels: [(STACK_LABEL.into(), "shop".into())].into() };
        spec.mode = Mode::Replicated { replicas: 1 };

        let container = &mut Arc::make_mut(&mut spec.task).container;
        container.image = image.into();
        if name != "shop_web" {
            container.mounts.push(Mount {
                kind: MountType::Volume,
                source: name.into(),
                target: "/data".into(),
                volume: Some(VolumeOptions { labels: spec.annotations.labels.clone(), ..Default::default() }),
                ..Mount::default()
            });
            spec.volume_group.push(name.into());
        }
        StackService { spec, has_default_restart: false, restarts_with: Vec::new() }
    };

    let storage = StorageSpec { checkpoint_keep: Some(KEEP), ..StorageSpec::default() };
    StackSpec {
        services: ["shop_db", "shop_queue", "shop_web"].map(member).into(),
        storage,
        ..StackSpec::default()
    }
}

async fn ended(swarm: &Swarm) -> Arc<Stack> {
    let find =
        |view: &Tables| view.stacks().by_name("shop").filter(|it| !it.rollout.is_in_progress()).cloned();
    swarm.until("the end of the rollout", find).await
}

async fn deploy(swarm: &Swarm, spec: &StackSpec) -> Outcome {
    let outcome =
        swarm.update(|tx| stacks::deploy(tx, "shop", spec, &[], CHECKPOINT, &Premises::default())).await;
    Outcome { stack: Arc::unwrap_or_clone(ended(swarm).await), ..outcome }
}

/// Leaves revision 2 running on node 1, and revision 1 with a checkpoint.
async fn migrate(swarm: &Swarm) -> Stack {
    swarm.set_others(Availability::Pause).await;
    deploy(swarm, &shop("old")).await;
    swarm.set_others(Availability::Active).await;
    swarm.disks.lock().accepts_loss = true;
    deploy(swarm, &shop("new")).await.stack
}

fn roll_back(tx: &mut Transaction) -> Result<Outcome, Error> {
    stacks::roll_back_with_data(tx, "shop", 1, &Premises::default())
}

fn trial(swarm: &Swarm) -> Transaction {
    Transaction::trial_on(swarm.store.view(), swarm.store.clock().now())
}

fn running_images(view: &Tables) -> String {
    let running = view.tasks().iter().filter(|task| task.status.state == TaskState::Running);
    BTreeSet::from_iter(running.map(|task| task.spec.container.image.as_str())).into_iter().collect()
}

#[tokio::test(start_paused = true)]
async fn no_code_runs_while_the_data_goes_back() {
    for fault in [Fault::Delay, Fault::Election, Fault::LostAnswer] {
        Swarm::run(async |swarm| {
            migrate(swarm).await;
            swarm.inject(fault, is_activation);
            swarm.update(roll_back).await;
            assert!(stacks::start(&mut trial(swarm), "shop", &[]).is_err());

            let check = |view: &Tables| {
                let reverted = view.volumes().iter().filter(|volume| volume.epoch > 1).count();
                let images = running_images(view);
                assert!(
                    matches!((&*images, reverted), ("new", 0) | ("", _) | ("old", 2)),
                    "{images} {reverted}"
                );
                view.stacks().by_name("shop").filter(|stack| !stack.rollout.is_in_progress()).cloned()
            };
            assert_eq!(swarm.until("the rollback", check).await.rollout.state, RolloutState::Deployed);

            // The first task's start, and the new task's start.
            assert_eq!(swarm.disks.lock().acknowledged["shop_db"], 2);
            assert!(swarm.store.view().services().iter().all(|service| service.previous_spec.is_none()));
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_serves_one_rollback_after_another_until_it_expires() {
    Swarm::run(async |swarm| {
        let checkpoint = migrate(swarm).await.checkpoint(1).cloned();
        for _ in 0..2 {
            swarm.update(roll_back).await;
            assert_eq!(ended(swarm).await.checkpoint(1), checkpoint.as_ref());
            assert_eq!(swarm.disks.lock().acknowledged["shop_db"], 2);
            deploy(swarm, &shop("new")).await;
        }

        sleep(KEEP + SETTLING).await;
        assert!(roll_back(&mut trial(swarm)).unwrap_err().to_string().contains("has expired"));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_rollback_without_room_uses_the_checkpoint_up_only_on_request() {
    Swarm::run(async |swarm| {
        migrate(swarm).await;
        let view = swarm.store.view();
        let copies = stacks::checkpoint_copies(&view, "shop", 1, swarm.store.clock().now());

        // Each of the two volumes would fit alone.
        swarm.disks.lock().free_bytes = Some(1);
        room::check(&swarm.link(), &view, &copies[..1]).await.unwrap();
        room::check(&swarm.link(), &view, &copies).await.unwrap_err();

        let premises = Premises { consumes_checkpoint: true, ..Premises::default() };
        swarm.update(|tx| stacks::roll_back_with_data(tx, "shop", 1, &premises)).await;
        let stack = ended(swarm).await;
        assert_eq!((stack.rollout.state, stack.checkpoint(1)), (RolloutState::Deployed, None));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_checkpoint_changes_no_service() {
    Swarm::run(async |swarm| {
        deploy(swarm, &shop("old")).await;
        let services = |swarm: &Swarm| Vec::from_iter(swarm.store.view().services().iter().cloned());
        let before = services(swarm);

        // A service that hands its volume over would be removed first.
        let mut renamed = shop("new");
        renamed.services[0].spec.annotations.name = "shop_database".into();
        swarm.inject(Fault::Refusal, |command| matches!(command, Kind::Copy(_)));
        let failed = deploy(swarm, &renamed).await.stack;
        assert!(failed.rollout.data_failure().unwrap().contains("the disk is full"));

        sleep(SETTLING).await;
        assert_eq!(services(swarm), before);
        assert!(swarm.disks.lock().side.is_empty());

        assert!(deploy(swarm, &renamed).await.stack.checkpoint(1).is_some());
        assert_eq!(running_images(&swarm.store.view()), "new");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_outlasts_repeated_deploys_until_it_expires() {
    Swarm::run(async |swarm| {
        let first = migrate(swarm).await;
        for _ in 0..2 {
            swarm.update(|tx| stacks::stop(tx, "shop", &[])).await;
            assert_eq!(deploy(swarm, &shop("new")).await.stack.checkpoint(1), first.checkpoint(1));
        }
        sleep(SETTLING).await;
        assert_eq!(swarm.volume("shop_db").side_copies.len(), 2);

        sleep(KEEP).await;
        assert!(roll_back(&mut trial(swarm)).unwrap_err().to_string().contains("has expired"));
        assert!(swarm.disks.lock().side.is_empty());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_has_moved_returns_to_its_checkpoint() {
    Swarm::run(async |swarm| {
        migrate(swarm).await;
        succeeds(swarm, &start_move(swarm, "shop_db", 2).await).await;

        assert!(swarm.update(roll_back).await.decisions.concat().contains("Its services return to"));
        assert_eq!(ended(swarm).await.rollout.state, RolloutState::Deployed);
        assert_eq!(swarm.volume("shop_db").node(), Some(&node_id(1)));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_rollback_says_that_the_checkpoint_is_on_a_drained_node() {
    Swarm::run(async |swarm| {
        migrate(swarm).await;
        succeeds(swarm, &start_move(swarm, "shop_db", 2).await).await;
        swarm.change_node(1, |node| node.spec.availability = Availability::Drain).await;

        let refusal = roll_back(&mut trial(swarm)).unwrap_err().to_string();
        assert!(refusal.starts_with("the checkpoint of shop_db is on node host1"), "{refusal}");
        assert!(refusal.contains("node host1 is drained"), "{refusal}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_partial_rollback_keeps_the_services_stopped_until_it_is_repeated() {
    Swarm::run(async |swarm| {
        migrate(swarm).await;
        for _ in 0..2 {
            swarm.inject(Fault::Refusal, is_activation);
            swarm.update(roll_back).await;
            assert!(ended(swarm).await.rollout.data_failure().unwrap().contains("stay stopped"));

            sleep(SETTLING).await;
            assert_eq!(running_images(&swarm.store.view()), "");
            assert!(stacks::start(&mut trial(swarm), "shop", &[]).is_err());
        }

        swarm.update(roll_back).await;
        ended(swarm).await;
        assert_eq!(running_images(&swarm.store.view()), "old");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_rollback_that_has_changed_no_data_starts_the_newer_code_again() {
    Swarm::run(async |swarm| {
        for mut spec in [shop("old"), shop("new")] {
            spec.services.remove(1);
            deploy(swarm, &spec).await;
        }
        swarm.inject(Fault::Refusal, is_activation);
        swarm.update(roll_back).await;

        assert!(ended(swarm).await.checkpoint(1).is_some());
        sleep(SETTLING).await;
        assert_eq!(running_images(&swarm.store.view()), "new");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_deploy_changes_only_the_settings_that_a_revision_names() {
    Swarm::run(async |swarm| {
        let standby = |count| VolumeSettings {
            standby: Some(StandbyPolicy { count, ..Default::default() }),
            ..VolumeSettings::default()
        };
        deploy(swarm, &shop("old")).await;
        swarm.update(|tx| settings::update(tx, &"shop_db".into(), &standby(2))).await;

        let mut spec = shop("new");
        deploy(swarm, &spec).await;
        assert!(swarm.volume("shop_db").standby.is_some());

        spec.storage.volumes.insert("shop_db".into(), standby(1));
        let changes = deploy(swarm, &spec).await.changes;
        assert_eq!(changes.iter().find(|change| change.kind == "volume").unwrap().overwritten, ["standby"]);
        assert_eq!(deploy(swarm, &spec).await.changes, []);

        let outcome = swarm.update(|tx| stacks::roll_back(tx, "shop", 2, &Premises::default())).await;
        assert!(outcome.warnings.concat().contains("volume shop_db keeps its standby"));
        assert!(swarm.volume("shop_db").standby.is_some());
    })
    .await;
}
