//! Tests on which nodes tasks are placed, and the status of a task that fits on none.

use std::collections::BTreeMap;
use std::time::Duration;

use manager::control::allocator::Allocator;
use manager::control::orchestrator::Orchestrator;
use manager::control::scheduler::Scheduler;
use manager::infra::reconcile::Reconciler as _;
use proto::model::*;

use crate::support::*;

async fn scheduled(world: &World, service: Service) {
    world.put(service).await;
    settle(world).await;
}

async fn settle(world: &World) {
    world.settle(&Orchestrator).await;
    world.settle(&Allocator).await;
    world.settle(&Scheduler).await;
}

/// Live tasks by node.
fn spread(world: &World, service: &str) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for task in world.live(service) {
        *counts.entry(task.node.as_ref().map_or("none", NodeId::as_str).into()).or_default() += 1;
    }
    counts
}

fn counts(pairs: &[(&str, usize)]) -> BTreeMap<String, usize> {
    pairs.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
}

#[tokio::test(start_paused = true)]
async fn tasks_spread_over_nodes_first_of_their_service_then_of_all() {
    let world = World::with_nodes(3).await;
    scheduled(&world, service("a", 7)).await;
    assert_eq!(spread(&world, "a").into_values().collect::<Vec<_>>().iter().max(), Some(&3));
    scheduled(&world, service("b", 2)).await;
    let (a, b) = (spread(&world, "a"), spread(&world, "b"));
    assert_eq!(b.len(), 2);
    assert!(b.keys().all(|node| a[node] == 2), "b avoids the node with three tasks: {a:?} {b:?}");
    let assigned = world.live("a");
    assert!(assigned.iter().all(|task| task.status.state == TaskState::Assigned));
}

#[tokio::test(start_paused = true)]
async fn an_assignment_wakes_the_orchestrator_only_if_its_node_was_lost_meanwhile() {
    let changes: [fn(&mut Node); 5] = [
        |node| node.status.state = NodeState::Down,
        |node| node.status.state = NodeState::Disconnected,
        |node| node.spec.availability = Availability::Drain,
        |node| node.spec.annotations.labels = [("zone".into(), "west".into())].into(),
        |node| node.spec.annotations.labels = [("zone".into(), "east".into())].into(),
    ];
    for (change, is_lost) in changes.into_iter().zip([true, true, true, true, false]) {
        let world = World::with_nodes(1).await;
        let mut web = service("web", 1);
        task_spec_of(&mut web).placement.constraints = vec!["node.labels.zone!=west".into()];
        world.put(web).await;
        world.settle(&Orchestrator).await;
        world.change_node("n1", change).await;

        let (task, mut watch) = (world.live("web").remove(0), world.store.watch());
        let assign = |task: &mut Task| {
            task.node = Some("n1".into());
            task.status.state = TaskState::Assigned;
        };
        world.change_task(&task.id, assign).await;
        let commit = watch.next().await.unwrap();
        assert_eq!(Orchestrator.affected(&commit.changes[0], &commit.view).contains(&task.service), is_lost);
        assert_eq!(!world.actions(&Orchestrator).is_empty(), is_lost);
    }
}

/// Lets one plan place `count` tasks of the service, and returns their nodes in the order of the slots.
async fn placed_at_once(world: &World, service: Service, count: u64) -> Vec<Option<NodeId>> {
    let name = service.name().to_owned();
    world.put(service).await;
    world.settle(&Orchestrator).await;
    let first = world.live(&name).remove(0);
    for slot in 2..=count {
        world.put(Task { id: format!("{name}{slot}").into(), slot: Slot(slot), ..Task::clone(&first) }).await;
    }
    world.settle(&Allocator).await;
    world.settle(&Scheduler).await;
    world.live(&name).iter().map(|task| task.node.clone()).collect()
}

fn run_lengths(nodes: &[Option<NodeId>]) -> Vec<usize> {
    nodes.chunk_by(|a, b| a == b).map(<[_]>::len).collect()
}

