//! `stack env` changes variables, and nothing else.

use proto::stack::SetEnvironmentRequest;

use super::*;
use crate::simulation::EXITS;

/// The named services have `LEVEL=info`. `migrate` is a job for which `web` waits.
fn shop_with_level(keys: &[&str]) -> StackSpec {
    let mut migrate = member("migrate", 1);
    migrate.spec.mode = Mode::ReplicatedJob { max_concurrent: 0, completions: 1 };
    Arc::make_mut(&mut migrate.spec.task).restart.condition = RestartCondition::None;

    let mut spec = shop();
    let dependency =
        Dependency { service: "shop_migrate".into(), condition: Condition::Completed, is_optional: false };
    spec.services[2].spec.dependencies.push(dependency);
    spec.services.insert(0, migrate);

    for service in spec.services.iter_mut().filter(|it| keys.iter().any(|key| it.name().ends_with(key))) {
        Arc::make_mut(&mut service.spec.task).container.env = vec!["LEVEL=info".into()];
    }
    spec
}

async fn world_with(spec: &StackSpec) -> World {
    let world = deployed(spec).await;
    world.observe(&running_task(&world, "shop_migrate"), TaskState::Complete).await;
    run_for(&world, 30).await;
    world
}

fn running_task(world: &World, name: &str) -> TaskId {
    world.live(world.service(name).id.as_str())[0].id.clone()
}

fn request(name: &str, value: &str) -> SetEnvironmentRequest {
    SetEnvironmentRequest {
        name: "shop".into(),
        values: [(name.into(), value.into())].into(),
        ..Default::default()
    }
}

async fn edit(world: &World, request: &SetEnvironmentRequest) {
    world.write(|tx| drop(stacks::set_environment(tx, request).unwrap())).await;
    roll_out(world).await;
}

/// A task with the level `wrong` fails.
async fn roll_out(world: &World) {
    for _ in 0..60 {
        world.step(&Rollouts).await;
        world.work_with(|task| EXITS.filter(|_| task.spec.container.env == ["LEVEL=wrong"])).await;
        advance(SECOND).await;
    }
}

fn env(world: &World, name: &str) -> String {
    world.service(name).spec.task.container.env.join(" ")
}

fn history(world: &World) -> Vec<String> {
    let view = world.store.view();
    let statuses = &view.stacks().by_name("shop").unwrap().history;
    statuses.iter().map(|status| format!("{} {:?}", status.description, status.state)).collect()
}

fn trial(world: &World) -> Transaction {
    Transaction::trial_on(world.store.view(), world.now())
}

#[tokio::test(start_paused = true)]
async fn an_edit_keeps_changes_by_hand_and_starts_nothing() {
    let world = world_with(&shop_with_level(&["web", "agent", "migrate"])).await;
    world.change_spec("shop_web", |spec| set_image(spec, "hotfix")).await;
    world.scale("shop_web", 3).await;
    command(&world, stacks::stop, &["agent"]).await;
    run_for(&world, 30).await;
    let db = world.service("shop_db");

    edit(&world, &request("LEVEL", "debug")).await;
    edit(&world, &request("LEVEL", "debug")).await;

    assert_eq!(history(&world), ["deploy Deployed", "changed by hand Deployed", "set LEVEL Deployed"]);
    assert_eq!(["shop_web", "shop_agent", "shop_migrate"].map(|name| env(&world, name)), ["LEVEL=debug"; 3]);
    assert_eq!(running(&world), "db web web web");
    assert_eq!(world.service("shop_web").spec.task.container.image, "hotfix");
    assert_eq!(world.service("shop_db"), db);
    assert_eq!(world.tasks(world.service("shop_migrate").id.as_str()).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_next_deploy_says_that_it_overwrites_an_edit() {
    let spec = shop_with_level(&["web"]);
    let world = world_with(&spec).await;
    edit(&world, &request("LEVEL", "debug")).await;

    let plan =
        stacks::deploy(&mut trial(&world), "shop", &spec, &[], Options::default(), &Default::default());
    let web = plan.unwrap().changes.into_iter().find(|change| change.name == "shop_web").unwrap();
    assert_eq!(web.overwritten, ["environment.LEVEL"]);
}

#[tokio::test(start_paused = true)]
async fn an_edit_finishes_the_rollout_that_a_wrong_value_has_failed() {
    let world = world_with(&shop_with_level(&["db"])).await;
    let old_web = running_task(&world, "shop_web");

    edit(&world, &request("LEVEL", "wrong")).await;
    assert_eq!(running_task(&world, "shop_web"), old_web);
    edit(&world, &request("LEVEL", "right")).await;

    assert_eq!(history(&world), ["deploy Deployed", "set LEVEL Failed", "set LEVEL Deployed"]);
    assert_eq!(running(&world), "agent db web web");
    assert_ne!(running_task(&world, "shop_web"), old_web, "web restarts with db");
}

#[tokio::test(start_paused = true)]
async fn only_a_named_service_gets_a_new_variable() {
    let world = world_with(&shop_with_level(&["web", "db"])).await;
    let refusal = |request: &SetEnvironmentRequest| {
        stacks::set_environment(&mut trial(&world), request).unwrap_err().to_string()
    };
    assert!(refusal(&request("NEW", "1")).contains("no service of stack shop has the variable NEW"));
    assert!(!refusal(&request("LEVEL=hunter2", "")).contains("hunter2"));

    let for_web = SetEnvironmentRequest {
        services: vec!["shop_web".into()],
        removed: vec!["LEVEL".into()],
        ..request("NEW", "1")
    };
    world.write(|tx| drop(stacks::set_environment(tx, &for_web).unwrap())).await;
    assert!(refusal(&request("NEW", "2")).contains("has a rollout under way"));

    edit(&world, &for_web).await;
    assert_eq!(["shop_web", "shop_db"].map(|name| env(&world, name)), ["NEW=1", "LEVEL=info"]);
}

#[tokio::test(start_paused = true)]
async fn an_edit_removes_what_a_failed_deploy_was_to_prune() {
    let world = deployed(&shop()).await;
    let mut next = shop();
    next.services.retain(|service| service.name() != "shop_agent");
    Arc::make_mut(&mut next.services[0].spec.task).container.env = vec!["LEVEL=wrong".into()];

    let prune = Options { prune: true, ..Options::default() };
    world.write(|tx| drop(stacks::deploy(tx, "shop", &next, &[], prune, &Default::default()).unwrap())).await;
    roll_out(&world).await;

    let repair = request("LEVEL", "right");
    let removal = stacks::set_environment(&mut trial(&world), &repair).unwrap().changes.pop().unwrap();
    assert_eq!((Effect::from(removal.effect()), removal.name.as_str()), (Effect::Remove, "shop_agent"));

    edit(&world, &repair).await;
    assert_eq!(history(&world), ["deploy Deployed", "deploy Failed", "set LEVEL Deployed"]);
    assert!(world.store.view().services().by_name("shop_agent").is_none());
}
