//! Tasks that need generic resources, or a node of this version.

use proto::model::*;
use proto::wire::mount::Type;

use crate::support::*;

#[tokio::test(start_paused = true)]
async fn no_generic_resource_is_given_twice() {
    let world = World::with_nodes(2).await;
    let resources = ["gpu=a", "gpu=b", "ssd=5"].map(|text| GenericResource::parse(text).unwrap());
    world
        .change_node("n1", |node| node.description.as_mut().unwrap().generic_resources = resources.to_vec())
        .await;
    let mut web = service("web", 3);
    task_spec_of(&mut web).generic_resources = [("gpu".into(), 1), ("ssd".into(), 2)].into();
    world.put(web).await;
    let given = || {
        let of_task =
            |task: &Task| task.generic_resources.iter().map(ToString::to_string).collect::<Vec<_>>();
        world.live("web").iter().map(|task| of_task(task).join(" ")).collect::<Vec<_>>()
    };
    world.work().await;
    assert_eq!(given(), ["gpu=a ssd=2", "gpu=b ssd=2", ""]);
    assert_eq!(world.live("web")[2].status.err, "no suitable node (insufficient gpu, ssd on 2 nodes)");
    world.observe(&world.live("web")[1].id, TaskState::Failed).await;
    world.work().await;
    assert_eq!(given().iter().filter(|given| *given == "gpu=b ssd=2").count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_of_the_first_release_gets_only_tasks_that_it_can_run() {
    type Change = fn(&mut Service);
    let changes: [(Change, &str); 5] = [
        (|web| task_spec_of(web).container.privileged = true, "privileged tasks"),
        (|web| mount(web, Type::Volume, "data"), "volumes"),
        (|web| task_spec_of(web).network_mode = NetworkMode::Host, "the networks host and none"),
        (
            |web| task_spec_of(web).log_driver = Some(Driver { name: "none".into(), ..Driver::default() }),
            "this log driver",
        ),
        (|web| mount(web, Type::Bind, "/srv"), ""),
    ];
    for (change, feature) in changes {
        for mode in [Mode::Replicated { replicas: 1 }, Mode::Global] {
            let world = World::with_nodes(1).await;
            world
                .change_node("n1", |node| node.description.as_mut().unwrap().engine.version = "0.1.0".into())
                .await;
            let mut web = service("web", 0);
            spec_of(&mut web).mode = mode;
            change(&mut web);
            world.put(web).await;
            world.work().await;
            let expected = format!("no suitable node (a version without {feature} on 1 node)");
            assert_eq!(world.live("web")[0].status.err, if feature.is_empty() { "" } else { &expected });
        }
    }
}
