//! Lists what a service uses outside of its stack. Each public function judges one row of `fields`.
//!
//! A token may keep a resource that is equal before and after its change, so a value holds everything that
//! decides how far the use reaches.

pub(crate) mod routes;

use std::collections::BTreeMap;
use std::fmt;

use proto::model::{
    AttachmentConfig, DataKind, Driver, ForwardAuth, HostName, ImageDigest, ImageReference, Labels,
    Maintenance, MountType, Network, RouteAccess, RouteFileRole, STACK_LABEL, ServiceSpec, SwarmImage, Tls,
};
use raft_store::Tables;

use super::ownership::{Ownership, PLACEHOLDER, other_mounts_of, volume_name};
use crate::rules::validate::LOCAL_VOLUME_DRIVER;

#[derive(PartialEq, Eq)]
pub(crate) enum ForeignResource {
    Network {
        name: String,
        addresses: Vec<String>,
        options: BTreeMap<String, String>,
    },
    /// A name that the tasks of other stacks resolve.
    DnsName {
        network: String,
        name: Template,
    },
    NetworkOfService(String),
    Data {
        kind: DataKind,
        name: String,
    },
    MountedVolume {
        source: Template,
        driver: Option<Driver>,
        read_only: bool,
        subpath: String,
    },
    PlacedVolume(String),
    ClaimedVolume(String),
    Route {
        host: HostName,
        path: String,
        tls: Tls,
        weight: Option<u16>,
        /// The protections of a split route also judge the requests for the other services.
        protections: Option<Box<(RouteAccess, Option<Maintenance>)>>,
    },
    Certificate {
        secret: String,
        host: HostName,
    },
    DefaultCertificate(HostName),
    /// It differs from `Data`, since the right to check passwords is no right to read their hashes.
    RouteFile {
        role: RouteFileRole,
        kind: DataKind,
        name: String,
    },
    AuthServer(ForwardAuth),
    LogDestination(Driver),
    Image(ImageDigest),
    /// The name under which another stack uploads its builds.
    UploadName(String),
}

/// A text with the labels that its placeholders can read, since a new label would give it another meaning.
#[derive(PartialEq, Eq)]
pub(crate) struct Template {
    text: String,
    labels: Option<Labels>,
}

impl Template {
    fn new(text: &str, spec: &ServiceSpec) -> Self {
        let reads_labels = text.contains(PLACEHOLDER) && text.contains("Labels");
        Self { text: text.into(), labels: reads_labels.then(|| spec.annotations.labels.clone()) }
    }
}

impl fmt::Display for ForeignResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Network { name, .. } => write!(f, "the external network {name}"),
            Self::DnsName { network, name } => {
                write!(f, "the name {} on the shared network {network}", name.text)
            }
            Self::NetworkOfService(name) => write!(f, "the network of the external service {name}"),
            Self::Data { kind, name } | Self::RouteFile { kind, name, .. } => {
                write!(f, "the external {} {name}", kind.name())
            }
            Self::MountedVolume { source, .. } => write!(f, "the external volume {}", source.text),
            Self::PlacedVolume(name) => write!(f, "the external volume {name}"),
            Self::ClaimedVolume(name) => write!(f, "the external volume {name} declared as its stack's own"),
            Self::Route { host, .. } if host.is_catch_all() => f.write_str("the catch-all route"),
            Self::Route { host, .. } => write!(f, "another stack's host name {host}"),
            Self::Certificate { secret, .. } => write!(f, "the external certificate {secret}"),
            Self::DefaultCertificate(_) => f.write_str("the swarm's default certificate"),
            Self::AuthServer(auth) => write!(f, "forward-auth through the external server {}", auth.url.host),
            Self::LogDestination(_) => f.write_str("a log driver with a destination of its own"),
            Self::Image(digest) => write!(f, "another stack's image {digest}"),
            Self::UploadName(name) => write!(f, "another stack's image name {name}"),
        }
    }
}

