//! Keeps the backends of each port of the mesh, and of each route, in step with the directory of the ingress network.
//!
//! Pure. An update costs as much as the changed services have ports and tasks, however many others there are.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use netdriver::{Frontend, MeshPorts};
use proto::model::{NodeId, PortConfig, PortIndex, ServiceId};
use proto::network::{NetworkDifference, ServicePorts};
use proto::route::RoutedService;
use proxy::Routes;

use super::published_ports;
use crate::endpoints::{Endpoint, NetworkEndpoints};

#[derive(Debug, Default)]
pub struct MeshDirectory {
    services: BTreeMap<ServiceId, Published>,
    /// The services whose ports have changed since `ports` was updated.
    changed: BTreeSet<ServiceId>,
    /// The endpoints for which `ports` was updated.
    endpoints: NetworkEndpoints,
    ports: MeshPorts,
    routes: Routes,
}

#[derive(Debug, Default)]
struct Published {
    ports: Vec<PortConfig>,
    prefer_local: bool,
}

impl MeshDirectory {
    pub fn ports(&self) -> &MeshPorts {
        &self.ports
    }

    pub fn routes(&self) -> &Routes {
        &self.routes
    }

    pub fn is_empty(&self) -> bool {
        self.services.is_empty()
    }

    /// Takes over the ports of services. A port that cannot be read is skipped and logged.
    pub fn change(&mut self, difference: &NetworkDifference) {
        if let Some(settings) = &difference.proxy_settings {
            self.routes.settings = Arc::new(settings.clone());
        }

        // All removals come first, since a port that one service has lost may belong to another one now.
        let set = difference.set_ports.iter().map(|ports| &ports.service_id);
        for service in difference.removed_ports.iter().chain(set) {
            self.routes.services.remove(service.as_str());
            let removed = self.services.remove(service.as_str()).unwrap_or_default();
            for config in removed.ports {
                let Some(port) = config.port() else { continue };
                self.ports.remove(published_ports::port(port), config.host_ip);
            }
        }
        for wire in &difference.set_ports {
            let service = ServiceId::from(wire.service_id.as_str());
            let warn =
                |error: &_| tracing::warn!(%service, %error, "skipped an invalid port of the directory");
            let ports = wire
                .ports
                .iter()
                .filter_map(|port| PortConfig::try_from(port.clone()).inspect_err(warn).ok());
            self.services.insert(
                service.clone(),
                Published { ports: ports.collect(), prefer_local: wire.prefer_local },
            );
            if wire.routing.is_some() {
                let routed = RoutedService {
                    id: service.to_string(),
                    routing: wire.routing.clone(),
                    ..Default::default()
                };
                self.routes.services.insert(service.clone(), Arc::new(routed));
            }
            self.changed.insert(service);
        }
    }

    /// Brings [`ports`](Self::ports) up to date.
    pub fn update(&mut self, endpoints: &NetworkEndpoints, own: &NodeId) {
        let before = std::mem::replace(&mut self.endpoints, endpoints.clone());
        for old in endpoints.changes_since(&before).filter_map(|change| change.old) {
            self.changed.insert(old.service.clone());
            old.peer.addresses.iter().for_each(|address| _ = self.ports.tasks.remove(address));
        }
        for new in endpoints.changes_since(&before).filter_map(|change| change.new) {
            self.changed.insert(new.service.clone());
            self.ports.tasks.extend(new.peer.addresses.iter().copied().filter(|_| !new.lost));
        }
        for service in std::mem::take(&mut self.changed) {
            let Some(published) = self.services.get(&service) else { continue };
            let preferred = published.prefer_local.then_some(own);
            if let Some(routed) = self.routes.services.get_mut(&service) {
                Arc::make_mut(routed).backends = proxy_backends(endpoints, &service, preferred);
            }
            let ready = endpoints.backends(&service, preferred).map(|(_, task)| &**task);
            let ready = Vec::from_iter(ready.map(|task| (task, PortIndex::from_iter(&task.earlier_ports))));
            for config in &published.ports {
                let Some(port) = config.port() else { continue };
                self.ports.insert(published_ports::port(port), frontend(config, &ready));
            }
        }
    }

    /// Gives the present backends to routes that only the proxy still knows.
    pub fn with_backends(&self, mut routes: Routes, own: &NodeId) -> Routes {
        for (service, published) in &self.services {
            if let Some(routed) = routes.services.get_mut(service) {
                let preferred = published.prefer_local.then_some(own);
                Arc::make_mut(routed).backends = proxy_backends(&self.endpoints, service, preferred);
            }
        }
        routes
    }

    /// The ports of all services, without their routes, which contain keys.
    pub fn to_wire(&self) -> Vec<ServicePorts> {
        let services = self.services.iter().map(|(service, published)| ServicePorts {
            service_id: service.to_string(),
            ports: published.ports.iter().map(Into::into).collect(),
            routing: None,
            prefer_local: published.prefer_local,
        });
        services.collect()
    }
}

