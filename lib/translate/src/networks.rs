//! Translates networks, the attachments of services, and their ports.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use compose::Node;
use proto::decisions::Decision;
use proto::model::{
    AttachmentConfig, Driver, ENCRYPTED, IpamConfig, MULTICAST, NetworkMode, NetworkSpec, OVERLAY_DRIVER,
    POLICY_OPTION, PortConfig, Protocol, PublishMode, TaskSpec, parse_address_or_subnet,
};

use super::{Context, Result, Service, choice, extension, is_set, namespaces, parse, parsed};

/// The options that a bridge keeps when it becomes an overlay.
const KEPT_OPTIONS: [&str; 4] = ["com.docker.network.driver.mtu", ENCRYPTED, MULTICAST, POLICY_OPTION];

pub(super) fn specs(context: &mut Context<'_>) -> Result<Vec<NetworkSpec>> {
    let own = context.root().entries("networks").filter(|(_, node)| !is_set(node, "external"));
    own.map(|(key, node)| spec(context, key, node)).collect()
}

fn spec(context: &mut Context<'_>, key: &str, node: &Node) -> Result<NetworkSpec> {
    if let Some(place) = node.get("enable_ipv4").filter(|_| !is_set(node, "enable_ipv4")) {
        return Err(place.says("it cannot work on a swarm: its networks always have IPv4"));
    }
    let mut driver = Driver {
        name: node.text_of("driver").unwrap_or("bridge").into(),
        options: extension::network_options(node)?,
    };
    if driver.name == "bridge" {
        driver.name = OVERLAY_DRIVER.into();
        for (name, option) in
            node.entries("driver_opts").filter(|(name, _)| !KEPT_OPTIONS.contains(&name.as_str()))
        {
            (context.warn)(option.says(why_dropped(name)));
            driver.options.remove(name);
        }
        let decision = Decision {
            one: "becomes an overlay, which spans the nodes",
            many: "become overlays, which span the nodes",
            alternative: "set another \"driver\"",
        };
        context.decisions.add(&format!("network {key}"), decision);
    }
    let ipam = node.get("ipam");
    ipam.map(|ipam| choice(ipam, "driver", &[("default", ())])).transpose()?;
    let mut spec = NetworkSpec {
        annotations: context.annotations("networks", node),
        driver,
        ipv6: is_set(node, "enable_ipv6"),
        internal: is_set(node, "internal"),
        attachable: false,
        ipam: ipam.into_iter().flat_map(|ipam| ipam.items("config")).map(pool).collect::<Result<_>>()?,
        ingress: false,
        config_from: None,
    };

    let wanted = node.bool_of("attachable");
    spec.attachable = wanted.unwrap_or_else(|| spec.is_attachable_by_default());
    if wanted.is_some() {
        spec.annotations.labels.insert(NetworkSpec::EXPLICIT_LABEL.into(), String::new());
    }
    Ok(spec)
}

fn why_dropped(option: &str) -> String {
    let last_word = option.rsplit(['.', '/', '-', '_']).next().unwrap_or(option);
    match compose::suggestion(last_word, [ENCRYPTED, MULTICAST, POLICY_OPTION]).as_str() {
        "" => "it has no effect: the network becomes an overlay".into(),
        suggestion => format!("it has no effect: no option has this name{suggestion}"),
    }
}

fn pool(pool: &Node) -> Result<IpamConfig> {
    const SUBNET: &str = "a subnet such as 10.0.9.0/24";
    let reserved = pool.entries("aux_addresses").map(|(name, address)| {
        Ok((name.clone(), parse(address, address.text().unwrap_or_default(), "an IP address")?))
    });
    Ok(IpamConfig {
        subnet: parsed(pool, "subnet", SUBNET)?.ok_or_else(|| pool.says("the key \"subnet\" is missing"))?,
        range: parsed(pool, "ip_range", SUBNET)?,
        gateway: parsed(pool, "gateway", "an IP address")?,
        reserved: reserved.collect::<Result<_>>()?,
    })
}

/// The names that `links` give to each service, with the service that has the link.
pub(super) struct Links<'a>(BTreeMap<&'a str, Vec<(&'a str, &'a Node)>>);

impl<'a> Links<'a> {
    pub fn of(root: &'a Node) -> Self {
        let mut links = BTreeMap::<_, Vec<_>>::new();
        for (_, service) in root.entries("services") {
            for (target, alias) in
                service.items("links").iter().filter_map(|link| link.text()?.split_once(':'))
            {
                links.entry(target).or_default().push((alias, service));
            }
        }
        Self(links)
    }

    fn aliases(&self, service: &str, network: &str) -> impl Iterator<Item = &'a str> {
        let links = self.0.get(service).into_iter().flatten();
        links
            .filter(move |(_, linking)| linking.at(&["networks", network]).is_some())
            .map(|(alias, _)| *alias)
    }
}

