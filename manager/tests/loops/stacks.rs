//! Rollouts of stacks, with simulated workers.

mod data;
mod one_node;
mod reservations;
mod switches;

use manager::features::stacks::{self, Options, Outcome, Premises, Rollouts};
use proto::model::*;
use raft_store::Transaction;
use tokio::time::advance;

use crate::simulation::EXITS;
use crate::support::*;

/// Each service is `<name>=<image>`, and depends on the one before it. The image `broken` fails.
fn stack(services: &str) -> StackSpec {
    let mut spec = StackSpec::default();
    for (name, image) in services.split_whitespace().filter_map(|word| word.split_once('=')) {
        let mut new = ServiceSpec::clone(&service(name, 2).spec);
        set_image(&mut new, image);
        new.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
        let before = spec.services.last().map(|before| before.name().to_owned());
        new.dependencies.extend(before.map(|service| Dependency {
            service,
            condition: Condition::Healthy,
            is_optional: false,
        }));
        spec.services.push(StackService { spec: new, has_default_restart: false, restarts_with: Vec::new() });
    }
    spec
}

impl World {
    async fn for_stacks() -> Self {
        let world = Self::with_nodes(0).await;
        world.put(capable_node("n1")).await;
        world
    }

    async fn begin(&self, services: &str, options: Options) {
        self.write(|tx| {
            drop(stacks::deploy(tx, "shop", &stack(services), &[], options, &Premises::default()).unwrap());
        })
        .await;
    }

    async fn roll_out_for(&self, seconds: u64) {
        for _ in 0..seconds {
            self.step(&Rollouts).await;
            self.work_with(|task| EXITS.filter(|_| task.spec.container.image == "broken")).await;
            advance(SECOND).await;
        }
    }

    async fn deploy(&self, services: &str, options: Options) {
        self.begin(services, options).await;
        self.roll_out_for(50).await;
    }

    /// Returns the answer to a deploy, without keeping its changes.
    fn try_deploy(&self, spec: &StackSpec) -> Outcome {
        stacks::deploy(&mut self.stack_trial(), "shop", spec, &[], PRUNE, &Premises::default()).unwrap()
    }

    fn stack_trial(&self) -> Transaction {
        Transaction::trial_on(self.store.view(), self.store.clock().now())
    }

    async fn deploy_spec(&self, spec: &StackSpec) {
        self.write(|tx| drop(stacks::deploy(tx, "shop", spec, &[], PRUNE, &Premises::default()).unwrap()))
            .await;
        self.roll_out_for(30).await;
    }

    /// The images of all running tasks, each as `<service>=<image>`.
    fn running_images(&self) -> String {
        let view = self.store.view();
        let running = view.tasks().iter().filter(|task| task.status.state == TaskState::Running);
        let images =
            running.map(|task| format!("{}={}", task.service_annotations.name, task.spec.container.image));
        Vec::from_iter(std::collections::BTreeSet::from_iter(images)).join(" ")
    }

    fn history(&self) -> Vec<(u64, RolloutState)> {
        self.store
            .view()
            .stacks()
            .by_name("shop")
            .unwrap()
            .history
            .iter()
            .map(|it| (it.number, it.state))
            .collect()
    }
}

const ATOMIC: Options = Options { atomic: true, prune: false, checkpoint: None, timeout: None };
const PRUNE: Options = Options { atomic: false, prune: true, checkpoint: None, timeout: None };

#[tokio::test(start_paused = true)]
async fn the_same_spec_writes_nothing_while_its_rollout_runs_or_after_it() {
    let world = World::for_stacks().await;
    world.begin("db=1 web=1", PRUNE).await;
    for _ in 0..20 {
        world.roll_out_for(1).await;
        let before = world.store.view().index();

        world.begin("db=1 web=1", PRUNE).await;

        assert_eq!(world.store.view().index(), before);
    }
    assert_eq!(world.history(), [(1, RolloutState::Deployed)]);
}

