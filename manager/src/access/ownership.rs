//! Finds the resources that a service uses, although they do not belong to its stack.
//!
//! Networks, secrets and configs have the label of their stack, and a volume has an owner. A volume that the store does not know
//! is the stack's if its name begins with `<stack>_`. The services outside of all stacks count as one more stack.

use std::collections::BTreeSet;
use std::fmt::Debug;

use proto::model::{DataKind, Driver, Mount, MountType, Service, ServiceSpec};
use raft_store::Tables;

use crate::validate::LOCAL_VOLUME_DRIVER;

#[derive(PartialEq, Eq)]
pub(super) struct ForeignResource {
    pub description: String,
    /// The way in which it is used, such as the aliases on a network. It is only compared.
    usage: String,
}

fn foreign(description: String, usage: impl Debug) -> ForeignResource {
    ForeignResource { description, usage: format!("{usage:?}") }
}

pub(super) struct Ownership<'a> {
    tables: &'a Tables,
    stacks: BTreeSet<&'a str>,
}

impl<'a> Ownership<'a> {
    pub fn of(tables: &'a Tables) -> Self {
        let deployed = tables.stacks().map(|stack| stack.id.as_str());
        let labelled = tables.services().filter_map(|service| service.spec.annotations.stack());
        let granted = tables.tokens().filter_map(|token| token.grant.stack.as_deref());
        Self { tables, stacks: deployed.chain(labelled).chain(granted).collect() }
    }

    /// The longest prefix counts: `shop_eu_data` belongs to `shop` only while there is no stack `shop_eu`.
    pub fn is_own_name(&self, stack: Option<&str>, name: &str) -> bool {
        let mut longer = self.stacks.iter().filter(|other| other.len() > stack.map_or(0, str::len));
        stack.is_none_or(|stack| name.starts_with(&format!("{stack}_")))
            && !longer.any(|other| may_be_equal(name, &format!("{other}_{PLACEHOLDER}")))
    }

    /// An owner follows from a label of the mount, which a token could put on a volume that an admin has only lent it. So the
    /// name must begin with that of the stack too.
    pub fn is_own_volume(&self, stack: Option<&str>, name: &str) -> bool {
        match self.tables.volume(&name.into()).and_then(|volume| volume.owner.as_ref()) {
            Some(owner) => stack == Some(owner.as_str()) && name.starts_with(&format!("{owner}_")),
            None => self.is_own_name(stack, name),
        }
    }

    /// `spec` may refer to objects by id or by name.
    pub fn foreign_resources(&self, spec: &ServiceSpec) -> Vec<ForeignResource> {
        let (tables, stack, task) = (self.tables, spec.annotations.stack(), &spec.task);
        let mut found = self.foreign_volumes(spec);
        found.extend(self.foreign_routes(spec));
        for config in &task.networks {
            let network =
                tables.network(&config.network).or_else(|| tables.network_by_name(config.network.as_str()));
            if network.is_none_or(|it| it.spec.annotations.stack() != stack || it.spec.is_node_local()) {
                let name = network.map_or(config.network.as_str(), |network| network.name());
                let usage = (BTreeSet::from_iter(&config.aliases), &config.addresses);
                found.push(foreign(format!("the external network {name}"), usage));
            }
        }
        for reference in &task.container.data_references {
            let version = tables
                .data_object(&reference.id)
                .or_else(|| tables.data_by_name(reference.kind, &reference.name));
            if version.is_none_or(|version| version.spec.annotations.stack() != stack) {
                let name = version.map_or(&*reference.name, |version| version.name());
                found.push(foreign(format!("the external {} {name}", reference.kind.name()), ()));
            }
        }
        if let Some(name) = &task.network_owner {
            let owner = tables.service_by_name(name);
            if !owner.map_or_else(|| self.is_own_name(stack, name), |it| it.spec.annotations.stack() == stack)
            {
                found.push(foreign(format!("the network of the external service {name}"), ()));
            }
        }
        // The daemon would connect to the driver's address, and read the files that its options name.
        let is_remote = |driver: &&Driver| {
            !["json-file", "local", "none"].contains(&&*driver.name) && !has_only_sizes(driver)
        };
        let remote_log = task.log_driver.as_ref().filter(is_remote);
        found.extend(
            remote_log.map(|driver| foreign("a log driver with a destination of its own".into(), driver)),
        );
        found
    }

