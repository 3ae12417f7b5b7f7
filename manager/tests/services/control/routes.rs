//! Routes, and the names, ports and secrets that they claim.

use std::time::SystemTime;

use identity::{PrivateKey, web};
use proto::capabilities::{Capabilities, HEADER};
use proto::model::STACK_LABEL;

use super::*;

fn routed(name: &str, route: &str) -> wire::ServiceSpec {
    wire::ServiceSpec { routes: vec![route.into()], ..service_spec(name, &[]) }
}

async fn create_certificate(control: &mut Control, name: &str, host: &str) -> wire::Secret {
    let key = PrivateKey::generate().unwrap();
    let root = web::new_root(&key, "root", SystemTime::now()).unwrap();
    let pem = web::sign(&root, &key, host, SystemTime::now()).unwrap();

    let spec =
        wire::SecretSpec { annotations: named(name), data: pem.as_bytes().into(), ..Default::default() };
    let created = control.create_secret(wire::CreateSecretRequest { spec: Some(spec) }).await.unwrap();
    created.into_inner().secret.unwrap()
}

#[tokio::test]
async fn options_are_checked_against_secrets_and_other_routes() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_certificate(&mut control, "bundle", "shop").await;
    create_service(&mut control, routed("mail", "mail:443,tls=passthrough")).await.unwrap();

    for (route, reason) in [
        ("shop:80,basic-auth=secret:bundle", "cannot be used"),
        ("shop:80,task-tls=secret:bundle", "private key"),
        ("shop:80,maintenance=config:bundle", "swarmctl config create bundle"),
        ("shop:80,basic-auth=secret:gone", "the route shop needs it"),
        ("shop:80,tls=secret:gone", "the route shop needs it"),
        ("mail/admin:80,allow=10.0.0.1", "takes a whole host name"),
    ] {
        let refusal = create_service(&mut control, routed("shop", route)).await.unwrap_err();
        assert!(refusal.message().contains(reason), "{route}: {refusal}");
    }
    swarm.stop().await;
}

#[tokio::test]
async fn a_route_that_cannot_work_yet_gets_a_warning() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_service(&mut control, service_spec("auth", &[])).await.unwrap();

    for (name, route, reason) in [
        ("a", "a:80,forward-auth=http://typo", "does not exist"),
        ("b", "b:80,forward-auth=http://auth", "only services with a route"),
        ("c", "c,redirect=/app", "leads back"),
        ("d", "*:80", "no default certificate"),
    ] {
        let request = wire::CreateServiceRequest { spec: Some(routed(name, route)) };
        let warnings = control.create_service(request).await.unwrap().into_inner().warnings;
        assert!(warnings.concat().contains(reason), "{route}: {warnings:?}");
    }
    swarm.stop().await;
}

#[tokio::test]
async fn redirects_and_forward_auth_are_followed_through_other_routes() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);

    for (name, route, expected) in [
        ("a", "a.test,redirect=https://b.test", None),
        ("b", "b.test,redirect=https://C.test:443/", None),
        ("c", "c.test,redirect=https://a.test", Some("the redirect of a.test or b.test")),
        ("into-loop", "d.test,redirect=https://a.test", None),
        ("app", "b.test/app:80", None),
        ("to-app", "c.test/app,redirect=https://a.test/app", None),
        ("docs", "b.test/docs,redirect=https://a.test/docs", Some("leads back")),
        ("refused", "e.test:80,forward-auth=https://b.test/app?x", Some("http://app:80")),
        ("trusting", "f.test:80,trust=10.0.0.0/8", None),
        ("trusted", "g.test:80,forward-auth=https://f.test", None),
    ] {
        let request = wire::CreateServiceRequest { spec: Some(routed(name, route)) };
        let warnings = control.create_service(request).await.unwrap().into_inner().warnings.concat();
        match expected {
            Some(text) => assert!(warnings.contains(text), "{route}: {warnings}"),
            None => {
                assert!(!warnings.contains("leads back") && !warnings.contains("403"), "{route}: {warnings}");
            }
        }
    }
    swarm.stop().await;
}

