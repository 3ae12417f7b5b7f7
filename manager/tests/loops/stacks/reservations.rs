//! Protected paths during a rollout that removes their service first, or reaches it late.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::switches::routed;
use super::*;

const SITE: &str = "site=1 www:80";
const ADMIN: &str = "old=1 www/admin:80,allow=::1";

/// Gives the last service the volume `data`, so that it displaces the volume's earlier user.
fn with_volume(services: &[&str]) -> StackSpec {
    let mut spec = routed(services);
    let task = Arc::make_mut(&mut spec.services.last_mut().unwrap().spec.task);
    task.container.mounts.push(Mount {
        kind: MountType::Volume,
        source: "data".into(),
        target: "/data".into(),
        ..Mount::default()
    });
    spec
}

impl World {
    /// Deploys, and checks after each transaction that no open route serves the path.
    async fn deploy_closed(&self, spec: &StackSpec, options: Options, is_closed: fn(&Route) -> bool) {
        let check = || {
            let view = self.store.view();
            let serving = view.routes().find("www", "/admin");
            assert!(serving.is_none_or(|(_, route)| is_closed(route)), "{:?}", self.shares());

            let running = view.tasks().iter().filter(|task| task.status.state == TaskState::Running);
            let writers = running.filter(|task| !task.spec.container.mounts.is_empty());
            assert!(BTreeSet::from_iter(writers.map(|task| &task.service)).len() <= 1);
        };

        self.write(|tx| drop(stacks::deploy(tx, "shop", spec, &[], options, &Premises::default()).unwrap()))
            .await;
        for _ in 0..60 {
            check();
            self.step(&Rollouts).await;
            check();
            self.roll_out_for(1).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_stays_protected_while_its_service_is_replaced() {
    let mut global = with_volume(&[SITE, ADMIN]);
    global.services[1].spec.mode = Mode::Global;

    let successors = [
        global,
        with_volume(&[SITE, "new=1 www/admin:80,allow=::1"]),
        with_volume(&["site=1 www:80 www/admin:80,allow=::1", "new=1"]),
        with_volume(&["site=1 www:80,allow=::1", "new=1"]),
        with_volume(&["site=1", "new=1 www:80,allow=::1"]),
        with_volume(&["new=1"]),
    ];
    for second in successors {
        let first = with_volume(&[SITE, ADMIN]);
        let world = World::for_stacks().await;
        world.deploy_spec(&first).await;

        for spec in [&second, &first] {
            world.deploy_closed(spec, PRUNE, Route::is_protected).await;
            world.assert_deployed(spec);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_is_skipped_keeps_the_path_closed_until_a_rollback() {
    let mut renamed = with_volume(&[SITE, "db=broken", "new=1 www/admin:80,allow=::1"]);
    renamed.services[2].spec.dependencies = stack("db=1 new=1").services.remove(1).spec.dependencies;

    for (atomic, owner) in [(false, "new"), (true, "old")] {
        let world = World::for_stacks().await;
        world.deploy_spec(&with_volume(&[SITE, "db=1", ADMIN])).await;

        world.deploy_closed(&renamed, Options { atomic, ..PRUNE }, Route::is_protected).await;

        let shares = world.shares();
        assert!(shares.contains(&format!("{owner} www/admin:80,allow=::1")), "{shares:?}");
        assert_eq!(world.service(owner).is_stopped(), !atomic);
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_cannot_be_started_beside_the_last_user_of_its_volume() {
    let world = World::for_stacks().await;
    world.deploy_spec(&with_volume(&[SITE, ADMIN])).await;

    let mut tx = world.stack_trial();
    let renamed = with_volume(&[SITE, "new=1 www/admin:80,allow=::1"]);
    stacks::deploy(&mut tx, "shop", &renamed, &[], PRUNE, &Premises::default()).unwrap();

    for start in [stacks::start, stacks::restart] {
        let refusal = start(&mut tx, "shop", &[]).unwrap_err().to_string();
        assert!(refusal.contains("the running deploy will start it"), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn manual_maintenance_outlasts_a_rename_with_a_volume() {
    let world = World::for_stacks().await;
    world.deploy_spec(&with_volume(&[SITE, "old=1 www/admin:80"])).await;
    world.change_spec("old", |spec| spec.routes[0].maintenance = Some(Maintenance::default())).await;

    let renamed = with_volume(&[SITE, "new=1 www/admin:80"]);
    let warnings = world.try_deploy(&renamed).warnings.concat();
    assert!(warnings.contains("stays in maintenance") && !warnings.contains("loses"), "{warnings}");

    world.deploy_closed(&renamed, PRUNE, |route| route.maintenance.is_some()).await;
    world.assert_deployed(&renamed);
}

#[tokio::test(start_paused = true)]
async fn a_new_open_route_does_not_serve_a_protected_path_whose_step_comes_later() {
    for first in ["site=1", "site=1 admin=1"] {
        let world = World::for_stacks().await;
        world.deploy(first, PRUNE).await;

        let mut published = stack("site=2 admin=1");
        published.services[0].spec.routes = vec!["www:80".parse().unwrap()];
        published.services[1].spec.routes = vec!["www/admin:80,allow=::1".parse().unwrap()];

        world.deploy_closed(&published, PRUNE, Route::is_protected).await;
        world.assert_deployed(&published);
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_drops_no_protected_path_before_the_route_above_it_is_closed() {
    for (services, protected) in [("old=2 site=1", true), ("old=2 site=1", false), ("old=2 next=1", true)] {
        let world = World::for_stacks().await;
        world.deploy_spec(&routed(&[SITE, ADMIN])).await;

        let mut second = stack(services);
        second.services[1].spec.routes.extend(protected.then(|| "www:80,allow=::1".parse().unwrap()));

        world.deploy_closed(&second, PRUNE, Route::is_protected).await;
        world.assert_deployed(&second);
    }
}