/// Each task comes with the ports for which it keeps an earlier target.
fn frontend(config: &PortConfig, tasks: &[(&Endpoint, PortIndex<'_>)]) -> Frontend {
    let backends = tasks.iter().flat_map(|(task, earlier)| {
        let target = earlier.overlapping(config).next().unwrap_or(config).target;
        task.peer.addresses.iter().map(move |address| SocketAddr::new(*address, target))
    });
    Frontend { restriction: published_ports::restriction(config), backends: backends.collect() }
}

/// More programs listen on IPv4 than on IPv6.
fn proxy_backends(
    endpoints: &NetworkEndpoints,
    service: &ServiceId,
    preferred: Option<&NodeId>,
) -> BTreeMap<String, String> {
    endpoints
        .backends(service, preferred)
        .filter_map(|(id, task)| {
            Some((id.to_string(), task.peer.addresses.iter().min_by_key(|it| it.is_ipv6())?.to_string()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use proto::network as wire;

    use super::*;

    fn config(published: u16, target: u16) -> proto::wire::PortConfig {
        (&PortConfig { published: Some(published), target, ..PortConfig::default() }).into()
    }

    fn publish(mesh: &mut MeshDirectory, ports: &[(&str, u16)]) {
        let of = |(service, port): &(&str, u16)| ServicePorts {
            service_id: (*service).into(),
            ports: vec![config(*port, 80)],
            ..ServicePorts::default()
        };
        mesh.change(&NetworkDifference {
            set_ports: ports.iter().map(of).collect(),
            ..NetworkDifference::default()
        });
    }

    fn add(endpoints: &mut NetworkEndpoints, host: u8, service: &str, state: wire::Endpoint) {
        let (vtep, addresses) = ("192.0.2.1".into(), vec![format!("10.255.0.{host}")]);
        let wire =
            wire::Endpoint { service_id: service.into(), vtep, mac: vec![host; 6], addresses, ..state };
        endpoints.insert(format!("t{host}").into(), Endpoint::from_wire(wire).unwrap());
    }

    fn backends(mesh: &MeshDirectory) -> Vec<String> {
        let of_port = |(port, frontend): (netdriver::Port, &Frontend)| {
            format!("{port} {:?}", Vec::from_iter(&frontend.backends))
        };
        mesh.ports().iter().map(of_port).collect()
    }

    #[test]
    fn ports_lead_to_ready_tasks_and_can_change_hands() {
        let (mut mesh, mut endpoints) = (MeshDirectory::default(), NetworkEndpoints::default());
        let ready = || wire::Endpoint { ready: true, ..wire::Endpoint::default() };
        add(&mut endpoints, 2, "a", wire::Endpoint { earlier_ports: vec![config(8080, 79)], ..ready() });
        add(&mut endpoints, 3, "a", wire::Endpoint::default());
        add(&mut endpoints, 4, "b", ready());
        publish(&mut mesh, &[("a", 8080), ("b", 8081)]);
        mesh.update(&endpoints, &"own".into());
        assert_eq!(backends(&mesh), ["8080/tcp [10.255.0.2:79]", "8081/tcp [10.255.0.4:80]"]);
        assert_eq!(mesh.ports().tasks.len(), 3);

        publish(&mut mesh, &[("a", 8081), ("b", 8080)]);
        add(&mut endpoints, 4, "b", wire::Endpoint { lost: true, ..wire::Endpoint::default() });
        mesh.update(&endpoints, &"own".into());
        assert_eq!(backends(&mesh), ["8080/tcp []", "8081/tcp [10.255.0.2:80]"]);
        assert_eq!(mesh.ports().tasks.len(), 2, "connections to the lost task are cut");
    }

    #[test]
    fn a_port_that_prefers_local_tasks_uses_the_others_only_without_a_ready_one() {
        let mut mesh = MeshDirectory::default();
        let mut endpoints = NetworkEndpoints::default();
        let on =
            |node: &str, ready| wire::Endpoint { node_id: node.into(), ready, ..wire::Endpoint::default() };
        let ports = vec![config(8080, 80)];
        let published = ServicePorts { service_id: "a".into(), ports, routing: None, prefer_local: true };
        mesh.change(&NetworkDifference { set_ports: vec![published], ..NetworkDifference::default() });

        add(&mut endpoints, 2, "a", on("own", true));
        add(&mut endpoints, 3, "a", on("other", true));
        mesh.update(&endpoints, &"own".into());
        assert_eq!(backends(&mesh), ["8080/tcp [10.255.0.2:80]"]);
        assert_eq!(mesh.ports().tasks.len(), 2, "the other task keeps its connections");

        add(&mut endpoints, 2, "a", on("own", false));
        mesh.update(&endpoints, &"own".into());
        assert_eq!(backends(&mesh), ["8080/tcp [10.255.0.3:80]"]);
    }
}
