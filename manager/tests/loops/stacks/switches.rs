//! Routes and ports that move between the services of a stack.

use proto::stack::SetEnvironmentRequest;

use super::*;

/// Each service is `<name>=<image>`, followed by its routes. None depends on another.
pub(super) fn routed(services: &[&str]) -> StackSpec {
    let mut spec = StackSpec::default();
    for mut words in services.iter().map(|service| service.split(' ')) {
        let mut service = stack(words.next().unwrap()).services.remove(0);
        service.spec.routes = words.map(|route| route.parse().unwrap()).collect();
        spec.services.push(service);
    }
    spec
}

impl World {
    /// Deploys, and checks at each step that a running task is behind every route.
    async fn switch_to(&self, spec: &StackSpec) {
        self.write(|tx| drop(stacks::deploy(tx, "shop", spec, &[], PRUNE, &Premises::default()).unwrap()))
            .await;

        for second in 0..60 {
            self.step(&Rollouts).await;
            for route in spec.services.iter().flat_map(|service| &service.spec.routes) {
                assert!(self.is_served(route), "{route} after {second} s: {:?}", self.shares());
            }
            self.roll_out_for(1).await;
        }
    }

    fn is_served(&self, route: &Route) -> bool {
        let view = self.store.view();
        let weighted = view.routes().shares(route).filter(|(_, share)| share.effective_weight() > 0);
        let mut tasks = weighted.flat_map(|(service, _)| view.tasks().by_service(&service.id));

        tasks.any(|task| {
            let is_on_ingress = task.endpoint.as_ref().is_some_and(|endpoint| endpoint.ingress.is_some());
            is_on_ingress && task.status.state == TaskState::Running && task.desired == TaskState::Running
        })
    }

    pub(super) fn shares(&self) -> Vec<String> {
        let view = self.store.view();
        Vec::from_iter(view.routes().iter().map(|(service, route)| format!("{} {route}", service.name())))
    }

