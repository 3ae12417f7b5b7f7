//! Routes, and the names, ports and secrets that they claim.

use std::time::SystemTime;

use identity::{PrivateKey, web};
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
        ("shop:80,maintenance=config:bundle", "config"),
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