    /// A longer path, or a name below a wildcard, would take requests and cookies from the other stack.
    fn foreign_routes(&self, spec: &ServiceSpec) -> Vec<ForeignResource> {
        let (tables, stack, mut found) = (self.tables, spec.annotations.stack(), Vec::new());
        for route in &spec.routes {
            let mut sharing = tables
                .routed_hosts()
                .filter(|host| host.overlaps(&route.host))
                .flat_map(|host| tables.routes_of(host));
            if sharing.any(|(other, _)| other.spec.annotations.stack() != stack) {
                found.push(foreign(
                    format!("another stack's host name {}", route.host),
                    (&route.path, &route.tls),
                ));
            }
            let is_own = |name| {
                tables
                    .data_by_name(DataKind::Secret, name)
                    .is_some_and(|it| it.spec.annotations.stack() == stack)
            };
            if let Some(name) = route.secret().filter(|name| !is_own(name)) {
                found.push(foreign(format!("the external certificate {name}"), &route.host));
            }
        }
        found
    }

    fn foreign_volumes(&self, spec: &ServiceSpec) -> Vec<ForeignResource> {
        let stack = spec.annotations.stack();
        let is_own = |source: &str| {
            let name = volume_name(spec, source);
            let is_shared =
                other_mounts_of(self.tables, &name).any(|(user, _)| user.spec.annotations.stack() != stack);
            name.is_empty() || (self.is_own_volume(stack, &name) && !is_shared)
        };
        let is_plain =
            |driver: &Driver| ["", LOCAL_VOLUME_DRIVER].contains(&&*driver.name) && driver.options.is_empty();
        let mounted = spec.task.container.mounts_of(MountType::Volume).filter_map(|mount| {
            let driver = mount.volume_driver().filter(|driver| !is_plain(driver));
            let subpath = mount.volume.as_ref().map_or("", |volume| &volume.subpath);
            // A placeholder for a label could otherwise be pointed at any volume later.
            let labels = mount.source.contains(PLACEHOLDER).then_some(&spec.annotations.labels);
            let usage = (driver, mount.read_only, subpath, labels);
            (driver.is_some() || !is_own(&mount.source))
                .then(|| foreign(format!("the external volume {}", mount.source), usage))
        });
        // Only a deploy that mounts a host path creates its object, and `host_access` judges that mount.
        let is_own_path = |name: &str| stack.is_some_and(|stack| name.starts_with(&format!("{stack}:")));
        let placed =
            spec.volume_group.iter().filter(|name| !is_own(name.as_str()) && !is_own_path(name.as_str()));
        mounted.chain(placed.map(|name| foreign(format!("the external volume {name}"), ()))).collect()
    }
}

fn has_only_sizes(driver: &Driver) -> bool {
    driver.name.is_empty() && driver.options.keys().all(|option| option.starts_with("max-"))
}

const PLACEHOLDER: &str = "{{";

/// The source of a mount, as far as it is the same for all tasks.
pub(super) fn volume_name(spec: &ServiceSpec, source: &str) -> String {
    source.replace("{{.Service.Name}}", &spec.annotations.name)
}

/// The mounts in current and previous specs that may lead to the volume `name`.
pub(super) fn other_mounts_of<'t>(
    tables: &'t Tables,
    name: &str,
) -> impl Iterator<Item = (&'t Service, &'t Mount)> {
    let mounts = tables.services().flat_map(|service| {
        let specs = std::iter::once(&service.spec).chain(&service.previous_spec);
        specs
            .flat_map(|spec| spec.task.container.mounts_of(MountType::Volume))
            .map(|mount| (&**service, mount))
    });
    mounts.filter(move |(service, mount)| {
        let other = volume_name(&service.spec, &mount.source);
        !other.is_empty()
            && (other == name || (!other.starts_with(PLACEHOLDER) && may_be_equal(name, &other)))
    })
}

/// A name can go on with anything from its first placeholder.
pub(super) fn may_be_equal(first: &str, second: &str) -> bool {
    let can_become = |name: &str, other: &str| {
        name.split_once(PLACEHOLDER).is_some_and(|(fixed, _)| other.starts_with(fixed))
    };
    first == second || can_become(first, second) || can_become(second, first)
}
