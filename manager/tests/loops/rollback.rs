//! Updates that go back by themselves, and updates that replace each other.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;
use proto::model::*;

use crate::simulation::*;
use crate::support::*;

const ORDERS: [UpdateOrder; 2] = [UpdateOrder::StopFirst, UpdateOrder::StartFirst];

fn bad_exits(task: &Task) -> Refusal {
    EXITS.filter(|_| task.spec.container.image == "bad")
}

async fn running(change: impl Fn(&mut ServiceSpec)) -> World {
    let world = World::with_nodes(3).await;
    let mut web = service("web", 3);
    set_image(spec_of(&mut web), "good");
    spec_of(&mut web).update.failure_action = FailureAction::Rollback;
    change(spec_of(&mut web));
    web.endpoint.ports.clone_from(&web.spec.ports);
    world.put(web).await;
    world.work().await;
    world
}

fn images(world: &World) -> Vec<String> {
    world.live("web").iter().map(|task| task.spec.container.image.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_failed_update_goes_back_and_keeps_the_reason() {
    for order in ORDERS {
        let world = running(|spec| spec.update.order = order).await;
        world.change_spec("web", |spec| set_image(spec, "bad")).await;
        world.work_with(bad_exits).await;
        let mut bad = world.tasks("web");
        bad.retain(|task| task.spec.container.image == "bad");
        let [bad] = &bad[..] else { panic!("the failed task is not restarted: {bad:?}") };
        let reason = format!(
            "update rolled back due to failure or early termination of task {}: task: non-zero exit (3)",
            bad.id
        );
        assert_eq!(world.update_status("web"), (UpdateState::RollbackStarted, reason.clone()));
        world.work_for(6, bad_exits).await;
        assert_eq!(world.update_status("web"), (UpdateState::RollbackCompleted, reason));
        assert_eq!((images(&world), world.running_on("web").len()), (vec!["good".into(); 3], 3));
        assert_eq!(world.service("web").previous_spec.as_ref().unwrap().task.container.image, "bad");
    }
}

#[tokio::test(start_paused = true)]
async fn scaling_down_in_a_paused_update_keeps_the_tasks_that_work() {
    let world = running(|spec| spec.update.failure_action = FailureAction::Pause).await;
    world.change_spec("web", |spec| set_image(spec, "bad")).await;
    world.work_with(bad_exits).await;
    // Between its crashes, the new version runs.
    world.work_for(10, |_| None).await;
    assert_eq!((world.update_status("web").0, world.running_on("web").len()), (UpdateState::Paused, 3));

    world.change_service("web", |web| spec_of(web).mode = Mode::Replicated { replicas: 2 }).await;
    world.work().await;

    assert_eq!(images(&world), ["good", "good"]);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_a_protection_and_names_the_limit_that_it_takes_back_even_if_it_fails() {
    let route = |text: &str| vec![text.parse::<Route>().unwrap()];

    for end in [UpdateState::RollbackCompleted, UpdateState::RollbackPaused] {
        let world = running(|spec| spec.routes = route("web.test:80")).await;
        world.put(capable_node("entry")).await;

        let protect = |spec: &mut ServiceSpec| {
            set_image(spec, "bad");
            spec.routes = route("web.test:80,allow=10.0.0.1,max-body=1MiB");
        };
        world.change_spec("web", protect).await;
        world
            .work_for(12, |task| if end == UpdateState::RollbackPaused { EXITS } else { bad_exits(task) })
            .await;

        let (state, message) = world.update_status("web");
        assert_eq!(state, end, "{message}");
        assert!(
            message.ends_with("loses a protection (routes): web.test is served without max-body"),
            "{message}"
        );
        assert_eq!(world.service("web").spec.routes, route("web.test:80,allow=10.0.0.1"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_that_fails_follows_its_own_settings_and_never_goes_back_again() {
    for (failure_action, expected) in [
        (FailureAction::Rollback, UpdateState::RollbackPaused),
        (FailureAction::Pause, UpdateState::RollbackPaused),
        (FailureAction::Continue, UpdateState::RollbackStarted),
    ] {
        let rollback = UpdateConfig { failure_action, ..UpdateConfig::default() };
        let world = running(|spec| spec.rollback = Some(Box::new(rollback.clone()))).await;
        world.change_spec("web", |spec| set_image(spec, "bad")).await;
        world.work_for(6, |_| EXITS).await;
        assert_eq!((world.update_status("web").0, world.service("web").spec_version), (expected, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_pauses_if_the_previous_ports_are_taken_or_the_previous_tasks_are_the_same() {
    let port =
        PortConfig { target: 80, published: Some(8080), mode: PublishMode::Host, ..PortConfig::default() };
    let world = running(|spec| spec.ports = vec![port.clone()]).await;
    let change = |spec: &mut ServiceSpec| {
        set_image(spec, "bad");
        spec.ports.clear();
    };
    world.change_spec("web", change).await;
    world.change_service("web", |web| web.endpoint.ports.clear()).await;
    let mut other = service("other", 0);
    other.endpoint.ports = vec![PortConfig { mode: PublishMode::Ingress, ..port }];
    world.put(other).await;
    world.work_with(bad_exits).await;
    let (state, message) = world.update_status("web");
    assert_eq!(state, UpdateState::Paused);
    assert!(message.contains("cannot be rolled back") && message.contains("\"other\""), "{message}");

    let world = running(|_| {}).await;
    world.change_spec("web", |spec| set_image(spec, "bad")).await;
    world.scale("web", 4).await;
    world.work_with(bad_exits).await;
    assert!(world.update_status("web").1.ends_with("the previous spec has the same tasks"));
}

#[derive(Clone, Debug)]
enum Event {
    Update {
        image: u8,
        order: UpdateOrder,
        parallelism: u64,
    },
    /// All tasks take a step; those of this image fail.
    Report {
        failing: u8,
    },
    Wait,
}

fn event() -> impl Strategy<Value = Event> {
    let update = (0..4u8, prop::sample::select(ORDERS.to_vec()), 0..3u64);
    prop_oneof![
        3 => update.prop_map(|(image, order, parallelism)| Event::Update { image, order, parallelism }),
        3 => (0..8u8).prop_map(|failing| Event::Report { failing }),
        1 => Just(Event::Wait),
    ]
}

fn check_slots(world: &World) {
    let web = world.service("web");
    let mut slots: BTreeMap<Slot, Vec<Arc<Task>>> = BTreeMap::new();
    world.live("web").into_iter().for_each(|task| slots.entry(task.slot).or_default().push(task));
    for mut tasks in slots.into_values() {
        tasks.sort_by_key(|task| task.is_current_for(&web));
        let is_sound = match &tasks[..] {
            [_] => true,
            [old, new] => {
                old.status.state == TaskState::Running
                    && !old.is_current_for(&web)
                    && new.is_current_for(&web)
            }
            _ => false,
        };
        assert!(is_sound, "{tasks:#?}");
    }
}

async fn replay(failure_action: FailureAction, events: Vec<Event>) {
    let world = running(|spec| spec.update.failure_action = failure_action).await;
    for event in events {
        match event {
            Event::Update { image, order, parallelism } => {
                let change = |spec: &mut ServiceSpec| {
                    set_image(spec, &image.to_string());
                    (spec.update.order, spec.update.parallelism) = (order, parallelism);
                };
                world.change_spec("web", change).await;
            }
            Event::Report { failing } => {
                world.report(|task| EXITS.filter(|_| task.spec.container.image == failing.to_string())).await;
            }
            Event::Wait => tokio::time::advance(6 * SECOND).await,
        }
        world.plan_all().await;
        check_slots(&world);
    }
    world.change_spec("web", |spec| set_image(spec, "last")).await;
    world.work().await;
    assert_eq!(images(&world), ["last"; 3]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_slot_has_no_more_than_its_running_task_and_the_newest_attempt(
        action in prop::sample::select(vec![FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback]),
        events in prop::collection::vec(event(), 0..16),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(replay(action, events));
    }
}
