//! Gives each field of a service's spec its class: harmless, reaching other stacks, or power over the node.
//!
//! The table lists all fields of its types, so a new field does not compile until it has a class.
//! The compiler then suggests `..` in the macro, which would defeat that.

use proto::model::{
    AttachmentConfig, ContainerSpec, DataReference, Mount, PortConfig, Route, RouteAccess, Service,
    ServiceSpec, TaskSpec, VolumeOptions,
};
use raft_store::Tables;

use self::Class::{Harmless, Nested, OtherStacks, PowerOfOthers, PowerOverNode};
use super::foreign::{self, ForeignResource};
use super::ownership::Ownership;
use super::{credentials, host_access};

enum Class {
    /// Every value affects only the service's own stack.
    Harmless,
    /// The function lists what the spec uses outside of its stack.
    OtherStacks(fn(&Ownership<'_>, &ServiceSpec) -> Vec<ForeignResource>),
    /// The function describes the value if it gives that power.
    PowerOverNode(fn(&Tables, &ServiceSpec) -> Option<String>),
    /// The same for power that comes from another service. It does not pass on, since services could form a circle.
    PowerOfOthers(fn(&Tables, &ServiceSpec) -> Option<String>),
    /// The field's type has rows of its own, or the function of the enclosing field reads it.
    Nested,
}

macro_rules! classes {
    ($($type:ident { $($($field:ident),+ => $($class:expr),+;)+ })+) => {
        $(const _: fn(&$type) = |$type { $($($field: _,)+)+ }| ();)+

        const CLASSES: &[Class] = &[$($($($class,)+)+)+];
    };
}

classes! {
    ServiceSpec {
        task, ports, routes => Nested;
        volume_group => OtherStacks(foreign::placed_volumes);
        // `content` keeps the name and the stack's label within the stack.
        annotations => Harmless;
        // `policy_limits` keeps what an admin has closed.
        inbound => Harmless;
        mode, update, rollback, endpoint, schedule, rebalance_on_join, at_most_one, prefer_local, dependencies,
            autoscale, timeout, has_empty_limits => Harmless;
    }
    Mount {
        kind, source, read_only, relabel, bind, volume
            => PowerOverNode(host_access::mounts), OtherStacks(foreign::mounted_volumes);
        target, consistency, tmpfs => Harmless;
    }
    VolumeOptions {
        driver, subpath => Nested;
        labels => OtherStacks(foreign::files_images), OtherStacks(foreign::claimed_volumes);
        no_copy => Harmless;
    }
    TaskSpec {
        container, networks => Nested, PowerOverNode(host_access::sandbox);
        network_mode => PowerOverNode(host_access::network_mode);
        allow_metadata => PowerOverNode(host_access::metadata);
        // These functions also read `pid` and `ipc`.
        network_owner => PowerOfOthers(shared_namespaces), OtherStacks(foreign::namespace_owner);
        log_driver => OtherStacks(foreign::log_destination);
        // See `inbound`.
        egress => Harmless;
        limits, reservations, generic_resources, swap_bytes, swappiness, restart, placement,
            force_update => Harmless;
    }
    AttachmentConfig {
        network, addresses, options => OtherStacks(foreign::networks);
        aliases => OtherStacks(foreign::aliases);
    }
    ContainerSpec {
        mounts, data_references => Nested;
        pid, ipc => Nested, PowerOverNode(host_access::namespaces);
        privileged, post_start, pre_stop => PowerOverNode(host_access::privileged);
        privileges => PowerOverNode(host_access::security_profile);
        devices => PowerOverNode(host_access::devices);
        capability_add => PowerOverNode(host_access::capabilities);
        oom_score_adj => PowerOverNode(host_access::oom_score);
        ulimits => PowerOverNode(host_access::priority);
        image => OtherStacks(foreign::image), OtherStacks(foreign::upload_name);
        hostname => OtherStacks(foreign::hostname);
        // Only those of the task's own namespaces can be set.
        sysctls => Harmless;
        registry_auth, labels, command, args, env, dir, user, groups, init, tty, open_stdin, stop_signal,
            stop_grace_period, health_check, hosts, dns, read_only, capability_drop, pids_limit => Harmless;
    }
    DataReference {
        kind, id, name => PowerOverNode(credentials::mounted), OtherStacks(foreign::data);
        file, uid, gid, mode, is_pinned => Harmless;
    }
    Route {
        host, path, tls, weight => OtherStacks(foreign::routes::locations);
        maintenance, task_tls => OtherStacks(foreign::routes::data);
        access => Nested;
        port, is_h2c, is_sticky, strips_prefix, is_logged, timeout, idle_timeout, trusted, trusted_headers,
            proxy_protocol, http_port => Harmless;
        // The tasks could do the same.
        cors, redirect, request_headers, response_headers, hsts, compresses => Harmless;
    }
    RouteAccess {
        // `foreign::routes::data` lists all secrets and configs of a route.
        basic_auth => Nested;
        forward_auth => OtherStacks(foreign::routes::auth_servers);
        allowed, rate_limit, max_body_bytes => Harmless;
    }
    PortConfig {
        // The store refuses a port that another service has.
        name, protocol, target, published, mode, host_ip, allow => Harmless;
    }
}

/// Describes the first setting that gives the service's tasks power over their nodes.
pub(crate) fn power_over_node(tables: &Tables, spec: &ServiceSpec) -> Option<String> {
    CLASSES.iter().find_map(|class| match class {
        PowerOverNode(describe) | PowerOfOthers(describe) => describe(tables, spec),
        Harmless | OtherStacks(_) | Nested => None,
    })
}

/// `spec` may refer to objects by id or by name.
pub(crate) fn foreign_resources(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let of_class = |class: &Class| match class {
        OtherStacks(list) => list(ownership, spec),
        Harmless | PowerOverNode(_) | PowerOfOthers(_) | Nested => Vec::new(),
    };
    CLASSES.iter().flat_map(of_class).collect()
}

/// A task reaches into those whose namespaces it joins, and into those that join its PID namespace.
fn shared_namespaces(tables: &Tables, spec: &ServiceSpec) -> Option<String> {
    let name = &spec.annotations.name;
    let owner = spec.task.namespace_owner().and_then(|owner| tables.services().by_name(owner));
    let shared = spec.task.container.pid.service().unwrap_or(name);
    let dependents = tables.services().dependents(shared).filter_map(|id| tables.service(id));
    let guests = dependents.filter(|it| it.spec.task.container.pid.service() == Some(shared));

    let has_power = |other: &Service| {
        let mut own = CLASSES.iter().filter_map(|class| match class {
            PowerOverNode(describe) => Some(describe),
            Harmless | OtherStacks(_) | Nested | PowerOfOthers(_) => None,
        });
        own.any(|describe| describe(tables, &other.spec).is_some())
    };
    let mut others = owner.map(|it| &**it).into_iter().chain(guests.map(|it| &**it));
    let powerful = others.find(|other| other.name() != name && has_power(other))?;
    let kind = if spec.task.network_owner.is_some() { "the network" } else { "a namespace" };
    Some(format!("{kind} of the privileged service {}", powerful.name()))
}
