//! The calls that create, list and remove networks.

use std::time::Duration;

use proto::model::{NodeState, TaskState};
use proto::wire;
use tonic::Code;

use super::*;
use crate::fixtures::{in_state, network, node, put, task};
use crate::swarm::soon;

#[tokio::test]
async fn bad_networks_are_refused() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_network(&mut control, network_spec("front", "10.0.9.0/24")).await.unwrap();
    let view = swarm.store.view();
    let driver = |name: &str| wire::NetworkSpec {
        driver_config: Some(wire::Driver { name: name.into(), ..Default::default() }),
        ..network_spec("other", "")
    };
    let ingress = wire::NetworkSpec { ingress: true, attachable: true, ..network_spec("other", "") };
    for (spec, code, says) in [
        (
            network_spec("other", "10.0.9"),
            Code::InvalidArgument,
            "spec.ipam.configs[0].subnet has the value \"10.0.9\"",
        ),
        (network_spec("other", "10.0.9.7/24"), Code::InvalidArgument, "the subnet is 10.0.9.0/24"),
        (
            network_spec("other", "10.0.0.0/16"),
            Code::InvalidArgument,
            "overlaps 10.0.9.0/24 of network \"front\"",
        ),
        (network_spec("other", "10.1.0.0/31"), Code::InvalidArgument, "too small"),
        (network_spec("front", ""), Code::AlreadyExists, "network \"front\" already exists"),
        (network_spec("FRONT", ""), Code::AlreadyExists, "network \"front\" already exists"),
        (network_spec("a b", ""), Code::InvalidArgument, "spec.annotations.name has the value \"a b\""),
        (network_spec("", ""), Code::InvalidArgument, "a name is needed"),
        (driver("host"), Code::InvalidArgument, "\"host\": the swarm does not support this driver"),
        (ingress, Code::InvalidArgument, "an ingress network cannot be attachable"),
    ] {
        let result = create_network(&mut control, spec).await;
        refused(&swarm, &view, result, code, says);
    }
    swarm.stop().await;
}

/// No regular client sends these.
#[tokio::test]
async fn malformed_networks_are_refused_with_the_name_of_the_field() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let view = swarm.store.view();
    let with_subnet = |subnet: &str, family| {
        let configs = vec![wire::IpamConfig { subnet: subnet.into(), family, ..Default::default() }];
        let ipam = Some(wire::IpamOptions { configs, ..Default::default() });
        Some(wire::NetworkSpec { ipam, ..network_spec("net", "") })
    };

    for (spec, field) in [
        (None, "spec"),
        (Some(wire::NetworkSpec::default()), "name"),
        (with_subnet("", 0), "subnet"),
        (with_subnet("10.0.9.0/24", 6), "family"),
        (with_subnet("10.0.9.0/24", 77), "family"),
    ] {
        let result = control.create_network(wire::CreateNetworkRequest { spec }).await;
        refused(&swarm, &view, result, Code::InvalidArgument, field);
    }
    swarm.stop().await;
}

#[tokio::test]
async fn a_network_in_use_cannot_be_removed() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    put(&swarm.store, [node(1)]).await;
    put(&swarm.store, [network(1)]).await;
    let web = fixtures::service(1, &[1]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [in_state(task(1, &web, 1, &[1]), TaskState::Running)]).await;
    let remove = || wire::RemoveNetworkRequest { network_id: "network1".into(), name: String::new() };
    let view = swarm.store.view();
    let says = "network \"net1\" is in use by service svc1: remove the service, or detach it";
    refused(&swarm, &view, control.remove_network(remove()).await, Code::FailedPrecondition, says);

    // The removal waits for the task, which is about to end without its service.
    control.remove_service(wire::RemoveServiceRequest { service_id: "service1".into() }).await.unwrap();
    let mut other = control.clone();
    let mut removing = std::pin::pin!(other.remove_network(remove()));
    let waits = tokio::time::timeout(Duration::from_millis(200), &mut removing).await;
    assert!(waits.is_err(), "{waits:?}");
    assert_eq!(swarm.store.view().networks().len(), 1);
    put(&swarm.store, [in_state(task(1, &web, 1, &[1]), TaskState::Shutdown)]).await;
    soon("the removal", removing).await.unwrap();
    assert_eq!(swarm.store.view().networks().len(), 0);
    let view = swarm.store.view();
    refused(
        &swarm,
        &view,
        control.remove_network(remove()).await,
        Code::NotFound,
        "network \"network1\" was not found",
    );
    swarm.stop().await;
}