pub(super) fn networks(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let mut found = Vec::new();
    for config in &spec.task.networks {
        let network = find_network(ownership.tables, config);
        if network.is_none_or(|network| is_external(network, spec)) {
            found.push(ForeignResource::Network {
                name: network.map_or(config.network.as_str(), Network::name).into(),
                addresses: config.addresses.clone(),
                options: config.options.clone(),
            });
        }
    }
    found
}

pub(super) fn aliases(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let configs = spec.task.networks.iter();
    configs.flat_map(|config| dns_names(ownership.tables, spec, config, &config.aliases)).collect()
}

/// Other tasks resolve a host name like an alias on each network.
pub(super) fn hostname(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let names = std::slice::from_ref(&spec.task.container.hostname);
    spec.task.networks.iter().flat_map(|config| dns_names(ownership.tables, spec, config, names)).collect()
}

/// On its own network a stack chooses the plain names, but must not answer for outside names to its guests.
fn dns_names(
    tables: &Tables,
    spec: &ServiceSpec,
    config: &AttachmentConfig,
    names: &[String],
) -> Vec<ForeignResource> {
    let Some(network) = find_network(tables, config) else { return Vec::new() };
    let mut names = Vec::from_iter(names.iter().filter(|name| !name.is_empty()));

    if !is_external(network, spec) {
        names.retain(|name| name.contains('.') || name.contains(PLACEHOLDER));
        if names.is_empty() || !has_guests(tables, network) {
            return Vec::new();
        }
    }

    let claim = |name: &String| ForeignResource::DnsName {
        network: network.name().into(),
        name: Template::new(name, spec),
    };
    names.into_iter().map(claim).collect()
}

pub(super) fn find_network<'t>(tables: &'t Tables, config: &AttachmentConfig) -> Option<&'t Network> {
    let found =
        tables.networks().get(&config.network).or_else(|| tables.networks().by_name(config.network.as_str()));
    found.map(|network| &**network)
}

fn is_external(network: &Network, spec: &ServiceSpec) -> bool {
    network.spec.annotations.stack() != spec.annotations.stack() || network.spec.is_node_local()
}

fn has_guests(tables: &Tables, network: &Network) -> bool {
    let others = tables.services().iter().filter(|service| is_external(network, &service.spec));
    others.flat_map(|service| &service.spec.task.networks).any(|config| config.network == network.id)
}

pub(super) fn namespace_owner(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let Some(name) = spec.task.namespace_owner() else { return Vec::new() };
    if is_own_service(ownership, spec, name) {
        Vec::new()
    } else {
        vec![ForeignResource::NetworkOfService(name.clone())]
    }
}

fn is_own_service(ownership: &Ownership<'_>, spec: &ServiceSpec, name: &str) -> bool {
    let stack = spec.annotations.stack();
    match ownership.tables.services().by_name(name) {
        Some(service) => service.spec.annotations.stack() == stack,
        None => ownership.is_own_name(stack, name),
    }
}

pub(super) fn data(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let tables = ownership.tables;
    let mut found = Vec::new();
    for reference in &spec.task.container.data_references {
        let version = tables
            .data_objects()
            .get(&reference.id)
            .or_else(|| tables.data_objects().by_name(reference.kind, &reference.name));
        if version.is_none_or(|version| version.spec.annotations.stack() != spec.annotations.stack()) {
            let name = version.map_or(&*reference.name, |version| version.name());
            found.push(ForeignResource::Data { kind: reference.kind, name: name.into() });
        }
    }
    found
}

/// The daemon would connect to the driver's address, and read the files that its options name.
pub(super) fn log_destination(_: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let Some(driver) = &spec.task.log_driver else { return Vec::new() };

    let is_local = match driver.name.as_str() {
        "json-file" | "local" | "none" => true,
        "" => driver.options.keys().all(|option| option.starts_with("max-")),
        _ => false,
    };
    if is_local { Vec::new() } else { vec![ForeignResource::LogDestination(driver.clone())] }
}

