//! Published ports, and the ingress network that they need.

use std::collections::BTreeSet;

use raft_store::Actor;
use tokio::task::JoinSet;

use super::*;

/// The port 0 asks for any.
fn publishing(name: &str, published_port: u32) -> wire::ServiceSpec {
    let port = wire::PortConfig { target_port: 80, published_port, ..Default::default() };
    let endpoint = Some(wire::EndpointSpec { ports: vec![port], ..Default::default() });
    wire::ServiceSpec { endpoint, ..service_spec(name, &[]) }
}

fn published(service: &wire::Service) -> u32 {
    service.endpoint.as_ref().unwrap().ports[0].published_port
}

async fn create_at_once(swarm: &Swarm, prefix: &str, port: u32) -> Vec<Result<wire::Service, Status>> {
    let create = |n| {
        let (mut control, spec) = (control(swarm), publishing(&format!("{prefix}{n}"), port));
        async move { create_service(&mut control, spec).await }
    };
    JoinSet::from_iter((0..16).map(create)).join_all().await
}

#[tokio::test]
async fn requests_at_the_same_time_never_get_the_same_port() {
    let swarm = Swarm::start().await;
    let (created, refusals): (Vec<_>, Vec<_>) =
        create_at_once(&swarm, "fixed", 30_000).await.into_iter().partition(Result::is_ok);
    let [Ok(holder)] = &created[..] else { panic!("{created:?}") };
    let name = &holder.spec.as_ref().unwrap().annotations.as_ref().unwrap().name;
    for refusal in refusals.into_iter().map(Result::unwrap_err) {
        assert!(refusal.message().contains(&format!("in use by service \"{name}\"")), "{refusal}");
    }
    let chosen =
        create_at_once(&swarm, "any", 0).await.into_iter().map(|service| published(&service.unwrap()));
    let chosen = BTreeSet::from_iter(chosen);
    assert!(chosen.len() == 16 && chosen.iter().all(|port| (30_001..=32_767).contains(port)), "{chosen:?}");
    assert_eq!(swarm.store.view().networks().len(), 1);
    swarm.stop().await;
}

#[tokio::test]
async fn a_port_is_free_as_soon_as_its_service_has_moved() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let web = create_service(&mut control, publishing("web", 8080)).await.unwrap();
    update_service(&mut control, &web, publishing("web", 8081)).await.unwrap();
    let other = create_service(&mut control, publishing("other", 8080)).await.unwrap();
    let refusal = update_service(&mut control, &other, publishing("other", 8081)).await.unwrap_err();
    assert!(refusal.message().contains("port 8081/tcp is in use by service \"web\""), "{refusal}");
    swarm.stop().await;
}

/// Publishes the port once on each address.
fn publishing_on(name: &str, published_port: u32, addresses: &[&str]) -> wire::ServiceSpec {
    let mut spec = publishing(name, published_port);
    let ports = &mut spec.endpoint.as_mut().unwrap().ports;
    let on = |address: &&str| wire::PortConfig { host_ip: (*address).into(), ..ports[0].clone() };
    *ports = addresses.iter().map(on).collect();
    spec
}

#[tokio::test]
async fn a_port_has_one_holder_on_each_address() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_service(&mut control, publishing_on("a", 80, &["127.0.0.1", "::1"])).await.unwrap();
    create_service(&mut control, publishing_on("b", 80, &["192.0.2.0/24"])).await.unwrap();
    for (addresses, expected) in [
        (&[""][..], "is in use by service"),
        (&["::"], "is in use by service \"a\""),
        (&["192.0.2.9"], "is in use by service \"b\""),
        (&["10.0.0.0/8", "10.0.0.1"], "the service has this port twice"),
    ] {
        let refusal = create_service(&mut control, publishing_on("c", 80, addresses)).await.unwrap_err();
        assert!(refusal.message().contains(expected), "{addresses:?}: {refusal}");
    }
    swarm.stop().await;
}