pub(super) fn attach<'a>(
    context: &mut Context<'a>,
    service: &Service<'a>,
    links: &Links<'_>,
    task: &mut TaskSpec,
) -> Result<()> {
    if let Some((place, mode)) = service.node.get("network_mode").zip(service.node.text_of("network_mode")) {
        task.network_mode = NetworkMode::of_network(mode);
        if let Some(owner) = namespaces::owner(context.root(), service.node, "network_mode") {
            (task.network_mode, task.network_owner) = (NetworkMode::None, Some(context.service_name(owner)));
            let decision = Decision {
                one: &format!("runs beside the first task of {owner}, and is replaced with it"),
                many: "run beside the first task of the service whose network they share, and are replaced with it",
                alternative: "use \"networks\" instead of network_mode",
            };
            context.decisions.add(service.key, decision);
        } else if !["host", "none", "bridge", "default"].contains(&mode) {
            let expected =
                "host, none, bridge, service:<name> or container:<a container_name of the project>";
            return Err(place.says(format!("expected {expected}, found {mode:?}")));
        }
    }
    let mut attachments = Vec::from_iter(service.node.entries("networks"));
    attachments.sort_by_key(|(_, node)| Reverse(node.integer_of("priority").unwrap_or(0)));
    for (key, node) in attachments {
        let listed = node.filled_items("aliases").filter_map(Node::text);
        let implied = [service.key].into_iter().chain(service.node.text_of("container_name"));
        let aliases = BTreeSet::from_iter(listed.chain(implied).chain(links.aliases(service.key, key)));
        let addresses = ["ipv4_address", "ipv6_address"].into_iter().filter_map(|key| node.text_of(key));
        task.networks.push(AttachmentConfig {
            network: context.object("networks", key).0.into(),
            aliases: aliases.into_iter().map(String::from).collect(),
            addresses: addresses.map(String::from).collect(),
            options: BTreeMap::new(),
        });
    }
    Ok(())
}

pub(super) fn ports(
    context: &mut Context<'_>,
    service: &Service<'_>,
    task: &TaskSpec,
) -> Result<Vec<PortConfig>> {
    if let Some(place) = service.node.get("ports").filter(|_| task.network_mode == NetworkMode::Host) {
        (context.warn)(
            place.says("it has no effect: with network_mode host, the task listens on its node itself"),
        );
        return Ok(Vec::new());
    }
    let mut ports: Vec<PortConfig> = Vec::new();
    let mut positions = BTreeMap::new();
    for node in service.node.items("ports") {
        let port = port(context, node)?;
        let index = *positions.entry((port.protocol, port.published, port.target)).or_insert(ports.len());
        let is_family = |port: &PortConfig| port.host_ip.is_none_or(|net| net.prefix_len() == 0);
        match ports.get_mut(index) {
            // Projects often list a port once for each address family.
            Some(earlier) if is_family(earlier) && is_family(&port) => {
                if earlier.allow != port.allow {
                    return Err(node.says("the port is listed twice, with different clients: list it once"));
                }
                earlier.host_ip = None;
            }
            _ => ports.push(port),
        }
    }
    if ports.iter().any(PortConfig::is_in_mesh) {
        let place =
            if ports.iter().any(|port| port.host_ip.is_some()) { " that has their address" } else { "" };
        let decision = Decision {
            one: &format!("its ports are published on every node{place}"),
            many: "their ports are published on every node, or on those that have a port's address",
            alternative: "\"mode: host\" publishes one only on the nodes of the tasks",
        };
        context.decisions.add(service.key, decision);
    }
    Ok(ports)
}

fn port(context: &mut Context<'_>, node: &Node) -> Result<PortConfig> {
    let published = node.text_of("published").unwrap_or("0");
    let first = published.split('-').next().unwrap_or_default();
    if first != published {
        (context.warn)(
            node.says(format!("a swarm does not choose from a range, so it publishes port {first}")),
        );
    }
    let modes = [PublishMode::Ingress, PublishMode::Host].map(|mode| (mode.name(), mode));
    Ok(PortConfig {
        name: node.text_of("name").unwrap_or_default().into(),
        protocol: choice(node, "protocol", &Protocol::ALL.map(|it| (it.name(), it)))?.unwrap_or_default(),
        target: node.integer_of("target").and_then(|number| number.try_into().ok()).unwrap_or_default(),
        published: Some(parse(node, first, "a port up to 65535")?).filter(|number| *number != 0),
        mode: choice(node, "mode", &modes)?.unwrap_or_default(),
        host_ip: node.text_of("host_ip").and_then(parse_address_or_subnet),
        allow: extension::allowed_clients(node)?,
    })
}
