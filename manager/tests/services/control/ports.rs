//! Published ports, and the ingress network that they need.

use std::collections::BTreeSet;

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
    assert_eq!(swarm.store.view().networks().count(), 1);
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

#[tokio::test]
async fn no_port_is_published_while_a_manager_could_not_read_it() {
    let swarm = Swarm::start().await;
    let mut old = fixtures::manager(7, "192.0.2.7:2377");
    old.description.as_mut().unwrap().engine.version = "0.1.0".into();
    fixtures::put(&swarm.store, [old]).await;
    let refusal = create_service(&mut control(&swarm), publishing("web", 8080)).await.unwrap_err();
    assert!(refusal.message().contains("manager host7 runs a version without published ports"), "{refusal}");
    assert_eq!(swarm.store.view().networks().count(), 0);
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
    let web = create_service(&mut control, publishing("web", 8080)).await.unwrap();
    assert_eq!(web.endpoint.unwrap().ingress_network_id, own.id);
    swarm.stop().await;
}