#[tokio::test(start_paused = true)]
async fn a_large_plan_gives_each_node_its_share_in_runs_of_slots() {
    let world = World::with_nodes(3).await;
    let mut web = service("web", 1);
    task_spec_of(&mut web).placement.max_replicas = 400;
    let nodes = placed_at_once(&world, web, 1205).await;
    assert_eq!(spread(&world, "web"), counts(&[("n1", 400), ("n2", 400), ("n3", 400), ("none", 5)]));
    assert_eq!(run_lengths(&nodes[..1200]), [8; 150]);
}

#[tokio::test(start_paused = true)]
async fn smaller_plans_and_tasks_with_placed_volumes_take_the_nodes_in_turn() {
    for (service, count) in [(service("web", 1), 1000), (crate::volumes::database("db", 1), 1001)] {
        let nodes = placed_at_once(&World::with_nodes(3).await, service, count).await;
        assert_eq!(run_lengths(&nodes), vec![1; count as usize]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_reason_why_a_task_waits_is_written_only_when_it_changes() {
    let world = World::with_nodes(4).await;
    world.change_node("n1", |node| node.spec.availability = Availability::Drain).await;
    world.change_node("n2", |node| node.status.state = NodeState::Down).await;
    world
        .change_node("n3", |node| {
            node.spec.annotations.labels.insert("zone".into(), "east".into());
        })
        .await;
    let mut web = service("web", 2);
    task_spec_of(&mut web).placement.constraints = vec!["node.labels.zone==east".into()];
    task_spec_of(&mut web).reservations.memory_bytes = 9 << 30;
    scheduled(&world, web).await;
    let err = "no suitable node (2 nodes not available for new tasks: n1 is drained, n2 is down; \
               scheduling constraints not satisfied on 1 node: n4; insufficient memory on 1 node: n3)";
    for task in world.live("web") {
        assert_eq!((task.status.state, task.status.err.as_str()), (TaskState::Pending, err));
    }
    assert_eq!(world.settle(&Scheduler).await, 0);
    world.change_node("n3", |node| node.description.as_mut().unwrap().memory_bytes = 18 << 30).await;
    assert_eq!(world.settle(&Scheduler).await, 2);
    assert_eq!(spread(&world, "web"), counts(&[("n3", 2)]));
}

#[tokio::test(start_paused = true)]
async fn reservations_never_exceed_the_resources_of_a_node() {
    let world = World::with_nodes(2).await;
    let mut web = service("web", 5);
    task_spec_of(&mut web).reservations.nano_cpus = 2_000_000_000;
    scheduled(&world, web).await;
    assert_eq!(spread(&world, "web"), counts(&[("n1", 2), ("n2", 2), ("none", 1)]));
    let waiting = world.live("web").into_iter().find(|task| task.node.is_none()).unwrap();
    assert_eq!(waiting.status.err, "no suitable node (insufficient CPUs on 2 nodes: n1, n2)");
    // The resources are free only when the task has ended.
    let other = world.live("web").into_iter().find(|task| task.node.is_some()).unwrap();
    world.change_task(&other.id, |task| task.desired = TaskState::Shutdown).await;
    assert_eq!(world.settle(&Scheduler).await, 0);
    world.observe(&other.id, TaskState::Shutdown).await;
    assert_eq!(world.settle(&Scheduler).await, 1);
}

#[tokio::test(start_paused = true)]
async fn platform_plugins_and_the_most_replicas_per_node_are_respected() {
    let world = World::with_nodes(3).await;
    world
        .change_node("n1", |node| node.description.as_mut().unwrap().platform.architecture = "aarch64".into())
        .await;
    world
        .change_node("n2", |node| {
            node.description.as_mut().unwrap().engine.plugins = vec![("Network".into(), "bridge".into())];
        })
        .await;
    world.put(network("net", &[])).await;
    let mut web = service("web", 2);
    attach(&mut web, "net");
    let placement = &mut task_spec_of(&mut web).placement;
    placement.platforms = vec![Platform { architecture: "amd64".into(), os: "linux".into() }];
    placement.max_replicas = 1;
    scheduled(&world, web).await;
    assert_eq!(spread(&world, "web"), counts(&[("n3", 1), ("none", 1)]));
    let err = "no suitable node (unsupported platform on 1 node: n1; missing network plugin on 1 node: n2; \
               max replicas per node reached on 1 node: n3)";
    assert!(world.live("web").iter().any(|task| task.status.err == err));
}

#[tokio::test(start_paused = true)]
async fn a_task_waits_for_a_node_with_its_volume_plugin() {
    let world = World::with_nodes(2).await;
    let report = async |name: &str, version: &str, driver: &str| {
        let plugins = vec![("Volume".to_owned(), driver.to_owned())];
        let engine = EngineDescription { version: version.into(), plugins, ..Default::default() };
        world.change_node(name, |node| node.description.as_mut().unwrap().engine = engine.clone()).await;
    };
    let using = |name: &str, driver: &str| {
        let driver = Some(Driver { name: driver.into(), ..Driver::default() });
        let volume = Some(VolumeOptions { driver, ..VolumeOptions::default() });
        let mount = Mount { kind: MountType::Volume, target: "/v".into(), volume, ..Mount::default() };
        let mut service = service(name, 1);
        task_spec_of(&mut service).container.mounts.push(mount);
        service
    };
    report("n1", "", "local").await;
    report("n2", "", "local").await;

    scheduled(&world, using("db", "shelf")).await;
    let tasks = world.live("db");
    let err = &tasks[0].status.err;
    assert!(err.starts_with("no suitable node (missing volume plugin shelf on 2 nodes"), "{err}");

    report("n2", "", "shelf").await;
    settle(&world).await;
    assert_eq!(spread(&world, "db"), counts(&[("n2", 1)]));

    // An earlier release lists only the built-in driver, whatever it has.
    report("n1", "0.2.0", "local").await;
    scheduled(&world, using("cache", "drawer")).await;
    assert_eq!(spread(&world, "cache"), counts(&[("n1", 1)]));
}

#[tokio::test(start_paused = true)]
async fn one_rejection_steers_a_service_away_from_all_nodes_of_that_platform() {
    let world = World::with_nodes(3).await;
    for name in ["n1", "n2"] {
        world
            .change_node(name, |node| {
                node.description.as_mut().unwrap().platform.architecture = "aarch64".into();
            })
            .await;
    }
    scheduled(&world, service("web", 3)).await;
    let task = world.live("web").into_iter().find(|task| task.node == Some("n1".into())).unwrap();
    world.observe(&task.id, TaskState::Rejected).await;
    world.change_task(&task.id, |task| task.status.cause = TaskCause::WrongPlatform).await;

    // The rejected task is replaced after the restart delay.
    tokio::time::advance(30 * SECOND).await;
    world.scale("web", 9).await;
    settle(&world).await;

    assert_eq!(spread(&world, "web"), counts(&[("n2", 1), ("n3", 8)]));
}

#[tokio::test(start_paused = true)]
async fn tasks_on_a_macvlan_network_stay_off_nodes_that_have_only_overlays() {
    let world = World::with_nodes(2).await;
    world.change_node("n1", |node| node.description.as_mut().unwrap().engine.version = "0.1.0".into()).await;
    let mut lan = network("lan", &["10.99.0.0/24"]);
    lan.spec.driver.name = "macvlan".into();
    world.put(lan).await;
    let mut web = service("web", 2);
    attach(&mut web, "lan");
    task_spec_of(&mut web).placement.max_replicas = 1;
    scheduled(&world, web).await;
    assert_eq!(spread(&world, "web"), counts(&[("n2", 1), ("none", 1)]));
    let reason = "no support for networks other than overlays on 1 node: n1 runs swarmd 0.1.0";
    assert!(world.live("web").iter().any(|task| task.status.err.contains(reason)));
}

#[tokio::test(start_paused = true)]
async fn preferences_spread_over_labels_before_nodes() {
    let world = World::with_nodes(4).await;
    for (node, zone) in [("n1", "east"), ("n2", "west"), ("n3", "west"), ("n4", "west")] {
        world
            .change_node(node, |node| {
                node.spec.annotations.labels.insert("zone".into(), zone.into());
            })
            .await;
    }
    let mut web = service("web", 6);
    task_spec_of(&mut web).placement.preferences = vec![Preference::Spread("node.labels.zone".into())];
    scheduled(&world, web).await;
    assert_eq!(spread(&world, "web"), counts(&[("n1", 3), ("n2", 1), ("n3", 1), ("n4", 1)]));
}

#[tokio::test(start_paused = true)]
async fn preferences_spread_over_whatever_constraints_can_name() {
    let world = World::with_nodes(3).await;
    world.change_node("n1", |node| node.role = Role::Manager).await;
    for (name, over, expected) in [("by-id", "node.id", [2, 2, 2]), ("by-role", "node.role", [3, 1, 2])] {
        let mut web = service(name, 6);
        task_spec_of(&mut web).placement.preferences = vec![Preference::Spread(over.into())];
        scheduled(&world, web).await;
        let mut found: Vec<usize> = spread(&world, name).into_values().collect();
        // Either of the two workers has one more.
        found[1..].sort_unstable();
        assert_eq!(found, expected, "{over}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_on_which_the_service_keeps_failing_comes_last() {
    let world = World::with_nodes(2).await;
    let mut web = service("web", 1);
    task_spec_of(&mut web).restart.delay = Duration::ZERO;
    scheduled(&world, web).await;
    let first = world.live("web")[0].node.clone();
    for _ in 0..5 {
        let task = &world.live("web")[0];
        assert_eq!(task.node, first);
        world.observe(&task.id, TaskState::Failed).await;
        settle(&world).await;
    }
    assert_ne!(world.live("web")[0].node, first);
}

#[tokio::test(start_paused = true)]
async fn a_task_of_a_global_service_is_checked_on_its_own_node_only() {
    let world = World::with_nodes(2).await;
    world.change_node("n1", |node| node.description.as_mut().unwrap().memory_bytes = 1 << 20).await;
    let mut agent = service("agent", 0);
    spec_of(&mut agent).mode = Mode::Global;
    task_spec_of(&mut agent).reservations.memory_bytes = 1 << 30;
    scheduled(&world, agent).await;
    let states: Vec<_> = world.live("agent").iter().map(|t| (t.status.state, t.status.err.clone())).collect();
    assert_eq!(
        states,
        [
            (TaskState::Pending, "no suitable node (insufficient memory on 1 node: n1)".to_owned()),
            (TaskState::Assigned, String::new()),
        ]
    );
}

/// Sets what the kernel of the node lacks.
async fn lack(world: &World, node: &str, what: &str) {
    world
        .change_node(node, |node| {
            let description = node.description.as_mut().unwrap();
            description.engine.labels.insert(ENCRYPTION_LABEL.into(), what.into());
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn tasks_on_encrypted_networks_avoid_kernels_that_cannot_encrypt_and_say_what_is_missing() {
    let world = World::with_nodes(3).await;
    lack(&world, "n1", "").await;
    lack(&world, "n2", "ESP, AES-GCM (rfc4106)").await;
    let mut sealed = network("sealed", &[]);
    sealed.spec.driver.options.insert(ENCRYPTED.into(), String::new());
    world.put(sealed).await;
    let mut web = service("web", 4);
    attach(&mut web, "sealed");
    scheduled(&world, web).await;
    assert_eq!(
        spread(&world, "web"),
        counts(&[("n1", 2), ("n3", 2)]),
        "n3 has not reported what its kernel lacks"
    );

    lack(&world, "n1", "ESP").await;
    lack(&world, "n3", "IPsec (XFRM)").await;
    let mut late = service("late", 1);
    attach(&mut late, "sealed");
    scheduled(&world, late).await;
    let err = "no suitable node (the kernel lacks AES-GCM (rfc4106), ESP, IPsec (XFRM) for encrypted networks on 3 nodes: n1, n2, n3)";
    assert_eq!(world.live("late")[0].status.err, err);
}
