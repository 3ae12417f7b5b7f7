//! Tasks that need generic resources, or capabilities of their node.

use proto::model::MountType;
use proto::model::*;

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
    assert_eq!(
        world.live("web")[2].status.err,
        "no suitable node (insufficient gpu, ssd on 2 nodes: n1, n2)"
    );
    world.observe(&world.live("web")[1].id, TaskState::Failed).await;
    world.work().await;
    assert_eq!(given().iter().filter(|given| *given == "gpu=b ssd=2").count(), 1);
}

type Change = fn(&mut Service);

/// Checks the reason why each changed service waits on a node of `software`. It runs if no feature is named.
async fn check_support(software: &str, changes: &[(Change, &str)]) {
    let (_, version) = software.split_once(' ').unwrap();
    for (change, feature) in changes {
        for mode in [Mode::Replicated { replicas: 1 }, Mode::Global] {
            let world = World::with_nodes(1).await;
            world.change_node("n1", |node| engine(node).version = version.into()).await;
            world.put(network("net", &["10.9.0.0/24"])).await;
            let mut web = service("web", 0);
            spec_of(&mut web).mode = mode;
            change(&mut web);
            world.put(web).await;
            world.work().await;
            let expected =
                format!("no suitable node (no support for {feature} on 1 node: n1 runs {software})");
            assert_eq!(world.live("web")[0].status.err, if feature.is_empty() { "" } else { &expected });
        }
    }
}

fn engine(node: &mut Node) -> &mut EngineDescription {
    &mut node.description.as_mut().unwrap().engine
}

fn publish(service: &mut Service, port: PortConfig) {
    service.endpoint.ports =
        vec![PortConfig { target: 80, published: Some(80), mode: PublishMode::Host, ..port }];
    spec_of(service).ports = service.endpoint.ports.clone();
}

#[tokio::test(start_paused = true)]
async fn a_node_gets_only_tasks_that_its_software_can_run() {
    let privileged: Change = |web| task_spec_of(web).container.privileged = true;
    let volume: Change = |web| mount(web, MountType::Volume, "data");
    let host: Change = |web| task_spec_of(web).network_mode = NetworkMode::Host;
    let logs: Change =
        |web| task_spec_of(web).log_driver = Some(Driver { name: "none".into(), ..Driver::default() });
    let overlay: Change = |web| attach(web, "net");
    let port: Change = |web| publish(web, PortConfig::default());
    let restricted: Change = |web| {
        publish(web, PortConfig { allow: vec!["192.0.2.0/24".parse().unwrap()], ..PortConfig::default() });
    };
    let of_0_1 = [
        (privileged, "privileged tasks"),
        (volume, "volumes"),
        (host, "the networks host and none"),
        (logs, "this log driver"),
        (port, "published ports"),
        (overlay, ""),
    ];
    check_support("swarmd 0.1.0", &of_0_1).await;
    check_support("swarmd 0.2.0-dev", &of_0_1.map(|(change, _)| (change, ""))).await;
    let of_docker = [
        (privileged, "privileged tasks"),
        (overlay, "the swarm's overlay networks"),
        (restricted, "host-ip and allow of published ports"),
        (port, ""),
        (volume, ""),
    ];
    check_support("Docker 20.10.24", &of_docker).await;
}

#[tokio::test(start_paused = true)]
async fn the_report_of_a_node_counts_and_not_its_version() {
    let world = World::with_nodes(2).await;
    for (id, version, report) in [("n1", "0.3.0", "manager"), ("n2", "20.0.0", "manager,volumes,teleport")] {
        let labels = [(proto::capabilities::LABEL.to_owned(), report.to_owned())].into();
        let reported = EngineDescription { version: version.into(), labels, plugins: Vec::new() };
        world.change_node(id, |node| *engine(node) = reported.clone()).await;
    }
    let mut web = service("web", 2);
    mount(&mut web, MountType::Volume, "data");
    world.put(web).await;
    world.work().await;
    assert_eq!(world.running_on("web"), ["n2", "n2"]);
}
