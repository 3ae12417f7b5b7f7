//! Single lives that check what a deploy says and records.

use std::sync::Arc;

use manager::features::stacks::{self, Options, Outcome};
use proto::model::*;
use proto::volume::Planned;
use proto::volume::planned::State;
use raft_store::Transaction;

use super::machines::MACHINES;
use super::project::{Project, STACK, UNNAMED, unnamed_volume};
use super::{Life, Step};

impl Life {
    /// Tries a deploy in which `change` has altered the database. Returns what it would write too.
    fn plan(&self, change: impl Fn(&mut ServiceSpec)) -> Result<(Outcome, Transaction), String> {
        let mut spec = self.project.spec();
        change(&mut spec.services[0].spec);

        let mut tx = Transaction::trial_on(self.world.store.view(), self.world.now());
        let outcome = stacks::deploy(&mut tx, STACK, &spec, &[], Options::default(), &self.premises(&spec));
        outcome.map(|outcome| (outcome, tx)).map_err(|error| error.to_string())
    }

    fn states(&self, change: impl Fn(&mut ServiceSpec)) -> Vec<State> {
        self.plan(change).unwrap().0.volumes.iter().map(Planned::state).collect()
    }

    fn warnings(&self) -> String {
        self.plan(|_| {}).unwrap().0.warnings.join("\n")
    }

    async fn finish(&mut self, step: Step) {
        self.take(step).await;
        self.come_to_rest().await;
    }

    /// Removes the stack, and gives its volume to a stack that no longer exists.
    async fn pass_to_earlier_name(&mut self, name: &str, new_name: &str) {
        self.finish(Step::Remove).await;
        let volume = Volume::clone(self.world.store.view().volumes().get(&name.into()).unwrap());
        self.world.write(|tx| tx.remove(&volume.id)).await;
        self.world.put(Volume { id: new_name.into(), owner: Some("old".into()), ..volume }).await;
    }
}

fn first_mount(service: &mut ServiceSpec) -> &mut Mount {
    &mut Arc::make_mut(&mut service.task).container.mounts[0]
}

#[tokio::test(start_paused = true)]
async fn a_new_volume_of_a_group_goes_to_the_unnamed_data_of_a_member() {
    for machine in 0..MACHINES {
        let mut project = Project::with_both_volumes();
        project.machine = Some(machine);
        let mut life = Life::of(project).await;
        life.finish(Step::Remove).await;

        life.project.machine = None;
        life.project.has_backup = true;
        life.finish(Step::RenameVolume).await;
        assert_eq!(life.machines.home_of("shop_other"), machine);
    }
}

#[tokio::test(start_paused = true)]
async fn the_plan_says_what_becomes_of_unnamed_volumes() {
    let life = Life::of(Project::with_unnamed_volume()).await;

    assert_eq!(life.states(|_| {}), [State::Found]);
    assert_eq!(life.states(|db| db.mode = Mode::Replicated { replicas: 2 }), [State::Found, State::New]);
    assert_eq!(life.states(|db| db.mode = Mode::Global), [State::New, State::LeftBehind]);
    assert_eq!(life.states(|db| first_mount(db).target = "/other".into()), [State::New, State::LeftBehind]);
}

#[tokio::test(start_paused = true)]
async fn an_unnamed_volume_is_found_while_its_node_is_drained() {
    let mut life = Life::of(Project::with_unnamed_volume()).await;

    life.finish(Step::Drain(life.machines.home_of(unnamed_volume().as_str()))).await;

    assert_eq!(life.states(|_| {}), [State::Found]);
    assert!(life.warnings().contains("waits for a node"), "{}", life.warnings());
}

