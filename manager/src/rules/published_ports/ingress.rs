//! Creates the ingress network when the first port needs it, and checks one that a user creates.

use ipnet::IpNet;
use proto::capabilities::Capability;
use proto::model::{
    Annotations, Cluster, Driver, Network, NetworkId, NetworkSpec, OVERLAY_DRIVER, ServiceSpec,
};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::rules::capabilities;
use crate::rules::validate::{port_refusal, route_refusal};

const DEFAULT_NAME: &str = "ingress";

/// Returns the ingress network if the service needs it. It is created with the id `new` if there is none.
pub(crate) fn find_or_create(
    tx: &mut Transaction,
    new: NetworkId,
    spec: &ServiceSpec,
) -> Result<Option<NetworkId>, Error> {
    const REMOVED: &str = "the swarm's ingress network was removed: create one with \"swarmctl network create --ingress ingress\"";
    let refusal = match (spec.ports.iter().find(|config| config.is_in_mesh()), spec.routes.first()) {
        (Some(config), _) => port_refusal(config, format!("{REMOVED}, or publish the port with mode=host")),
        (None, Some(route)) => route_refusal(route, REMOVED),
        (None, None) => return Ok(None),
    };
    if let Some(network) = tx.networks().ingress() {
        return Ok(Some(network.id.clone()));
    }
    if tx.cluster().is_some_and(|cluster| cluster.is_ingress_removed) {
        return Err(refusal);
    }
    let network = default_network(tx, new.clone());
    tx.create(network);
    Ok(Some(new))
}

/// The ingress network that the first port would create, under the id of the swarm. Docker has one from the start, and its
/// users inspect and remove that before they create their own.
pub(crate) fn planned(tables: &Tables) -> Option<Network> {
    let cluster =
        tables.cluster().filter(|it| !it.is_ingress_removed && tables.networks().ingress().is_none())?;
    Some(Network { meta: cluster.meta, ..default_network(tables, cluster.id.as_str().into()) })
}

/// Keeps the next port from creating another ingress network.
pub(crate) fn mark_removed(tx: &mut Transaction) {
    if let Some(cluster) = tx.cluster().filter(|cluster| !cluster.is_ingress_removed) {
        tx.update(Cluster { is_ingress_removed: true, ..Cluster::clone(cluster) });
    }
}

fn default_network(tables: &Tables, id: NetworkId) -> Network {
    // The name was free for other networks before there were published ports.
    let mut names = std::iter::once(DEFAULT_NAME.to_owned())
        .chain((2..).map(|number| format!("{DEFAULT_NAME}-{number}")));
    let name = names.find(|name| tables.networks().by_name(name).is_none()).unwrap_or_default();
    let spec = NetworkSpec {
        annotations: Annotations { name, ..Annotations::default() },
        driver: Driver { name: OVERLAY_DRIVER.into(), ..Driver::default() },
        ipv6: tables.nodes().iter().all(|node| node.has_ipv6()),
        ingress: true,
        ..NetworkSpec::default()
    };
    Network { id, meta: Default::default(), spec, state: None }
}

/// A swarm has one ingress network. Each node gets routes to the subnets of the ingress network, so these must not be in use there.
pub(crate) fn check_new(tables: &Tables, spec: &NetworkSpec) -> Result<(), Error> {
    capabilities::check(tables, Capability::PublishedPorts)?;
    if let Some(present) = tables.networks().ingress() {
        return Err(Error::SecondIngress { present: present.name().to_owned() });
    }

    for (i, subnet) in spec.ipam.iter().map(|config| config.subnet).enumerate() {
        for node in tables.nodes().iter() {
            let addresses =
                node.data_path_addr().into_iter().chain(node.status.addr.parse().ok()).map(IpNet::from);
            if let Some(used) =
                node.route_into(&subnet).or_else(|| addresses.into_iter().find(|own| subnet.contains(own)))
            {
                let remedy =
                    format!("it overlaps {used}, which node {} uses: choose another subnet", node.hostname());
                return Err(Error::invalid(format!("spec.ipam.configs[{i}].subnet"), subnet, remedy));
            }
        }
    }
    Ok(())
}
