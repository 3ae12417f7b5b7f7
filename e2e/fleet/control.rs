//! Creates objects through the API. Running `swarmctl` thousands of times would dominate the measurement.

use e2e::Host;
use proto::capabilities::{Reporting, reporting};
use proto::wire::control_client::ControlClient;
use proto::wire::{self, service_spec, task_spec};
use tonic::transport::{Channel, Endpoint};

use super::worker::Error;

#[derive(Clone)]
pub struct Control {
    client: ControlClient<Reporting<Channel>>,
    image: String,
}

#[derive(Default)]
pub struct Service {
    pub name: String,
    pub replicas: usize,
    /// The id of its overlay.
    pub network: Option<String>,
    pub constraint: Option<String>,
    pub published_port: Option<u16>,
}

impl Control {
    pub async fn connect(manager: &Host, image: String) -> Result<Self, Error> {
        let channel = Endpoint::try_from(manager.socket())?.connect().await?;
        Ok(Self { client: ControlClient::new(reporting(channel)), image })
    }

    /// Returns the id of the new overlay.
    pub async fn create_network(&mut self, name: &str, subnet: Option<&str>) -> Result<String, Error> {
        let config = |subnet: &str| wire::IpamConfig { subnet: subnet.into(), ..Default::default() };
        let spec = wire::NetworkSpec {
            annotations: Some(named(name)),
            driver_config: Some(wire::Driver { name: "overlay".into(), ..Default::default() }),
            ipam: Some(wire::IpamOptions { configs: Vec::from_iter(subnet.map(config)), driver: None }),
            ..Default::default()
        };
        let created = self.client.create_network(wire::CreateNetworkRequest { spec: Some(spec) }).await?;
        Ok(created.into_inner().network.ok_or("the answer has no network")?.id)
    }

    pub async fn create_service(&mut self, service: Service) -> Result<(), Error> {
        let container = wire::ContainerSpec { image: self.image.clone(), ..Default::default() };
        let attachment = |target| wire::NetworkAttachmentConfig { target, ..Default::default() };
        let port = |port: u16| wire::PortConfig {
            target_port: 80,
            published_port: port.into(),
            ..Default::default()
        };
        let task = wire::TaskSpec {
            runtime: Some(task_spec::Runtime::Container(Box::new(container))),
            networks: Vec::from_iter(service.network.map(attachment)),
            placement: Some(wire::Placement {
                constraints: Vec::from_iter(service.constraint),
                ..Default::default()
            }),
            ..Default::default()
        };
        let ports = Vec::from_iter(service.published_port.map(port));
        let spec = wire::ServiceSpec {
            annotations: Some(named(&service.name)),
            task: Some(task),
            mode: Some(service_spec::Mode::Replicated(wire::ReplicatedService {
                replicas: service.replicas as u64,
            })),
            endpoint: Some(wire::EndpointSpec { ports, ..Default::default() }),
            ..Default::default()
        };
        self.client.create_service(wire::CreateServiceRequest { spec: Some(spec) }).await?;
        Ok(())
    }
}

fn named(name: &str) -> wire::Annotations {
    wire::Annotations { name: name.into(), ..Default::default() }
}