#[tokio::test(start_paused = true)]
async fn an_unnamed_volume_that_the_store_lacks_is_found_unless_two_nodes_have_it() {
    let mut life = Life::of(Project::with_unnamed_volume()).await;
    let name = unnamed_volume();
    life.finish(Step::Remove).await;
    life.world.write(|tx| tx.remove(&name)).await;

    assert_eq!(life.states(|_| {}), [State::Found]);

    life.machines.fill((life.machines.home_of(name.as_str()) + 1) % MACHINES, name.as_str());
    assert!(life.plan(|_| {}).is_err_and(|error| error.contains("choose the right node")));
}

#[tokio::test(start_paused = true)]
async fn after_a_restore_a_new_replica_goes_to_the_data_that_the_backup_lacks() {
    let name = SlotMount { service: "shop_db".into(), slot: Slot(2), path: UNNAMED.into() }.volume_name();
    for home in 0..MACHINES {
        let mut life = Life::of(Project::with_unnamed_volume()).await;
        life.machines.fill(home, name.as_str());
        life.take(Step::Restore(0)).await;

        let mut db = Service::clone(life.world.store.view().services().by_name("shop_db").unwrap());
        Arc::make_mut(&mut db.spec).mode = Mode::Replicated { replicas: 2 };
        life.world.write(|tx| tx.update(db.clone())).await;
        life.come_to_rest().await;

        assert_eq!(life.machines.home_of(name.as_str()), home);
        assert_eq!(life.states(|_| {}), [State::Found; 2], "a deploy keeps the replica");
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_the_store_lacks_is_reported() {
    let mut life = Life::of(Project::with_volume()).await;
    let other = (life.machines.home_of("shop_data") + 1) % MACHINES;
    life.finish(Step::Remove).await;

    life.machines.fill(other, "shop_data");

    assert!(life.warnings().contains(&format!("also has data on m{other}")), "{}", life.warnings());
}

#[tokio::test(start_paused = true)]
async fn a_deploy_follows_the_only_node_that_has_a_volume() {
    let mut life = Life::of(Project::with_volume()).await;
    let home = life.machines.home_of("shop_data");
    let other = (home + 1) % MACHINES;
    life.finish(Step::Remove).await;

    life.machines.wipe(home, "shop_data");
    life.machines.fill(other, "shop_data");

    let (_, tx) = life.plan(|_| {}).unwrap();
    let copies = Vec::from_iter(tx.volumes().get(&"shop_data".into()).unwrap().copies().cloned());
    assert!(matches!(&copies[..], [only] if only.hostname == format!("m{other}")), "{copies:?}");
}

#[tokio::test(start_paused = true)]
async fn the_owner_of_a_volume_follows_the_project() {
    let mut life = Life::of(Project::with_volume()).await;
    let owner =
        |(_, tx): (Outcome, Transaction)| tx.volumes().get(&"shop_data".into()).unwrap().owner.clone();

    assert_eq!(life.plan(|db| first_mount(db).volume = None).map(owner), Ok(None));

    life.pass_to_earlier_name("shop_data", "shop_data").await;
    assert_eq!(life.plan(|_| {}).map(owner), Ok(Some(STACK.into())));
}

#[tokio::test(start_paused = true)]
async fn a_renamed_stack_waits_for_the_node_of_its_host_path() {
    let mut life = Life::of(Project::with_host_path()).await;
    let home = life.machines.home_of("/srv/data");
    life.pass_to_earlier_name("shop:/srv/data", "old:/srv/data").await;

    life.take(Step::CutOff(home)).await;

    assert_eq!(life.plan(|_| {}).unwrap().0.volumes[0].node, format!("m{home}"));
}

#[tokio::test(start_paused = true)]
async fn a_service_without_a_group_runs_where_the_volume_of_its_stack_is() {
    let mut life = Life::of(Project::with_volume()).await;
    let mut reader = crate::support::service("shop_reader", 2);
    let mut spec = ServiceSpec {
        mode: reader.spec.mode,
        volume_group: Vec::new(),
        ..life.project.spec().services.remove(0).spec
    };
    spec.annotations.name = reader.name().into();
    first_mount(&mut spec).read_only = true;
    reader.spec = Arc::new(spec);

    life.world.put(reader.clone()).await;
    life.come_to_rest().await;

    let view = life.world.store.view();
    let nodes = Vec::from_iter(view.tasks().by_service(&reader.id).map(|task| task.node.as_ref()));
    assert_eq!(nodes, [view.volumes().get(&"shop_data".into()).unwrap().node(); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_removed_stack_leaves_no_volume_that_no_task_has_had() {
    let mut project = Project::with_volume();
    project.machine = Some(MACHINES);
    let mut life = Life::of(project).await;
    assert_eq!(life.world.store.view().volumes().len(), 1);

    life.finish(Step::Remove).await;

    assert_eq!(life.world.store.view().volumes().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_deploy_during_an_outage_does_not_spoil_its_revision() {
    let mut life = Life::of(Project::with_volume()).await;
    life.finish(Step::Drain(life.machines.home_of("shop_data"))).await;

    assert!(life.deploy(false).await);
    life.end_rollout().await;

    let view = life.world.store.view();
    let stack = view.stacks().by_name(STACK).unwrap();
    assert_eq!(stack.rollout.state, RolloutState::Failed);
    assert_eq!(Vec::from_iter(stack.deployed_revisions()), [1]);
}

#[tokio::test(start_paused = true)]
async fn volumes_with_the_slot_in_their_name_are_planned_and_guarded() {
    let mut life = Life::of(Project::with_volume()).await;
    let per_slot = |db: &mut ServiceSpec| {
        db.mode = Mode::Replicated { replicas: 2 };
        first_mount(db).source = "pg-{{.Task.Slot}}".into();
    };
    assert_eq!(life.states(per_slot), [State::New, State::New, State::LeftBehind]);

    life.finish(Step::Remove).await;
    life.machines.fill(0, "pg-2");
    assert_eq!(life.states(per_slot), [State::New, State::Found, State::LeftBehind]);

    let elsewhere = |db: &mut ServiceSpec| {
        per_slot(db);
        Arc::make_mut(&mut db.task).placement.constraints.push("node.hostname!=m0".into());
    };
    assert!(life.plan(elsewhere).is_err_and(|error| error.contains("rule out")));

    let mut other = crate::support::service("other", 1);
    let spec = Arc::make_mut(&mut other.spec);
    spec.task = life.project.spec().services.remove(0).spec.task;
    per_slot(spec);
    life.world.put(other).await;
    assert!(life.plan(per_slot).is_err_and(|error| error.contains("second writer")));
    let by_name = |db: &mut ServiceSpec| first_mount(db).source = "pg-1".into();
    assert!(life.plan(by_name).is_err_and(|error| error.contains("second writer")));
}

#[tokio::test(start_paused = true)]
async fn a_volume_keeps_its_node_while_its_service_is_global() {
    let life = Life::of(Project::with_volume()).await;

    let (_, tx) = life.plan(|db| db.mode = Mode::Global).unwrap();

    assert!(tx.volumes().get(&"shop_data".into()).unwrap().has_data());

    let elsewhere = |db: &mut ServiceSpec| {
        db.mode = Mode::Global;
        let constraint = format!("node.hostname!=m{}", life.machines.home_of("shop_data"));
        Arc::make_mut(&mut db.task).placement.constraints.push(constraint);
    };
    assert!(life.plan(elsewhere).is_err_and(|error| error.contains("rule out")));
}

#[tokio::test(start_paused = true)]
async fn a_rollback_to_constraints_that_rule_out_the_data_is_refused() {
    let mut project = Project::with_volume();
    project.machine = Some(MACHINES);
    let mut life = Life::of(project).await;
    life.finish(Step::Constrain(None)).await;

    let mut tx = Transaction::trial_on(life.world.store.view(), life.world.now());
    let refusal = stacks::roll_back(&mut tx, STACK, 1, &Default::default()).unwrap_err();

    assert!(refusal.to_string().contains("which the constraints or the platform rule out"), "{refusal}");
}
