//! Stopping, starting and restarting the services of a stack, and its one-off tasks.

mod environment;

use std::sync::Arc;

use manager::features::stacks::{self, OneOffReaper, Options, Rollouts};
use proto::model::*;
use proto::stack::{CreateOneOffRequest, ProjectName};
use raft_store::Transaction;
use tokio::time::advance;

use crate::support::*;

const JOB: &str = "job";

type Command<E> = fn(&mut Transaction, &str, &[String]) -> Result<Vec<String>, E>;

fn member(key: &str, replicas: u64) -> StackService {
    let mut spec = ServiceSpec::clone(&service(&format!("shop_{key}"), replicas).spec);
    set_image(&mut spec, "app");
    spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
    StackService { spec, has_default_restart: false, restarts_with: Vec::new() }
}

/// `web` has two replicas, and depends on `db`. `agent` is global.
fn shop() -> StackSpec {
    let mut agent = member("agent", 0);
    agent.spec.mode = Mode::Global;

    let mut web = member("web", 2);
    let dependency =
        Dependency { service: "shop_db".into(), condition: Condition::Healthy, is_optional: false };
    web.spec.dependencies.push(dependency);
    web.restarts_with.push("shop_db".into());

    StackSpec { services: vec![agent, member("db", 1), web], ..StackSpec::default() }
}

async fn deployed(spec: &StackSpec) -> World {
    let world = World::with_nodes(0).await;
    world.put(capable_node("n1")).await;
    deploy(&world, spec).await;
    world
}

async fn deploy(world: &World, spec: &StackSpec) {
    let options = Options { prune: true, ..Options::default() };
    world
        .write(|tx| drop(stacks::deploy(tx, "shop", spec, &[], options, &Default::default()).unwrap()))
        .await;
    run_for(world, 30).await;
}

async fn run_for(world: &World, seconds: u64) {
    for _ in 0..seconds {
        world.step(&Rollouts).await;
        world.work().await;
        advance(SECOND).await;
    }
}

/// Runs a command for the services with these keys.
async fn command<E: std::fmt::Debug>(world: &World, command: Command<E>, keys: &[&str]) {
    let names = Vec::from_iter(keys.iter().map(|key| format!("shop_{key}")));
    world.write(|tx| drop(command(tx, "shop", &names).unwrap())).await;
}

fn running_tasks(world: &World) -> Vec<Arc<Task>> {
    world
        .store
        .view()
        .tasks()
        .iter()
        .filter(|task| task.status.state == TaskState::Running)
        .cloned()
        .collect()
}

/// The key of each task's service, sorted.
fn keys(tasks: &[Arc<Task>]) -> String {
    let mut keys =
        Vec::from_iter(tasks.iter().map(|task| task.service_annotations.name.replace("shop_", "")));
    keys.sort();
    keys.join(" ")
}

fn running(world: &World) -> String {
    keys(&running_tasks(world))
}

async fn create_one_off(world: &World, key: &str) -> Arc<Service> {
    let request = CreateOneOffRequest {
        name: "shop".into(),
        service: format!("shop_{key}"),
        command: vec!["migrate".into()],
        env: vec!["A=new".into()],
        ..CreateOneOffRequest::default()
    };
    world.write(|tx| drop(stacks::create_one_off(tx, &JOB.into(), &request).unwrap())).await;
    Arc::clone(world.store.view().service(&JOB.into()).unwrap())
}