#[tokio::test(start_paused = true)]
async fn a_deploy_at_any_moment_of_another_one_ends_with_its_own_services() {
    for seconds in [0, 1, 2, 6, 12, 18] {
        let world = World::for_stacks().await;
        world.deploy("db=1 old=1", PRUNE).await;
        world.begin("db=2 api=broken web=2", PRUNE).await;
        world.roll_out_for(seconds).await;

        world.deploy("db=3 web=3", PRUNE).await;

        assert_eq!(world.running_images(), "db=3 web=3", "after {seconds} s");
        assert_eq!(world.history().last(), Some(&(3, RolloutState::Deployed)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_is_updated_only_after_its_dependency() {
    let world = World::for_stacks().await;
    world.deploy("db=1 web=1", PRUNE).await;

    world.begin("db=2 web=2", PRUNE).await;

    // The running tasks alone could look the same if both specs changed at once.
    let image = |name| world.service(name).spec.task.container.image.clone();
    let mut stages = Vec::new();
    for _ in 0..40 {
        world.roll_out_for(1).await;

        let db_step = world.store.view().stacks().by_name("shop").unwrap().rollout.steps["db"].state;
        stages.push((db_step, format!("db={} web={}", image("db"), image("web"))));
        if image("web") == "2" {
            let running = world.running_images();
            assert!(running.contains("db=2") && !running.contains("db=1"), "{running}");
        }
    }

    stages.dedup();
    assert_eq!(stages, [(StepState::Applied, "db=2 web=1".into()), (StepState::Done, "db=2 web=2".into())]);
    assert_eq!(world.running_images(), "db=2 web=2");
}

#[tokio::test(start_paused = true)]
async fn the_last_good_revision_outlasts_any_number_of_failed_ones() {
    let world = World::for_stacks().await;
    world.deploy("db=1", PRUNE).await;
    for attempt in 0..12 {
        world.begin(&format!("db=broken new{attempt}=1"), PRUNE).await;
    }

    world.deploy("db=broken", ATOMIC).await;

    assert_eq!(world.running_images(), "db=1");
    assert_eq!((world.history().len(), world.history()[0]), (10, (1, RolloutState::Deployed)));
}

#[tokio::test(start_paused = true)]
async fn a_failed_atomic_deploy_returns_to_the_changes_made_by_hand() {
    let world = World::for_stacks().await;
    world.deploy("db=1 web=1", PRUNE).await;
    world.change_spec("db", |spec| spec.inbound.rules = vec!["web".parse().unwrap()]).await;
    world.scale("db", 3).await;
    let autoscale = Autoscale { replicas: "3..6".parse().unwrap(), targets: Vec::new(), down_delay: SECOND };
    world.change_spec("web", |spec| spec.autoscale = Some(Box::new(autoscale.clone()))).await;
    world.scale("web", 3).await;
    let specs = || ["db", "web"].map(|name| world.service(name).spec.clone());
    let before = specs();

    for revisions in [4, 6] {
        world.deploy("db=1 web=1 new=broken", ATOMIC).await;
        world.roll_out_for(50).await;

        assert_eq!(specs(), before);
        assert_eq!(world.history().last(), Some(&(revisions, RolloutState::Deployed)));
        assert_eq!(
            world.store.view().audit_log().entries().next_back().unwrap().detail,
            "rollback completed"
        );
    }

    world.deploy("db=1 web=1", PRUNE).await;
    assert_eq!(world.service("db").spec.mode.replicas(), Some(3));
}

#[tokio::test(start_paused = true)]
async fn a_service_cannot_return_to_the_spec_of_a_failed_atomic_deploy() {
    let world = World::for_stacks().await;
    world.deploy("db=1 web=1", PRUNE).await;
    world.deploy("db=2 web=1", PRUNE).await;

    world.deploy("db=2 web=broken", ATOMIC).await;
    world.roll_out_for(50).await;

    assert_eq!(world.service("web").previous_spec, None);
    assert!(world.service("db").previous_spec.is_some());
}

#[tokio::test(start_paused = true)]
async fn deploying_the_reverted_file_clears_the_failure_of_an_atomic_deploy() {
    let world = World::for_stacks().await;
    let is_rolled_back = || world.store.view().stacks().by_name("shop").unwrap().rollout.cause.is_some();
    world.deploy("db=1", PRUNE).await;
    world.deploy("db=broken", ATOMIC).await;
    assert!(is_rolled_back());
    let history = world.history();
    let db = world.service("db");

    world.deploy("db=1", ATOMIC).await;

    assert!(!is_rolled_back());
    assert_eq!(world.history(), history);
    assert_eq!(world.service("db"), db);
}

#[tokio::test(start_paused = true)]
async fn a_deploy_without_changes_clears_the_automatic_rollback_of_a_service() {
    let world = World::for_stacks().await;
    world.deploy("db=1", PRUNE).await;
    let break_db = |spec: &mut ServiceSpec| {
        set_image(spec, "broken");
        spec.update.failure_action = FailureAction::Rollback;
    };
    world.change_spec("db", break_db).await;
    world.roll_out_for(50).await;
    assert!(world.service("db").automatic_rollback().is_some());

    world.deploy("db=1", PRUNE).await;

    assert_eq!(world.service("db").update_status, None);
}

#[tokio::test(start_paused = true)]
async fn an_atomic_deploy_of_the_same_spec_returns_to_a_repair_made_by_hand() {
    let world = World::for_stacks().await;
    world.deploy("db=broken", PRUNE).await;
    world.change_spec("db", |spec| set_image(spec, "repaired")).await;
    world.roll_out_for(50).await;

    world.deploy("db=broken", ATOMIC).await;

    assert_eq!(world.service("db").spec.task.container.image, "repaired");
}

#[tokio::test(start_paused = true)]
async fn a_stack_that_dockers_client_has_emptied_is_forgotten() {
    let world = World::for_stacks().await;
    world.deploy("db=1", PRUNE).await;

    let id = world.service("db").id.clone();
    world.write(|tx| tx.remove(&id)).await;
    world.roll_out_for(70).await;

    assert_eq!((world.store.view().stacks().len(), world.store.view().revisions().len()), (0, 0));
}

/// Each service is `<name>=<volumes, separated by commas>`.
fn with_volumes(services: &str) -> StackSpec {
    let mut spec = StackSpec::default();
    for (name, volumes) in services.split_whitespace().filter_map(|word| word.split_once('=')) {
        let mut new = service(name, 1);
        for volume in volumes.split(',') {
            let target = format!("/{volume}");
            let mount = Mount { kind: MountType::Volume, source: volume.into(), target, ..Mount::default() };
            task_spec_of(&mut new).container.mounts.push(mount);
            spec_of(&mut new).volume_group.push(volume.into());
        }
        spec_of(&mut new).annotations.labels.insert(STACK_LABEL.into(), "shop".into());
        let spec_of_service = ServiceSpec::clone(&new.spec);
        spec.services.push(StackService {
            spec: spec_of_service,
            has_default_restart: false,
            restarts_with: Vec::new(),
        });
    }
    spec
}

#[tokio::test(start_paused = true)]
async fn the_volumes_of_a_new_stack_are_kept_together_where_all_constraints_allow() {
    let world = World::for_stacks().await;
    world.put(capable_node("n2")).await;
    world.put(capable_node("n3")).await;

    for services in ["a=one b=two c=three", "a=one b=two backup=one,two,three c=three"] {
        let mut spec = with_volumes(services);
        let last = &mut spec.services.last_mut().unwrap().spec.task;
        std::sync::Arc::make_mut(last).placement.constraints.push("node.hostname!=n1".into());
        world
            .write(|tx| drop(stacks::deploy(tx, "shop", &spec, &[], PRUNE, &Premises::default()).unwrap()))
            .await;
        world.roll_out_for(20).await;
    }

    let view = world.store.view();
    let ids = ["a", "b", "c", "backup"].map(|name| &view.services().by_name(name).unwrap().id);
    let nodes = ids.map(|id| world.running_on(id.as_str()).concat());
    assert!(nodes.iter().all(|node| *node == nodes[0] && ["n2", "n3"].contains(&node.as_str())), "{nodes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_deploy_without_changes_fails_while_a_task_waits_for_its_volume() {
    let world = World::for_stacks().await;
    let spec = with_volumes("db=data");
    let deploy = async || world.deploy_spec(&spec).await;
    deploy().await;
    world.change_node("n1", |node| node.spec.availability = Availability::Drain).await;
    world.work().await;

    let warnings = world.try_deploy(&spec).warnings;
    let warning = warnings.iter().find(|it| it.starts_with("service db is unchanged, but waits"));
    assert!(warning.is_some_and(|it| it.contains("n1, which is drained")), "{warnings:?}");

    deploy().await;

    let view = world.store.view();
    let failure = view.stacks().by_name("shop").unwrap().rollout.failures().next().unwrap();
    assert!(failure.reason.contains("volume data is on node n1, which is drained"), "{failure:?}");

    world.change_node("n1", |node| node.spec.availability = Availability::Active).await;
    world.roll_out_for(10).await;
    let tasks = world.store.view().tasks().len();
    deploy().await;
    assert_eq!(world.store.view().stacks().by_name("shop").unwrap().rollout.state, RolloutState::Deployed);
    assert_eq!(world.store.view().tasks().len(), tasks, "the database has restarted");
}

#[tokio::test(start_paused = true)]
async fn relabelling_restarts_tasks_only_once_a_node_has_selinux() {
    let world = World::for_stacks().await;
    let mut spec = with_volumes("db=data");
    world.deploy_spec(&spec).await;

    std::sync::Arc::make_mut(&mut spec.services[0].spec.task).container.mounts[0].relabel = Relabel::Private;
    assert_eq!(world.try_deploy(&spec).changes, []);

    let confine = |node: &mut Node| {
        node.description.as_mut().unwrap().engine.labels.insert(SELINUX_LABEL.into(), "true".into());
    };
    world.change_node("n1", confine).await;
    assert_eq!(world.try_deploy(&spec).changes[0].restarted_tasks, ["db.1"]);
}

fn with_volume_label(key: &str, value: &str) -> StackSpec {
    let mut spec = with_volumes("db=data backup=data");
    for service in &mut spec.services {
        let mount = &mut std::sync::Arc::make_mut(&mut service.spec.task).container.mounts[0];
        mount.volume.get_or_insert_default().labels.insert(key.into(), value.into());
    }
    spec
}

#[tokio::test(start_paused = true)]
async fn only_swarmds_own_labels_of_a_volume_restart_its_tasks() {
    let world = World::for_stacks().await;
    world.deploy_spec(&with_volume_label("tier", "silver")).await;
    let before = world.service("db");
    let relabelled = with_volume_label("tier", "gold");

    let Outcome { changes, warnings, .. } = world.try_deploy(&relabelled);
    world.deploy_spec(&relabelled).await;

    assert_eq!(changes, []);
    assert_eq!(warnings.iter().filter(|it| it.starts_with("volume data keeps its labels")).count(), 1);
    assert_eq!(world.service("db").spec, before.spec);

    let change = &world.try_deploy(&with_volume_label(AFFINITY_LABEL, "preferred")).changes[0];
    assert_eq!(change.restarted_tasks, ["db.1"]);
    assert!(change.overwritten.is_empty(), "the old labels count as a change made by hand");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_warns_if_it_changes_nothing() {
    let world = World::for_stacks().await;
    for services in ["db=1", "db=2", "db=broken"] {
        world.deploy(services, ATOMIC).await;
    }
    let warns = |revision| {
        let outcome = stacks::roll_back(&mut world.stack_trial(), "shop", revision, &Premises::default());
        outcome.unwrap().warnings.iter().any(|it| it.starts_with("the rollback changes nothing"))
    };

    assert!(warns(2));
    assert!(!warns(1));
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_stack_is_not_up_to_date_while_a_replica_has_failed() {
    let world = World::for_stacks().await;
    world.begin("web=1", Options::default()).await;
    world.roll_out_for(60).await;
    let state = || world.store.view().stacks().by_name("shop").unwrap().rollout.state;

    world.begin("web=1", Options::default()).await;
    assert_eq!(state(), RolloutState::Deployed);

    let task = world.store.view().tasks().iter().next().unwrap().id.clone();
    world.observe(&task, TaskState::Failed).await;
    world.begin("web=1", Options::default()).await;
    assert_eq!(state(), RolloutState::Deploying);

    world.roll_out_for(60).await;
    assert_eq!(state(), RolloutState::Deployed);
}
