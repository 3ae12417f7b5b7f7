//! Tasks move to other nodes until their service is spread evenly.

use proptest::prelude::*;
use proto::model::MountType;
use proto::model::*;

use crate::simulation::*;
use crate::support::*;

/// All tasks run on n1, and the other nodes have just joined.
async fn uneven(nodes: usize, replicas: u64, change: impl Fn(&mut Service)) -> World {
    let world = World::with_nodes(1).await;
    let mut web = service("web", replicas);
    change(&mut web);
    world.put(web).await;
    world.work().await;
    for number in 2..=nodes {
        world.put(node(&format!("n{number}"))).await;
    }
    world
}

async fn request(world: &World) {
    let status = RebalanceStatus::new(world.now(), None);
    world.change_service("web", |web| web.rebalance_status = Some(Box::new(status.clone()))).await;
}

/// The error of a rebalance that has ended.
fn end(world: &World) -> Option<String> {
    let status = world.service("web").rebalance_status.clone()?;
    status.completed_at.map(|_| status.error)
}

fn counts(world: &World) -> Vec<usize> {
    let (view, running) = (world.store.view(), world.running_on("web"));
    view.nodes().iter().map(|node| running.iter().filter(|id| *id == node.id.as_str()).count()).collect()
}

#[tokio::test(start_paused = true)]
async fn tasks_move_start_first_so_many_at_a_time_and_after_the_delay() {
    let update = UpdateConfig { parallelism: 2, delay: 20 * SECOND, ..UpdateConfig::default() };
    let world = uneven(3, 6, |web| spec_of(web).update = update.clone()).await;
    assert!(!world.plan_all().await, "nothing moves by itself");
    request(&world).await;
    for (seconds, expected) in [(0, [6, 1, 1]), (6, [4, 1, 1]), (12, [4, 1, 1]), (3, [4, 2, 2])] {
        world.work_for(seconds, |_| None).await;
        assert_eq!((counts(&world), end(&world)), (expected.to_vec(), None));
    }
    world.work_for(5, |_| None).await;
    assert_eq!((counts(&world), end(&world)), (vec![2, 2, 2], Some(String::new())));
    assert_eq!(world.service("web").update_status, None);
}