pub(super) fn mounted_volumes(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let is_plain =
        |driver: &Driver| ["", LOCAL_VOLUME_DRIVER].contains(&&*driver.name) && driver.options.is_empty();

    let mut found = Vec::new();
    for mount in spec.task.container.mounts_of(MountType::Volume) {
        let driver = mount.volume_driver().filter(|driver| !is_plain(driver));
        if driver.is_some() || !is_private_volume(ownership, spec, &mount.source) {
            found.push(ForeignResource::MountedVolume {
                source: Template::new(&mount.source, spec),
                driver: driver.cloned(),
                read_only: mount.read_only,
                subpath: mount.volume.as_ref().map(|volume| volume.subpath.clone()).unwrap_or_default(),
            });
        }
    }
    found
}

/// The stack's label on a mount makes the stack the volume's owner, whose tokens may copy and revert it.
pub(super) fn claimed_volumes(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let Some(stack) = spec.annotations.stack() else { return Vec::new() };

    let mounts = spec.task.container.mounts_of(MountType::Volume);
    mounts
        .filter(|mount| mount.volume_label(STACK_LABEL) == Some(stack))
        .filter(|mount| !is_private_volume(ownership, spec, &mount.source))
        .map(|mount| ForeignResource::ClaimedVolume(mount.source.clone()))
        .collect()
}

pub(super) fn placed_volumes(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    // Only a deploy that mounts a host path creates its object, and `host_access` judges that mount.
    let stack = spec.annotations.stack();
    let is_own_path = |name: &str| stack.is_some_and(|stack| name.starts_with(&format!("{stack}:")));

    let names = spec.volume_group.iter().map(|name| name.as_str());
    let foreign = names.filter(|name| !is_private_volume(ownership, spec, name) && !is_own_path(name));
    foreign.map(|name| ForeignResource::PlacedVolume(name.into())).collect()
}

fn is_private_volume(ownership: &Ownership<'_>, spec: &ServiceSpec, source: &str) -> bool {
    let stack = spec.annotations.stack();
    let name = volume_name(spec, source);
    let is_shared =
        other_mounts_of(ownership.tables, &name).any(|(user, _)| user.spec.annotations.stack() != stack);
    name.is_empty() || (ownership.is_own_volume(stack, &name) && !is_shared)
}

pub(super) fn image(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let reference = &spec.task.container.image;
    // Without a digest, the service would follow the name to the owner's next image.
    let is_readable =
        |image: &SwarmImage| reference.contains('@') && !image.readers.is_disjoint(&ownership.grant.stacks);

    let held = ownership.tables.swarm_images().resolve(reference).filter(|image| !is_readable(image));
    Vec::from_iter(held.and_then(|image| foreign_image(ownership, image)))
}

/// The name counts even while no image has it, since a follower blocks the other stack's uploads.
pub(super) fn upload_name(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    if let Some(name) = followed_name(spec)
        && let Some(stack) = SwarmImage::stack_of_name(&name)
        && !ownership.grant.covers(Some(stack))
    {
        return vec![ForeignResource::UploadName(name)];
    }
    Vec::new()
}

/// The full name of the service's image, unless a digest pins the image.
pub(super) fn followed_name(spec: &ServiceSpec) -> Option<String> {
    let image: ImageReference = spec.task.container.image.parse().ok()?;
    if image.digest.is_some() { None } else { Some(image.with_tag()) }
}

/// A label of a mount can name an image whose files fill the volume.
pub(super) fn files_images(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let digests = spec.task.container.files_images();
    digests
        .filter_map(|digest| foreign_image(ownership, ownership.tables.swarm_images().get(&digest.into())?))
        .collect()
}

fn foreign_image(ownership: &Ownership<'_>, image: &SwarmImage) -> Option<ForeignResource> {
    (!image.is_open_to(ownership.grant)).then(|| ForeignResource::Image(image.id.clone()))
}
