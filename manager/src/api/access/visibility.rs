//! Marks each field of a spec as visible or hidden. `redact` decides from whom it is hidden.
//!
//! The table lists all fields of its messages, so a new field does not compile until it has a place here.
//! The compiler then suggests `..` in the macro, which would defeat that.
//!
//! That check covers only these specs. `redact` edits events and the other answers by hand, and a route has
//! [`Route::redacted`]. The texts of statuses and problems reach every reader, so they must quote nothing that is hidden.

use std::collections::BTreeMap;

use proto::model::Route;
use proto::stack::{StackService, StackSpec, StorageSpec};
use proto::standby::VolumeSettings;
use proto::wire::mount::VolumeOptions;
use proto::wire::task_spec::Runtime;
use proto::wire::{
    AcmeConfig, CaConfig, Cluster, ClusterSpec, ContainerSpec, Driver, LifecycleHook, Mount, NetworkSpec,
    NodeSpec, RootCa, RouteSpec, ServiceSpec, TaskDefaults, TaskSpec,
};

const HIDDEN: &str = "[hidden]";

pub(super) trait Hide {
    /// Removes the values that may be credentials.
    fn hide(&mut self);
}

macro_rules! visibility {
    ($($message:ident { visible: $($visible:ident),*; $(hidden: $($hidden:ident by $how:path),+;)? })+) => {$(
        impl Hide for $message {
            #[allow(deprecated, reason = "such fields need a decision too")]
            fn hide(&mut self) {
                let Self { $($visible: _,)* $($($hidden,)+)? } = self;
                $($($how($hidden);)+)?
            }
        }
    )+};
}

visibility! {
    ServiceSpec {
        visible: annotations, mode, update, rollback, networks, endpoint, schedule, rebalance_on_join,
            dependencies, volume_group, autoscale, inbound, at_most_one, prefer_local, timeout, has_empty_limits;
        hidden: task by Hide::hide, route_specs by mask_routes, routes by mask_route_texts;
    }
    TaskSpec {
        visible: resources, restart, placement, networks, force_update, attachment, generic,
            resource_references, network_owner, egress, allow_metadata;
        hidden: runtime by Hide::hide, log_driver by Hide::hide;
    }
    ContainerSpec {
        visible: image, labels, command, args, hostname, dir, user, groups, privileges, init, tty, open_stdin,
            read_only, stop_signal, stop_grace_period, secrets, configs, hosts, dns_config, healthcheck,
            isolation, pids_limit, sysctls, capability_add, capability_drop, ulimits, oom_score_adj,
            privileged, devices, pid, ipc;
        hidden: env by mask_variables, pull_options by remove, mounts by Hide::hide, post_start by Hide::hide,
            pre_stop by Hide::hide;
    }
    LifecycleHook {
        visible: command, dir, user, privileged;
        hidden: env by mask_variables;
    }
    Mount {
        visible: r#type, source, target, readonly, consistency, relabel, bind_options, tmpfs_options;
        hidden: volume_options by Hide::hide;
    }
    VolumeOptions {
        visible: nocopy, labels, subpath;
        hidden: driver_config by Hide::hide;
    }
    Driver {
        visible: name;
        hidden: options by mask_values;
    }

    StackSpec {
        visible: networks, one_node, home_node_id, directory, image_updates;
        hidden: services by Hide::hide, storage by Hide::hide;
    }
    StackService {
        visible: has_default_restart, restarts_with;
        hidden: spec by Hide::hide;
    }
    StorageSpec {
        visible: stack_standby, stack_backup, volume_backups, takes_checkpoints, checkpoint_keep;
        hidden: volumes by Hide::hide;
    }
    VolumeSettings {
        visible: standby, is_excluded;
        hidden: copies by remove;
    }

    Cluster {
        visible: id, meta, default_address_pool, subnet_size, vxlan_udp_port, ingress_removed, recovery,
            release_keys;
        hidden: spec by Hide::hide, root_ca by Hide::hide, network_bootstrap_keys by remove,
            unlock_keys by remove, replaced_nodes by remove;
    }
    RootCa {
        visible: ca_cert, ca_cert_hash, root_rotation, last_forced_rotation, bridges;
        hidden: ca_key by remove, join_tokens by remove;
    }
    ClusterSpec {
        visible: annotations, orchestration, raft, dispatcher, encryption_config, task_policy,
            proxy, wireguard_underlay, plain_underlay;
        hidden: ca_config by Hide::hide, task_defaults by Hide::hide, acme by Hide::hide;
    }
    CaConfig {
        visible: node_cert_expiry, external_cas, signing_ca_cert, force_rotate;
        hidden: signing_ca_key by remove;
    }
    TaskDefaults {
        visible: ;
        hidden: log_driver by Hide::hide;
    }
    AcmeConfig {
        visible: email, directory, directory_roots, external_account, dns_providers;
    }

    // The first hidden field of these two also needs a redactor in the rows of their calls.
    NetworkSpec {
        visible: annotations, driver_config, ipv6_enabled, internal, ipam, attachable, ingress, config_from;
    }
    NodeSpec {
        visible: annotations, desired_role, membership, availability;
    }
}

fn remove<T: Default>(value: &mut T) {
    *value = T::default();
}

fn mask_values(options: &mut BTreeMap<String, String>) {
    options.values_mut().for_each(|value| *value = HIDDEN.into());
}

fn mask_variables(env: &mut [String]) {
    for entry in env {
        if let Some((name, _)) = entry.split_once('=') {
            *entry = format!("{name}={HIDDEN}");
        }
    }
}

fn mask_routes(specs: &mut Vec<RouteSpec>) {
    let routes = std::mem::take(specs).into_iter().flat_map(Route::try_from);
    specs.extend(routes.map(|route| RouteSpec::from(&route.redacted())));
}

fn mask_route_texts(texts: &mut Vec<String>) {
    let routes = std::mem::take(texts).into_iter().flat_map(|text| text.parse::<Route>());
    texts.extend(routes.map(|route| route.redacted().to_string()));
}

impl Hide for Runtime {
    fn hide(&mut self) {
        let Self::Container(container) = self;
        container.hide();
    }
}

impl<T: Hide> Hide for Box<T> {
    fn hide(&mut self) {
        T::hide(self);
    }
}

impl<T: Hide> Hide for Option<T> {
    fn hide(&mut self) {
        self.iter_mut().for_each(T::hide);
    }
}

impl<T: Hide> Hide for Vec<T> {
    fn hide(&mut self) {
        self.iter_mut().for_each(T::hide);
    }
}

impl<T: Hide> Hide for BTreeMap<String, T> {
    fn hide(&mut self) {
        self.values_mut().for_each(T::hide);
    }
}
