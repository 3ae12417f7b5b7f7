//! A client that lacks capabilities gets what it can read, and removes nothing that it does not know.

use proto::capabilities::{Capabilities, HEADER};
use tonic::Request;

use super::*;

fn of_0_1<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(HEADER, Capabilities::CLIENT_0_1.to_string().parse().unwrap());
    request
}

fn ports(service: &wire::Service) -> usize {
    let specs = service.spec.iter().filter_map(|spec| spec.endpoint.as_ref());
    specs.chain(&service.endpoint.as_ref().unwrap().spec).map(|endpoint| endpoint.ports.len()).sum()
}

#[tokio::test]
async fn an_older_client_lists_and_removes_every_service_but_drops_no_setting() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let port = wire::PortConfig { target_port: 80, published_port: 8080, ..Default::default() };
    let endpoint = Some(wire::EndpointSpec { ports: vec![port], ..Default::default() });
    let mut web = wire::ServiceSpec { endpoint, ..service_spec("web", &[]) };
    web.task.as_mut().unwrap().resources.get_or_insert_default().memory_swappiness = Some(10);
    create_service(&mut control, web).await.unwrap();
    let mode = Some(service_spec::Mode::GlobalJob(wire::GlobalJob {}));
    create_service(&mut control, wire::ServiceSpec { mode, ..service_spec("job", &[]) }).await.unwrap();

    let all = control.list_services(wire::ListServicesRequest::default()).await.unwrap().into_inner();
    assert_eq!((all.services.len(), all.services.iter().map(ports).sum()), (2, 2), "0.2 gets everything");
    let listed = control.list_services(of_0_1(wire::ListServicesRequest::default())).await.unwrap();
    let mut services = listed.into_inner().services;
    services.sort_by_key(|service| service.spec.clone().and_then(|spec| spec.annotations).map(|it| it.name));
    let [job, web] = services.try_into().unwrap();
    let resources = web.spec.clone().and_then(|spec| spec.task?.resources).unwrap();
    assert_eq!((ports(&web), resources.memory_swappiness), (0, None));
    let networks = control.list_networks(of_0_1(wire::ListNetworksRequest::default())).await.unwrap();
    assert!(!networks.into_inner().networks[0].spec.as_ref().unwrap().ingress);

    for (service, name, missing) in [(job, "job", "jobs"), (web, "web", "published ports")] {
        let update = wire::UpdateServiceRequest {
            service_id: service.id.clone(),
            service_version: service.meta.unwrap().version,
            spec: service.spec,
            rollback: Rollback::None.into(),
            ..Default::default()
        };
        let refusal = control.update_service(of_0_1(update)).await.unwrap_err();
        assert_eq!(
            refusal.message(),
            format!("service {name:?} needs a client that knows {missing}: upgrade swarmctl")
        );

        let service_id = service.id;
        control
            .get_service(of_0_1(wire::GetServiceRequest {
                service_id: service_id.clone(),
                ..Default::default()
            }))
            .await
            .unwrap();
        control.remove_service(of_0_1(wire::RemoveServiceRequest { service_id })).await.unwrap();
    }
    swarm.stop().await;
}
