//! The orchestrator holds tasks back until the dependencies of their service are met.

use manager::rules::tasks::wait_reason::wait_reasons;
use proto::model::*;

use crate::simulation::EXITS;
use crate::support::*;

/// `db` runs on n1, and `web`, which depends on it, on n2.
async fn shop(condition: Condition, is_optional: bool) -> World {
    let world = World::with_nodes(2).await;
    let (mut db, mut web) = (service("db", 1), service("web", 1));
    task_spec_of(&mut db).placement.constraints = vec!["node.id==n1".into()];
    task_spec_of(&mut web).placement.constraints = vec!["node.id==n2".into()];
    spec_of(&mut web).dependencies = vec![Dependency { service: "db".into(), condition, is_optional }];
    world.put(db).await;
    world.put(web).await;
    world
}

fn reason(world: &World) -> Option<String> {
    wait_reasons(&world.store.view(), &world.service("web"), world.now()).next().map(|(_, reason)| reason)
}

#[tokio::test(start_paused = true)]
async fn a_task_waits_for_a_dependency_that_fails_unless_that_is_optional() {
    for (is_optional, expected) in [(false, Some("waits for db to be healthy")), (true, None)] {
        let world = shop(Condition::Healthy, is_optional).await;

        world.work_for(20, |task| EXITS.filter(|_| task.service.as_str() == "db")).await;

        assert_eq!(reason(&world).as_deref(), expected);
        assert_eq!(world.running_on("web").len(), usize::from(is_optional));
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_runs_outlasts_its_dependency() {
    let world = shop(Condition::Healthy, false).await;
    world.work().await;
    let web = world.live("web");

    world.observe(&world.live("db")[0].id, TaskState::Failed).await;
    world.work_for(20, |task| EXITS.filter(|_| task.service.as_str() == "db")).await;

    assert_eq!((world.running_on("web").len(), world.live("web")), (1, web));
}

/// The store still shows `db` as running, although its machine is off.
#[tokio::test(start_paused = true)]
async fn after_a_power_cut_an_old_report_does_not_meet_a_dependency() {
    let world = shop(Condition::Healthy, false).await;
    world.work_for(60, |_| None).await;
    let now = world.now();

    world.change_node("n2", |node| node.status.rebooted_at = Some(now)).await;
    world.observe(&world.live("web")[0].id, TaskState::Failed).await;
    world.work_for(1, |_| None).await;
    assert_eq!(reason(&world).as_deref(), Some("waits for db to be healthy"));

    world.change_node("n1", |node| node.status.state = NodeState::Down).await;
    world.work_for(60, |_| None).await;
    assert_eq!(world.running_on("web"), [""; 0]);

    world.change_node("n1", |node| node.status.state = NodeState::Ready).await;
    world.work_for(10, |_| None).await;
    assert_eq!(world.running_on("web"), ["n2"]);
}