#[tokio::test]
async fn a_route_claims_its_location_and_the_ports_of_the_proxy() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_service(&mut control, routed("wiki", "wiki.internal:80")).await.unwrap();

    let refusal = create_service(&mut control, routed("other", "wiki.internal/:81")).await.unwrap_err();
    assert!(refusal.message().contains("service \"wiki\" has this route"), "{refusal}");

    let port = wire::PortConfig { target_port: 80, published_port: 443, ..Default::default() };
    let endpoint = Some(wire::EndpointSpec { ports: vec![port], ..Default::default() });
    let publishing = wire::ServiceSpec { endpoint, ..service_spec("other", &[]) };
    let refusal = create_service(&mut control, publishing).await.unwrap_err();
    assert!(refusal.message().contains("the route wiki.internal needs this port"), "{refusal}");
    swarm.stop().await;
}

#[tokio::test]
async fn a_certificate_must_match_its_route_and_cannot_be_removed_while_in_use() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let secret = create_certificate(&mut control, "star", "*.shop.test").await;

    let mismatch = routed("shop", "other.test:80,tls=secret:star");
    let refusal = create_service(&mut control, mismatch).await.unwrap_err();
    assert!(refusal.message().contains("alternative names (*.shop.test)"), "{refusal}");

    create_service(&mut control, routed("shop", "*.shop.test:80,tls=secret:star")).await.unwrap();
    let removal = wire::RemoveSecretRequest { secret_id: secret.id };
    let refusal = control.remove_secret(removal).await.unwrap_err();
    assert!(refusal.message().contains("is the certificate of *.shop.test"), "{refusal}");
    swarm.stop().await;
}

async fn create_in_maintenance(
    control: &mut Control,
    stack: &str,
    number: usize,
) -> Result<wire::Service, Status> {
    let route = format!("{stack}/{number}:80,maintenance=config:page");
    let mut spec = routed(&format!("{stack}_{number}"), &route);
    spec.annotations.as_mut().unwrap().labels.insert(STACK_LABEL.into(), stack.into());
    create_service(control, spec).await
}

#[tokio::test]
async fn the_files_of_one_stack_leave_room_for_other_stacks() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let page = |kib: usize| {
        Some(wire::ConfigSpec { annotations: named("page"), data: vec![b'x'; kib << 10], templating: None })
    };
    let created = control.create_config(wire::CreateConfigRequest { spec: page(800) }).await.unwrap();
    let config = created.into_inner().config.unwrap();

    for stack in ["bank", "blog", "shop", "wiki"] {
        for number in 0..5 {
            create_in_maintenance(&mut control, stack, number).await.unwrap();
        }
        let refusal = create_in_maintenance(&mut control, stack, 5).await.unwrap_err();
        assert!(refusal.message().contains(&format!("stack {stack} may use 4")), "{refusal}");
    }

    let refusal = create_in_maintenance(&mut control, "mail", 0).await.unwrap_err();
    assert!(refusal.message().contains("the swarm may use 16"), "{refusal}");

    let config_version = config.meta.unwrap().version;
    let growth = wire::UpdateConfigRequest { config_id: config.id, config_version, spec: page(900) };
    let refusal = control.update_config(growth).await.unwrap_err();
    assert!(refusal.message().contains("stack bank may use 4"), "{refusal}");
    swarm.stop().await;
}

async fn replace_route(control: &mut Control, service: wire::Service, route: &str) -> Vec<String> {
    let request = wire::UpdateServiceRequest {
        service_id: service.id,
        service_version: service.meta.unwrap().version,
        spec: Some(wire::ServiceSpec { annotations: service.spec.unwrap().annotations, ..routed("", route) }),
        ..Default::default()
    };

    let mut request = tonic::Request::new(request);
    request.metadata_mut().insert(HEADER, Capabilities::OWN.to_string().parse().unwrap());
    control.update_service(request).await.unwrap().into_inner().warnings
}