async fn renew(world: &World, released: Option<&TaskId>) {
    world.write(|tx| stacks::renew_one_off(tx, &JOB.into(), released.cloned()).unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn a_stop_keeps_the_counts_for_a_start_or_a_deploy() {
    let world = deployed(&shop()).await;
    world.scale("shop_web", 3).await;

    for is_deployed in [false, true] {
        command(&world, stacks::stop, &[]).await;
        run_for(&world, 5).await;
        assert_eq!(running(&world), "");

        if is_deployed {
            deploy(&world, &shop()).await;
        } else {
            command(&world, stacks::start, &[]).await;
            run_for(&world, 5).await;
        }
        assert_eq!(running(&world), "agent db web web web");
    }
    assert_eq!(world.store.view().stacks().by_name("shop").unwrap().revision(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_service_stops_after_its_dependents_and_starts_with_them() {
    let world = deployed(&shop()).await;

    command(&world, stacks::stop, &[]).await;
    world.plan_all().await;
    let mut wanted = running_tasks(&world);
    wanted.retain(|task| task.desired == TaskState::Running);
    assert_eq!(keys(&wanted), "db");

    world.work().await;
    command(&world, stacks::start, &["web"]).await;
    world.work().await;
    assert_eq!(running(&world), "db web web");
}

#[tokio::test(start_paused = true)]
async fn a_rollout_does_not_start_what_was_stopped_meanwhile() {
    let world = deployed(&shop()).await;
    let mut next = shop();
    next.services.iter_mut().for_each(|service| set_image(&mut service.spec, "2"));
    let atomic = Options { atomic: true, ..Options::default() };
    world
        .write(|tx| drop(stacks::deploy(tx, "shop", &next, &[], atomic, &Default::default()).unwrap()))
        .await;
    run_for(&world, 1).await;

    command(&world, stacks::stop, &[]).await;
    run_for(&world, 30).await;
    assert_eq!(running(&world), "");

    deploy(&world, &next).await;
    assert_eq!(running(&world), "agent db web web");
}

#[tokio::test(start_paused = true)]
async fn a_stopped_schedule_begins_no_run() {
    let mut spec = shop();
    let backup = &mut spec.services[0].spec;
    backup.mode = Mode::ReplicatedJob { max_concurrent: 0, completions: 1 };
    backup.schedule = Some(Box::new(Schedule { cron: "* * * * *".into(), ..Schedule::default() }));
    let world = deployed(&spec).await;

    command(&world, stacks::stop, &["agent"]).await;
    run_for(&world, 130).await;
    assert_eq!(running(&world), "db web web");

    command(&world, stacks::start, &["agent"]).await;
    run_for(&world, 61).await;
    assert_eq!(running(&world), "agent db web web");
}

#[tokio::test(start_paused = true)]
async fn a_start_revives_a_service_that_has_ended_by_itself() {
    let mut spec = shop();
    Arc::make_mut(&mut spec.services[0].spec.task).restart.condition = RestartCondition::None;
    let world = deployed(&spec).await;
    let agent = Arc::clone(&world.live(world.service("shop_agent").id.as_str())[0]);
    world.observe(&agent.id, TaskState::Complete).await;
    run_for(&world, 10).await;
    let before = running_tasks(&world);

    command(&world, stacks::start, &[]).await;
    run_for(&world, 10).await;

    let mut started = running_tasks(&world);
    started.retain(|task| !before.contains(task));
    assert_eq!(keys(&started), "agent");
}

#[tokio::test(start_paused = true)]
async fn a_restart_takes_the_followers_along_and_the_next_deploy_changes_nothing() {
    let world = deployed(&shop()).await;
    let before = running_tasks(&world);

    command(&world, stacks::restart, &["db"]).await;
    run_for(&world, 30).await;

    let after = running_tasks(&world);
    let replaced = Vec::from_iter(after.iter().filter(|task| !before.contains(task)).cloned());
    assert_eq!(keys(&replaced), "db web web");
    deploy(&world, &shop()).await;
    assert_eq!(running_tasks(&world), after);
}

#[tokio::test(start_paused = true)]
async fn a_one_off_task_has_the_settings_but_not_the_names_of_its_service() {
    let mut spec = shop();
    spec.networks.push(network("shop_default", &[]).spec);
    let mut web = Service { spec: Arc::new(spec.services[2].spec.clone()), ..service("", 0) };
    attach(&mut web, "shop_default");
    let task = task_spec_of(&mut web);
    task.networks[0].aliases.push("web".into());
    task.container.hostname = "front".into();
    task.container.env = vec!["A=old".into(), "B=kept".into()];
    let source = "{{ .Service.Name }}-{{.Task.Slot}}".into();
    task.container.mounts.push(Mount {
        kind: MountType::Volume,
        source,
        target: "/d".into(),
        ..Mount::default()
    });
    spec.services[2].spec = ServiceSpec::clone(&web.spec);
    spec.services[1].spec.inbound.rules.push("shop_web:5432".parse().unwrap());
    spec.networks[0].driver.name = OVERLAY_DRIVER.into();
    let world = deployed(&spec).await;

    let job = create_one_off(&world, "web").await;

    let task = &job.spec.task;
    assert_eq!(task.container.args, ["migrate"]);
    assert_eq!(task.container.env, ["B=kept", "A=new"]);
    assert_eq!(task.container.mounts[0].source, "shop_web-{{.Task.Slot}}");
    assert!(task.networks[0].aliases.is_empty() && task.container.hostname.is_empty());
    assert_eq!(job.spec.annotations.labels[ONE_OFF_LABEL], "shop_web");

    let policy = world.store.view().services().inbound_policy(&world.service("shop_db"));
    assert_eq!(Vec::from_iter(policy.words()), ["shop_web:5432", "shop_web-run-boj:5432"]);
}

#[tokio::test(start_paused = true)]
async fn a_one_off_task_starts_when_released_and_only_a_removal_of_the_stack_ends_it() {
    let world = deployed(&shop()).await;
    command(&world, stacks::stop, &[]).await;
    world.work().await;

    create_one_off(&world, "web").await;
    world.work().await;
    assert_eq!(running(&world), "db");

    renew(&world, Some(&world.live(JOB)[0].id)).await;
    let mut smaller = shop();
    smaller.services.pop();
    deploy(&world, &smaller).await;
    world.write(|tx| drop(stacks::roll_back(tx, "shop", 1, &Default::default()).unwrap())).await;
    run_for(&world, 30).await;
    assert_eq!(running(&world), "agent db web web web-run-boj");

    world.write(|tx| stacks::remove(tx, "shop").unwrap()).await;
    run_for(&world, 5).await;
    assert_eq!(world.store.view().tasks().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_one_off_task_goes_when_its_lease_expires_under_a_leader() {
    let world = deployed(&shop()).await;
    let reaper = OneOffReaper { leader_since: world.now() };
    create_one_off(&world, "db").await;

    for _ in 0..5 {
        advance(OneOff::RENEWAL_PERIOD).await;
        assert_eq!(world.step(&reaper).await, 0);
        renew(&world, None).await;
    }

    advance(OneOff::LEASE).await;
    assert_eq!(world.step(&OneOffReaper { leader_since: world.now() }).await, 0);
    assert_eq!(world.settle(&reaper).await, 1);
    assert_eq!(world.store.view().services().one_offs().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_network_of_an_earlier_release_becomes_attachable_without_a_change() {
    let mut closed = network("shop_default", &[]).spec;
    closed.driver.name = OVERLAY_DRIVER.into();
    closed.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
    let earlier = closed.clone();
    let present = NetworkSpec { attachable: true, ..closed.clone() };
    closed.annotations.labels.insert("swarmd.closed".into(), String::new());

    let world = deployed(&StackSpec { networks: vec![earlier.clone()], ..shop() }).await;
    let before = running_tasks(&world);

    // Each deploy, with its numbers of changes and warnings, and whether the network is attachable after it.
    for (network, counts, is_attachable) in
        [(present, (0, 1), true), (earlier, (0, 0), true), (closed, (1, 0), false)]
    {
        let spec = StackSpec { networks: vec![network], ..shop() };
        let check = |tx: &mut Transaction| {
            let outcome =
                stacks::deploy(tx, "shop", &spec, &[], Options::default(), &Default::default()).unwrap();
            assert_eq!((outcome.changes.len(), outcome.warnings.len()), counts);
        };
        world.write(check).await;
        run_for(&world, 10).await;

        let view = world.store.view();
        assert_eq!(view.networks().by_name("shop_default").unwrap().spec.attachable, is_attachable);
        assert_eq!(view.stacks().by_name("shop").unwrap().revision(), 1);
    }
    assert_eq!(running_tasks(&world), before);
}

#[tokio::test(start_paused = true)]
async fn a_new_stack_is_not_named_like_one_of_its_services_by_mistake() {
    let world = deployed(&shop()).await;

    for (stack, project, is_incidental, is_refused) in [
        ("web", "shop", false, true),
        ("web", "blog", false, true),
        ("web", "shop", true, true),
        ("web", "files", true, false),
        ("web", "web", false, false),
        ("staging", "shop", false, false),
    ] {
        let mut spec = shop();
        spec.services[2].spec.annotations.name = format!("{stack}_web");
        let project = ProjectName { name: project.into(), is_incidental };

        let checked = stacks::check_name(&world.store.view(), stack, &spec, Some(&project));

        assert_eq!(checked.is_err(), is_refused, "{stack} of {project:?}");
    }
}
