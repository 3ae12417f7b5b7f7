//! A stack's standbys reach its later volumes, and end only by name.

use std::sync::Arc;

use proto::model::*;
use raft_store::Tables;
use tokio::time::sleep;

use super::SETTLING;
use super::swarm::Swarm;
use crate::features::copies::backups::fixtures::{schedule, target};
use crate::features::copies::standbys::settings;
use crate::features::stacks::{self, Options, Premises};
use crate::fixtures::{put, service};

/// Each service has one volume.
fn shop(services: &[(&str, &str)], storage: StorageSpec) -> StackSpec {
    let member = |(name, volume): &(&str, &str)| {
        let mut spec = Arc::unwrap_or_clone(service(1, &[]).spec);
        spec.annotations =
            Annotations { name: (*name).into(), labels: [(STACK_LABEL.into(), "shop".into())].into() };
        spec.mode = Mode::Replicated { replicas: 1 };
        spec.volume_group.push((*volume).into());

        let options = VolumeOptions { labels: spec.annotations.labels.clone(), ..VolumeOptions::default() };
        Arc::make_mut(&mut spec.task).container.mounts.push(Mount {
            kind: MountType::Volume,
            source: (*volume).into(),
            target: "/data".into(),
            volume: Some(options),
            ..Mount::default()
        });
        StackService { spec, has_default_restart: false, restarts_with: Vec::new() }
    };
    StackSpec { services: services.iter().map(member).collect(), storage, ..StackSpec::default() }
}

fn policy(count: u32) -> StandbyPolicy {
    StandbyPolicy { count, ..StandbyPolicy::default() }
}

fn of_stack(count: u32) -> StorageSpec {
    StorageSpec { stack_standby: Some(policy(count)), ..StorageSpec::default() }
}

fn by_hand(count: u32) -> VolumeSettings {
    VolumeSettings { standby: Some(policy(count)), ..VolumeSettings::default() }
}

/// Returns the warnings.
async fn deploy(swarm: &Swarm, spec: &StackSpec) -> String {
    let options = Options { checkpoint: None, prune: true, atomic: false, timeout: None };
    let outcome =
        swarm.update(|tx| stacks::deploy(tx, "shop", spec, &[], options, &Premises::default())).await;
    let has_ended =
        |view: &Tables| view.stacks().by_name("shop").filter(|it| !it.rollout.is_in_progress()).map(drop);
    swarm.until("the end of the rollout", has_ended).await;
    sleep(SETTLING).await;
    outcome.warnings.join("\n")
}

fn counts(swarm: &Swarm) -> Vec<u32> {
    let view = swarm.store.view();
    view.volumes().iter().map(|volume| volume.standby.as_ref().map_or(0, |policy| policy.count)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_stacks_standby_covers_later_volumes_and_ends_only_by_name() {
    Swarm::run(async |swarm| {
        let all = [("shop_a", "shop_a"), ("shop_b", "shop_b"), ("shop_c", "shop_c")];
        deploy(swarm, &shop(&all[..1], of_stack(1))).await;
        assert_eq!(counts(swarm), [1]);

        let refused = swarm
            .store
            .update(&raft_store::Actor::System, |tx| settings::update(tx, &"shop_a".into(), &by_hand(0)));
        assert!(refused.await.is_err(), "the stack would undo it");
        swarm.update(|tx| settings::update(tx, &"shop_a".into(), &by_hand(2))).await;

        let mut storage = of_stack(1);
        storage.volumes.insert("shop_c".into(), by_hand(0));
        deploy(swarm, &shop(&all, storage)).await;
        assert_eq!(counts(swarm), [2, 1, 0]);
        let whole = |view: &Tables| view.standbys().iter().filter(|it| it.as_of.is_some()).count();
        swarm.until("three standbys", |view| (whole(view) == 3).then_some(())).await;

        let warnings = deploy(swarm, &shop(&all, StorageSpec::default())).await;
        assert!(warnings.contains("keep their standbys"), "{warnings}");
        assert_eq!(counts(swarm), [2, 1, 0]);

        let warnings = deploy(swarm, &shop(&all, of_stack(0))).await;
        assert!(warnings.contains("shop_b loses a protection: a standby"), "{warnings}");
        assert_eq!(counts(swarm), [0, 0, 0]);

        deploy(swarm, &shop(&all, of_stack(1))).await;
        swarm.update(|tx| stacks::roll_back(tx, "shop", 4, &Premises::default())).await;
        assert_eq!(counts(swarm), [1, 1, 1]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_backup_schedule_outlasts_its_keys() {
    Swarm::run(async |swarm| {
        put(&swarm.store, [target()]).await;
        let spec = BackupScheduleSpec { cron: "@yearly".into(), ..schedule().spec };
        let services = [("shop_db", "shop_db")];
        deploy(swarm, &shop(&services, StorageSpec { stack_backup: Some(spec), ..StorageSpec::default() }))
            .await;

        let warnings = deploy(swarm, &shop(&services, StorageSpec::default())).await;
        assert!(warnings.contains("backup schedule rm stack/shop@offsite"), "{warnings}");
        assert!(swarm.store.view().backup_schedules().get(&schedule().id).is_some());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_plan_warns_of_a_move_to_a_volume_with_less_protection() {
    for (service, storage, warns) in [
        ("shop_db", StorageSpec::default(), true),
        ("shop_renamed", StorageSpec::default(), true),
        ("shop_db", of_stack(1), false),
    ] {
        Swarm::run(async |swarm| {
            deploy(swarm, &shop(&[("shop_db", "shop_pgdata")], StorageSpec::default())).await;
            swarm.update(|tx| settings::update(tx, &"shop_pgdata".into(), &by_hand(1))).await;

            // A volume that has been filled beforehand replaces no data with nothing.
            let mut filled = Volume {
                owner: Some("shop".into()),
                ..Volume::new("shop_pgdata16".into(), VolumeKind::Named)
            };
            filled.current.clone_from(&swarm.volume("shop_pgdata").current);
            put(&swarm.store, [filled]).await;

            let warnings = deploy(swarm, &shop(&[(service, "shop_pgdata16")], storage)).await;
            assert_eq!(warnings.contains("volume update --standby 1 shop_pgdata16"), warns, "{warnings}");
        })
        .await;
    }
}