#[tokio::test]
async fn a_removal_that_opens_a_site_is_refused_until_the_route_is_given_up() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_service(&mut control, routed("open", "www:80")).await.unwrap();

    for (name, location) in [("share", "www"), ("admin", "www/admin")] {
        let mut spec = routed(name, &format!("{location}:80,weight=0,allow=10.0.0.1"));
        spec.annotations.as_mut().unwrap().labels.insert(STACK_LABEL.into(), name.into());
        let service = create_service(&mut control, spec).await.unwrap();

        let removal = wire::RemoveServiceRequest { service_id: service.id.clone() };
        let refusal = control.remove_service(removal.clone()).await.unwrap_err();
        assert!(refusal.message().contains(&format!("would serve {location} without allow")), "{refusal}");

        let stack = proto::stack::RemoveStackRequest { name: name.into(), ..Default::default() };
        assert_eq!(control.remove_stack(stack).await.unwrap_err().message(), refusal.message());

        let warnings = replace_route(&mut control, service, "other:80").await;
        assert!(warnings.concat().contains("service open serves it without allow"), "{warnings:?}");
        control.remove_service(removal).await.unwrap();
    }
    swarm.stop().await;
}

#[tokio::test]
async fn a_removal_warns_if_an_open_wildcard_takes_over() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_service(&mut control, routed("open", "*.a.lan:80")).await.unwrap();
    create_service(&mut control, routed("strict", "www:80,allow=10.0.0.1")).await.unwrap();

    for (location, count) in [("admin.a.lan", 1), ("www", 0), ("alone", 0)] {
        let spec = routed("leaving", &format!("{location}:80,weight=1,allow=10.0.0.0/8"));
        let service_id = create_service(&mut control, spec).await.unwrap().id;

        let answer = control.remove_service(wire::RemoveServiceRequest { service_id }).await.unwrap();
        assert_eq!(answer.get_ref().warnings.len(), count, "{location}: {answer:?}");
    }
    swarm.stop().await;
}

#[tokio::test]
async fn an_update_names_dropped_routes_and_replaced_certificates() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_certificate(&mut control, "own", "c").await;

    for (name, before, after, warning) in [
        ("a", "a:80", "other:80", "a is no longer served"),
        ("b", "b/x:80", "b:80", "the requests for b/x now go to the route b"),
        ("c", "c:80,tls=secret:own", "c:80,maintenance", "replaces tls=secret:own"),
    ] {
        let service = create_service(&mut control, routed(name, before)).await.unwrap();
        let warnings = replace_route(&mut control, service, after).await;
        assert!(warnings.concat().contains(warning), "{warnings:?}");
    }
    swarm.stop().await;
}

async fn stored_routes(control: &mut Control) -> Vec<proto::model::Route> {
    let listed = control.list_services(wire::ListServicesRequest::default()).await.unwrap().into_inner();
    let services = listed.services.into_iter().map(|it| proto::model::Service::try_from(it).unwrap());
    services.map(|service| service.spec.routes[0].clone()).collect()
}

#[tokio::test]
async fn maintenance_reaches_all_shares_and_keeps_their_options() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_service(&mut control, routed("blue", "www:80,allow=10.0.0.0/8")).await.unwrap();
    create_service(&mut control, routed("green", "www:81,weight=5,compress")).await.unwrap();
    let before = stored_routes(&mut control).await;

    let off = wire::SetRouteMaintenanceRequest { route: "www".into(), ..Default::default() };
    let on =
        wire::SetRouteMaintenanceRequest { is_on: true, allowed: vec!["10.0.0.1".into()], ..off.clone() };
    let mistyped = wire::SetRouteMaintenanceRequest { page: "typo".into(), ..on.clone() };
    let refusal = control.set_route_maintenance(mistyped).await.unwrap_err();
    assert!(refusal.message().contains("was not found"), "{refusal}");

    control.set_route_maintenance(on).await.unwrap();
    for route in stored_routes(&mut control).await {
        assert_eq!(route.maintenance.unwrap().allowed.len(), 1);
    }

    control.set_route_maintenance(off).await.unwrap();
    assert_eq!(stored_routes(&mut control).await, before);
    swarm.stop().await;
}