#[tokio::test]
async fn chosen_ports_stay_with_their_addresses() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let web = create_service(&mut control, publishing_on("web", 0, &["::1", "::2", "::3"])).await.unwrap();
    create_service(&mut control, publishing_on("other", 30_001, &["::4", "::5"])).await.unwrap();
    let web =
        update_service(&mut control, &web, publishing_on("web", 0, &["::4", "::5", "::1"])).await.unwrap();
    let chosen = web.endpoint.unwrap().ports.into_iter().map(|config| config.published_port);
    assert_eq!(Vec::from_iter(chosen), [30_002, 30_003, 30_000]);
    swarm.stop().await;
}

#[tokio::test]
async fn no_port_is_shared_while_a_node_would_serve_only_one_address() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let mut old = fixtures::node(7);
    let engine = &mut old.description.as_mut().unwrap().engine;
    engine.version = "0.2.0".into();
    engine.labels.clear();
    fixtures::put(&swarm.store, [old]).await;
    create_service(&mut control, publishing_on("a", 80, &["::1"])).await.unwrap();
    for spec in [publishing_on("b", 80, &["::2"]), publishing_on("b", 81, &["::1", "::2"])] {
        let refusal = create_service(&mut control, spec).await.unwrap_err();
        assert!(refusal.message().contains("node host7 runs a version without mesh ports that"), "{refusal}");
    }
    swarm.stop().await;
}

/// Two concurrent requests both pass the API's check, so the store decides.
#[tokio::test]
async fn the_store_refuses_a_shared_port_if_an_earlier_manager_would() {
    let store = fixtures::store().await;
    let mut old = fixtures::manager(7, "192.0.2.7:2377");
    old.description.as_mut().unwrap().engine.version = "0.2.0".into();
    fixtures::put(&store, [old]).await;
    let [first, second] = [1, 2].map(|number| {
        let mut service = fixtures::service(number, &[]);
        let host_ip = format!("192.0.2.{number}/32").parse().ok();
        service.endpoint.ports =
            vec![proto::model::PortConfig { target: 80, published: Some(80), host_ip, ..Default::default() }];
        service
    });
    fixtures::put(&store, [first]).await;
    let created = store.update(&Actor::System, |tx| {
        tx.create(second.clone());
        Ok::<_, Status>(())
    });
    assert!(created.await.unwrap_err().to_string().contains("80/tcp"));
}

#[tokio::test]
async fn no_port_is_published_while_a_manager_could_not_read_it() {
    let swarm = Swarm::start().await;
    let mut old = fixtures::manager(7, "192.0.2.7:2377");
    old.description.as_mut().unwrap().engine.version = "0.1.0".into();
    fixtures::put(&swarm.store, [old]).await;
    let refusal = create_service(&mut control(&swarm), publishing("web", 8080)).await.unwrap_err();
    assert!(refusal.message().contains("manager host7 runs a version without published ports"), "{refusal}");
    assert_eq!(swarm.store.view().networks().len(), 0);
    swarm.stop().await;
}

#[tokio::test]
async fn the_ingress_network_of_a_new_swarm_is_replaced_as_in_docker() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let filters =
        Some(wire::list_networks_request::Filters { names: vec!["ingress".into()], ..Default::default() });
    let found = control.list_networks(wire::ListNetworksRequest { filters }).await.unwrap();
    let [planned] = found.into_inner().networks.try_into().unwrap();
    assert!(planned.spec.unwrap().ingress);
    let removal = wire::RemoveNetworkRequest { network_id: planned.id, name: String::new() };
    control.remove_network(removal.clone()).await.unwrap();
    assert_eq!(control.remove_network(removal).await.unwrap_err().code(), Code::NotFound);
    let refusal = create_service(&mut control, publishing("web", 8080)).await.unwrap_err();
    assert!(refusal.message().contains("network create --ingress"), "{refusal}");
    let own = wire::NetworkSpec { ingress: true, ..network_spec("ingress", "10.11.0.0/16") };
    let own = create_network(&mut control, own).await.unwrap();
    let second = wire::NetworkSpec { ingress: true, ..network_spec("second", "10.12.0.0/16") };
    let refusal = create_network(&mut control, second).await.unwrap_err();
    assert_eq!(refusal.code(), Code::AlreadyExists, "{refusal}");
    let web = create_service(&mut control, publishing("web", 8080)).await.unwrap();
    assert_eq!(web.endpoint.unwrap().ingress_network_id, own.id);
    swarm.stop().await;
}