/// Its tasks will never be reported as ended. If the node comes back, it stops them.
#[tokio::test]
async fn a_lost_node_does_not_keep_a_network_in_use() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let mut lost = node(2);
    lost.status.state = NodeState::Down;
    put(&swarm.store, [node(1), lost]).await;
    put(&swarm.store, [network(1), network(2)]).await;
    let (removed, moved) = (fixtures::service(1, &[1]), fixtures::service(2, &[2]));
    put(&swarm.store, [removed.clone(), moved.clone()]).await;
    let mut of_removed = in_state(task(1, &removed, 2, &[1]), TaskState::Running);
    of_removed.desired = TaskState::Shutdown;
    let mut of_moved = in_state(task(2, &moved, 2, &[2]), TaskState::Running);
    of_moved.desired = TaskState::Shutdown;
    put(&swarm.store, [of_removed, of_moved]).await;
    // One service is removed, and the other one has left its network.
    control.remove_service(wire::RemoveServiceRequest { service_id: "service1".into() }).await.unwrap();
    put(&swarm.store, [fixtures::service(2, &[])]).await;

    for network_id in ["network1", "network2"] {
        let remove = wire::RemoveNetworkRequest { network_id: network_id.into(), name: String::new() };
        soon("the removal", control.remove_network(remove)).await.unwrap();
    }
    let view = swarm.store.view();
    assert_eq!(view.networks().len(), 0);
    assert!(view.tasks().iter().all(|task| task.status.state == TaskState::Orphaned));
    swarm.stop().await;
}

#[tokio::test]
async fn a_network_whose_tasks_do_not_end_cannot_be_removed() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    put(&swarm.store, [node(1)]).await;
    put(&swarm.store, [network(1), network(2)]).await;
    // The service has left the network, but its task continues to run there, so the removal does not wait.
    let web = fixtures::service(1, &[2]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [in_state(task(1, &web, 1, &[1]), TaskState::Running)]).await;
    let remove = || wire::RemoveNetworkRequest { network_id: "network1".into(), name: String::new() };
    let view = swarm.store.view();
    let removed = soon("the refusal", control.remove_network(remove())).await;
    let says = "in use by task svc1.1: try again when";
    refused(&swarm, &view, removed, Code::FailedPrecondition, says);
    swarm.stop().await;
}

#[tokio::test]
async fn networks_are_found_by_name_or_id_and_stored_by_id() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let front = create_network(&mut control, network_spec("front", "")).await.unwrap();
    let back = create_network(&mut control, network_spec("back", "")).await.unwrap();
    let service = create_service(&mut control, service_spec("web", &["front", &back.id])).await.unwrap();
    let networks = service.spec.unwrap().task.unwrap().networks;
    let targets: Vec<_> = networks.into_iter().map(|network| network.target).collect();
    assert_eq!(targets, [front.id.clone(), back.id]);
    let view = swarm.store.view();
    let twice = create_service(&mut control, service_spec("other", &["front", &front.id])).await;
    refused(&swarm, &view, twice, Code::InvalidArgument, "spec.task.networks[1].target");
    swarm.stop().await;
}

fn base(name: &str, subnet: &str) -> wire::NetworkSpec {
    let options = [("com.docker.network.driver.mtu".to_owned(), "1300".to_owned())].into();
    let labels = [("tier".to_owned(), "back".to_owned())].into();
    wire::NetworkSpec {
        annotations: Some(wire::Annotations { name: name.into(), labels }),
        driver_config: Some(wire::Driver { name: "null".into(), options }),
        ..network_spec(name, subnet)
    }
}

fn from(name: &str, base: &str) -> wire::NetworkSpec {
    let config_from = Some(wire::network_spec::ConfigFrom::Network(base.into()));
    wire::NetworkSpec { config_from, ..network_spec(name, "") }
}

#[tokio::test]
async fn a_network_copies_the_settings_of_a_config_only_network() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let source = create_network(&mut control, base("base", "10.0.9.0/24")).await.unwrap();
    // A config-only network does not use its subnet.
    let network = create_network(&mut control, from("net", "base")).await.unwrap();
    let spec = network.spec.clone().unwrap();
    assert_eq!(spec.ipam.unwrap().configs[0].subnet, "10.0.9.0/24");
    assert_eq!(spec.driver_config.unwrap().options["com.docker.network.driver.mtu"], "1300");
    assert_eq!(spec.annotations.unwrap().labels["tier"], "back");
    assert_eq!(spec.config_from, Some(wire::network_spec::ConfigFrom::Network("base".into())));

    let view = swarm.store.view();
    let overlap = create_network(&mut control, from("other", "base")).await;
    refused(&swarm, &view, overlap, Code::InvalidArgument, "overlaps 10.0.9.0/24 of network \"net\"");
    let wrong = create_network(&mut control, from("other", "net")).await;
    refused(&swarm, &view, wrong, Code::InvalidArgument, "spec.config_from has the value \"net\"");
    let missing = create_network(&mut control, from("other", "nowhere")).await;
    refused(&swarm, &view, missing, Code::NotFound, "network \"nowhere\" was not found");
    let attached = create_service(&mut control, service_spec("web", &["base"])).await;
    refused(&swarm, &view, attached, Code::InvalidArgument, "it is config-only");

    let remove = |id: &str| wire::RemoveNetworkRequest { network_id: id.into(), name: String::new() };
    let removed = control.remove_network(remove(&source.id)).await;
    let says = "network \"base\" is in use by network net, which has its settings";
    refused(&swarm, &view, removed, Code::FailedPrecondition, says);
    control.remove_network(remove(&network.id)).await.unwrap();
    control.remove_network(remove(&source.id)).await.unwrap();
    swarm.stop().await;
}