#[tokio::test(start_paused = true)]
async fn moves_keep_to_what_the_scheduler_allows() {
    type Change = fn(&mut Service);
    let cases: [(Change, [usize; 3]); 4] = [
        (|web| task_spec_of(web).placement.constraints = vec!["node.id!=n2".into()], [3, 0, 3]),
        (|web| task_spec_of(web).reservations.memory_bytes = 1 << 30, [3, 2, 1]),
        (
            |web| {
                task_spec_of(web).placement.preferences = vec![Preference::Spread("node.labels.zone".into())];
            },
            [2, 1, 3],
        ),
        (|web| mount(web, MountType::Volume, "db-{{.Task.Slot}}"), [6, 0, 0]),
    ];
    for (change, expected) in cases {
        let world = uneven(3, 6, change).await;
        let small = |node: &mut Node| {
            node.description.as_mut().unwrap().memory_bytes = 1 << 30;
            node.spec.annotations.labels.insert("zone".into(), "east".into());
        };
        world.change_node("n3", small).await;
        request(&world).await;
        world.work_for(30, |_| None).await;
        assert_eq!((counts(&world), end(&world)), (expected.to_vec(), Some(String::new())));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lacks_a_path_is_left_out() {
    let world = uneven(3, 4, |web| mount(web, MountType::Bind, "/srv")).await;
    request(&world).await;
    world.work_for(12, |task| LACKS_PATH.filter(|_| is_on(task, "n2"))).await;
    assert_eq!((counts(&world), end(&world)), (vec![2, 0, 2], Some(String::new())));
}

#[tokio::test(start_paused = true)]
async fn a_moved_task_that_fails_ends_the_rebalance_and_the_old_one_stays() {
    let change =
        |web: &mut Service| (spec_of(web).rebalance_on_join, spec_of(web).update.parallelism) = (true, 0);
    let world = uneven(2, 4, change).await;
    let before = world.live("web");
    world.work_for(2, |_| None).await;
    let moved = world.live("web").into_iter().find(|task| is_on(task, "n2")).unwrap();
    world.observe(&moved.id, TaskState::Failed).await;
    world.work_for(60, |_| None).await;
    let error = end(&world).unwrap();
    assert!(error.starts_with(&format!("rebalance stopped due to failure of task {}", moved.id)), "{error}");
    assert_eq!(world.live("web"), before);
}

#[tokio::test(start_paused = true)]
async fn a_move_that_finds_no_room_ends_the_rebalance() {
    let world = uneven(2, 2, |web| task_spec_of(web).reservations.memory_bytes = 1 << 30).await;
    request(&world).await;
    world.settle(&manager::control::orchestrator::Orchestrator).await;
    world.change_node("n2", |node| node.description.as_mut().unwrap().memory_bytes = 0).await;
    world.work().await;
    assert!(end(&world).unwrap().contains("insufficient memory"));
    assert_eq!((counts(&world), world.tasks("web").len()), (vec![2, 0], 2));
}

#[tokio::test(start_paused = true)]
async fn an_update_ends_a_rebalance() {
    let world = uneven(2, 4, |_| {}).await;
    request(&world).await;
    world.work().await;
    world.force("web").await;
    world.work_for(6, |_| None).await;
    assert_eq!(end(&world).unwrap(), "an update of the service has begun");
    assert_eq!((world.update_status("web").0, world.live("web").len()), (UpdateState::Completed, 4));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_comes_back_or_is_made_active_gets_its_share_again() {
    let world = uneven(2, 4, |web| spec_of(web).rebalance_on_join = true).await;
    let (ready, active) = (NodeState::Ready, Availability::Active);
    for (state, expected) in [
        ((ready, active), [2, 2]),
        ((NodeState::Down, active), [4, 0]),
        ((ready, active), [2, 2]),
        ((ready, Availability::Drain), [4, 0]),
        ((ready, active), [2, 2]),
    ] {
        world.change_node("n2", |node| (node.status.state, node.spec.availability) = state).await;
        world.work_for(12, |_| None).await;
        assert_eq!((counts(&world), end(&world)), (expected.to_vec(), Some(String::new())));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_gets_the_waiting_tasks_before_any_moves() {
    let world = uneven(2, 3, |web| {
        spec_of(web).rebalance_on_join = true;
        task_spec_of(web).placement.max_replicas = 2;
    })
    .await;
    world.work().await;
    assert_eq!((counts(&world), world.service("web").rebalance_status.clone()), (vec![2, 1], None));
}

#[tokio::test(start_paused = true)]
async fn a_port_in_host_mode_allows_one_task_on_a_node() {
    for (published, expected) in [(Some(8080), [1, 1]), (None, [2, 2])] {
        let port = PortConfig { target: 80, published, mode: PublishMode::Host, ..PortConfig::default() };
        let world = uneven(2, 4, |web| web.endpoint.ports = vec![port.clone()]).await;
        request(&world).await;
        world.work_for(12, |_| None).await;
        assert_eq!((counts(&world), end(&world)), (expected.to_vec(), Some(String::new())));
    }
}

async fn spread(zones: Vec<u8>, replicas: u64, parallelism: u64) {
    let change = |web: &mut Service| {
        task_spec_of(web).placement.preferences = vec![Preference::Spread("node.labels.zone".into())];
        spec_of(web).update =
            UpdateConfig { parallelism, monitor: std::time::Duration::ZERO, ..UpdateConfig::default() };
    };
    let world = uneven(zones.len(), replicas, change).await;
    for (index, zone) in zones.iter().enumerate() {
        let labels = || [("zone".into(), zone.to_string())].into();
        world.change_node(&format!("n{}", index + 1), |node| node.spec.annotations.labels = labels()).await;
    }
    request(&world).await;
    world.work().await;
    let counts = counts(&world);
    let is_even = |counts: &[usize]| counts.iter().all(|a| counts.iter().all(|b| a.abs_diff(*b) <= 1));
    let of_zone =
        |zone: &u8| zones.iter().zip(&counts).filter(|(z, _)| *z == zone).map(|(_, n)| *n).collect();
    let by_zone: Vec<Vec<usize>> = zones.iter().map(of_zone).collect();
    let sums: Vec<usize> = by_zone.iter().map(|zone| zone.iter().sum()).collect();
    assert!(is_even(&sums) && by_zone.iter().all(|zone| is_even(zone)), "{counts:?}");
    let moved = counts[1..].iter().sum::<usize>();
    assert_eq!((world.tasks("web").len(), end(&world)), (replicas as usize + moved, Some(String::new())));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_rebalance_ends_evenly_and_moves_no_slot_twice(
        zones in prop::collection::vec(0..3u8, 1..7),
        replicas in 0..12u64,
        parallelism in 0..3u64,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(spread(zones, replicas, parallelism));
    }
}
