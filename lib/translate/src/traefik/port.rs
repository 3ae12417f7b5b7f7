//! Finds the port of the tasks if no label names it.

use compose::Node;

use super::setup::Setup;

/// Where a router sends the requests that it does not redirect.
#[derive(Clone, Copy, Default)]
pub(super) enum Port {
    Known(u16),
    #[default]
    Unknown,
    /// The router leads to `noop@internal`.
    Noop,
}

impl Port {
    pub fn number(self) -> Result<u16, &'static str> {
        match self {
            Self::Known(number) => Ok(number),
            Self::Unknown => Err("the port is unknown, so add a label with loadbalancer.server.port \
                                  (traefik.port in Traefik 1), or read a container's image with --from"),
            Self::Noop => Err("it blocks requests with noop@internal, which a route cannot"),
        }
    }
}

/// Traefik takes the lowest port that a container exposes or publishes, so the image must be known.
pub(super) fn lowest(setup: &Setup, container: &Node) -> Option<u16> {
    // Traefik sees no image's ports on a service of a swarm, or on a container without its own network.
    let mut deploy_labels = container.get("deploy").into_iter().flat_map(|deploy| deploy.entries("labels"));
    let is_for_swarm = deploy_labels.any(|(key, _)| key.to_lowercase().starts_with("traefik."));
    if is_for_swarm || container.text_of("network_mode").is_some_and(|mode| mode != "bridge") {
        return None;
    }

    let mut exposed = container.filled_texts_of("expose");
    exposed.extend_from_slice(setup.image_ports(container.text_of("image")?)?);
    let published =
        container.items("ports").iter().map(|port| u16::try_from(port.integer_of("target")?).ok());

    let numbers: Option<Vec<u16>> =
        exposed.iter().map(|ports| first_number(ports)).chain(published).collect();
    numbers?.into_iter().min()
}

/// Without the image, a published port is no hint, since it often has another purpose.
pub(super) fn only_exposed(container: &Node) -> Option<u16> {
    let [only] = container.items("expose") else { return None };
    only.text()?.trim_end_matches("/tcp").parse().ok()
}

/// Reads `80`, `80/tcp` or `80-89`.
fn first_number(ports: &str) -> Option<u16> {
    ports.split(['/', '-']).next()?.parse().ok()
}