    pub(super) fn assert_deployed(&self, spec: &StackSpec) {
        let rollout = self.store.view().stacks().by_name("shop").unwrap().rollout.clone();
        assert_eq!(rollout.state, RolloutState::Deployed, "{rollout:?}");
        assert_eq!(self.try_deploy(spec).changes, []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_route_moves_both_ways_and_is_served_throughout() {
    let cases: [[&[&str]; 2]; 5] = [
        [&["blue=1 www:80", "green=1"], &["blue=1", "green=1 www:80"]],
        [&["blue=1 www:80"], &["green=1 www:80"]],
        [&["blue=1 www:80", "green=1 next:80"], &["blue=1 next:80", "green=2 www:80"]],
        [&["blue=1 www:80"], &["blue=1 www:80,weight=0", "green=1 www:80"]],
        [&["blue=1 www:80,weight=5", "green=1 www:80"], &["blue=1 www:80", "green=1 www:80,weight=5"]],
    ];
    for [first, second] in cases.map(|case| case.map(routed)) {
        let world = World::for_stacks().await;
        world.deploy_spec(&first).await;

        for spec in [&second, &first] {
            world.switch_to(spec).await;
            world.assert_deployed(spec);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_taker_that_fails_leaves_the_route_and_its_service_alone() {
    let world = World::for_stacks().await;
    world.deploy_spec(&routed(&["blue=1 www:80"])).await;

    world.switch_to(&routed(&["blue=2", "green=broken www:80"])).await;

    assert_eq!(world.history().last(), Some(&(2, RolloutState::Failed)));
    assert_eq!(world.shares(), ["blue www:80"]);
    assert_eq!(world.service("blue").spec.task.container.image, "1");
}

#[tokio::test(start_paused = true)]
async fn an_edit_does_not_drop_a_route_that_has_yet_to_move() {
    let edit = SetEnvironmentRequest {
        name: "shop".into(),
        services: vec!["green".into()],
        values: [("LEVEL".into(), "debug".into())].into(),
        removed: Vec::new(),
    };

    for failing in [routed(&["blue=1", "green=broken www:80"]), routed(&["green=broken www:80"])] {
        let world = World::for_stacks().await;
        world.deploy_spec(&routed(&["blue=1 www:80"])).await;
        world.switch_to(&failing).await;

        let refusal = stacks::set_environment(&mut world.stack_trial(), &edit).unwrap_err().to_string();
        assert!(refusal.contains("has yet to switch the route www"), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_taker_may_depend_on_the_giver() {
    let world = World::for_stacks().await;
    world.deploy_spec(&routed(&["app=1 www:80"])).await;
    let mut cached = stack("app=2 cache=1");
    cached.services[1].spec.routes = vec!["www:80".parse().unwrap()];

    world.switch_to(&cached).await;

    world.assert_deployed(&cached);
}

#[tokio::test(start_paused = true)]
async fn a_route_does_not_lose_a_protection_silently_by_moving() {
    let world = World::for_stacks().await;
    world.deploy_spec(&routed(&["blue=1 www:80,allow=10.0.0.0/8"])).await;

    let warnings = world.try_deploy(&routed(&["green=1 www:80"])).warnings;

    assert!(warnings.concat().contains("loses a protection"), "{warnings:?}");
    assert!(!warnings.concat().contains("no longer served"), "{warnings:?}");
}

#[tokio::test(start_paused = true)]
async fn a_port_moves_to_another_service_or_to_routes_in_any_order() {
    let world = World::for_stacks().await;
    let publishing = |index: usize| {
        let mut spec = routed(&["blue=1", "green=1"]);
        spec.services[index].spec.ports =
            vec![PortConfig { published: Some(80), target: 80, ..PortConfig::default() }];
        spec
    };

    for spec in [publishing(1), publishing(0), publishing(1), routed(&["blue=1 www:80", "green=1"])] {
        world.deploy_spec(&spec).await;
        world.assert_deployed(&spec);
    }
}

#[tokio::test(start_paused = true)]
async fn a_giver_that_is_updated_first_keeps_its_protected_paths() {
    let world = World::for_stacks().await;
    world.deploy_spec(&routed(&["app=1 www:80 www/admin:80,allow=::1"])).await;
    let mut gated = stack("app=1 gate=broken");
    gated.services[1].spec.routes = vec!["www:80,allow=::1".parse().unwrap()];

    world.switch_to(&gated).await;

    assert_eq!(world.shares(), ["app www:80", "app www/admin:80,allow=::1"]);
}

#[tokio::test(start_paused = true)]
async fn a_giver_keeps_its_tasks_and_leaves_the_ingress_network_with_its_next_update() {
    let world = World::for_stacks().await;
    let tasks =
        || Vec::from_iter(world.live(world.service("blue").id.as_str()).iter().map(|task| task.id.clone()));
    world.deploy_spec(&routed(&["blue=1 www:80"])).await;
    let before = tasks();

    world.switch_to(&routed(&["blue=1", "green=1 www:80"])).await;
    assert_eq!((before.len(), tasks()), (2, before));

    world.switch_to(&routed(&["blue=2", "green=1 www:80"])).await;
    assert_eq!(world.service("blue").endpoint.ingress, None);
}

#[tokio::test(start_paused = true)]
async fn a_taker_that_is_refused_takes_no_port() {
    let world = World::for_stacks().await;
    let port = PortConfig { published: Some(80), target: 80, ..PortConfig::default() };
    let mut first = stack("blue=1");
    first.services[0].spec.ports = vec![port];
    world.deploy_spec(&first).await;

    let mut second = stack("green=1 blue=1");
    second.services[0].spec.ports.clone_from(&first.services[0].spec.ports);
    world
        .write(|tx| drop(stacks::deploy(tx, "shop", &second, &[], PRUNE, &Premises::default()).unwrap()))
        .await;
    // A service outside the stack takes the name before the leader acts.
    world.put(service("green", 1)).await;
    world.roll_out_for(30).await;

    assert_eq!(world.history().last(), Some(&(2, RolloutState::Failed)));
    assert_eq!(world.service("blue").spec.ports, first.services[0].spec.ports);
}

#[tokio::test(start_paused = true)]
async fn a_route_that_has_yet_to_move_is_no_change_by_hand() {
    let world = World::for_stacks().await;
    let hand_changes = || stacks::read_revision(&world.store.view(), "shop", None).unwrap().hand_changes;
    world.deploy_spec(&routed(&["blue=1 www:80"])).await;

    world.switch_to(&routed(&["blue=1", "green=broken www:80"])).await;
    assert_eq!(hand_changes(), Vec::<String>::new());
    let retry = world.try_deploy(&routed(&["blue=1", "green=1 www:80"])).changes;
    assert!(retry.iter().all(|change| change.overwritten.is_empty()), "{retry:?}");

    world.change_spec("green", |spec| spec.routes = vec!["next:80".parse().unwrap()]).await;
    assert_eq!(hand_changes(), ["service green: routes"]);
}

#[tokio::test(start_paused = true)]
async fn manual_maintenance_outlasts_deploys_moves_and_rollbacks() {
    let world = World::for_stacks().await;
    world.deploy_spec(&routed(&["blue=1 www:80"])).await;
    world
        .change_spec("blue", |spec| {
            spec.routes[0].maintenance = Some(Maintenance::default());
            set_image(spec, "hotfix");
        })
        .await;

    for (service, share) in [
        ("blue=broken www:81", "blue www:80,maintenance"),
        ("blue=2 www:81", "blue www:81,maintenance"),
        ("green=1 www:80", "green www:80,maintenance"),
    ] {
        let spec = routed(&[service]);
        let warnings = world.try_deploy(&spec).warnings.concat();
        assert!(warnings.contains("www stays in maintenance") && !warnings.contains("loses"), "{warnings}");

        let options = Options { atomic: true, ..PRUNE };
        world
            .write(|tx| drop(stacks::deploy(tx, "shop", &spec, &[], options, &Premises::default()).unwrap()))
            .await;
        for _ in 0..60 {
            world.roll_out_for(1).await;
            assert!(world.shares().concat().ends_with("maintenance"), "{service}: {:?}", world.shares());
        }
        assert_eq!(world.shares(), [share]);
    }
    world.assert_deployed(&routed(&["green=1 www:80"]));

    // Revision 2 has saved the hotfix during the maintenance.
    world.change_spec("green", |spec| spec.routes[0].maintenance = None).await;
    world.write(|tx| drop(stacks::roll_back(tx, "shop", 2, &Premises::default()).unwrap())).await;
    world.roll_out_for(30).await;
    assert_eq!(world.running_images(), "blue=hotfix");
    assert_eq!(world.shares(), ["blue www:80"]);
}

#[tokio::test(start_paused = true)]
async fn a_stack_file_ends_its_own_maintenance() {
    let world = World::for_stacks().await;
    world.deploy_spec(&routed(&["blue=1 www:80,maintenance"])).await;
    let open = routed(&["blue=1 www:80"]);
    assert!(world.try_deploy(&open).warnings.concat().contains("www is served without maintenance"));

    world.deploy_spec(&open).await;

    assert_eq!(world.shares(), ["blue www:80"]);
}

/// Like [`routed`], with mesh ports in place of the routes.
fn published(services: &[&str]) -> StackSpec {
    let port =
        |number: &str| PortConfig { published: number.parse().ok(), target: 80, ..PortConfig::default() };

    let mut spec = StackSpec::default();
    for mut words in services.iter().map(|service| service.split(' ')) {
        let mut service = stack(words.next().unwrap()).services.remove(0);
        service.spec.ports = words.map(port).collect();
        spec.services.push(service);
    }
    spec
}

#[tokio::test(start_paused = true)]
async fn a_port_stays_with_its_service_until_a_taker_runs() {
    let cases: [[&[&str]; 2]; 3] = [
        [&["blue=2", "green=broken 81"], &["blue=2", "green=2 81"]],
        [&["green=broken 81"], &["green=2 81"]],
        [&["blue=1 82", "green=broken 81"], &["blue=1 82", "green=2 81"]],
    ];
    for [failing, repaired] in cases.map(|case| case.map(published)) {
        let world = World::for_stacks().await;
        let has_port = |name| world.service(name).endpoint.ports.iter().any(|it| it.published == Some(81));
        world.deploy_spec(&published(&["blue=1 81", "green=1 82"])).await;

        world.switch_to(&failing).await;
        assert_eq!(world.history().last(), Some(&(2, RolloutState::Failed)));
        assert!(has_port("blue") && world.running_images().contains("blue=1"));
        let revision = stacks::read_revision(&world.store.view(), "shop", None).unwrap();
        assert_eq!(revision.hand_changes, Vec::<String>::new());

        world.switch_to(&repaired).await;
        assert!(has_port("green"));
        world.assert_deployed(&repaired);
    }
}
