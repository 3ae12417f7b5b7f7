//! Compares the specs of services by their meaning: without regard to the order of lists, or to defaults that are written out.
//!
//! The specs are destructured in full, so a new field does not compile until it has a name here.

use std::sync::Arc;

use proto::model::{
    ContainerSpec, DataKind, DataTarget, Mount, MountType, Route, STACK_IMAGE_LABEL, ServiceSpec,
    StackService, StackSpec, TaskSpec, capability,
};

use super::legacy::as_attachable;
use super::volumes::groups::mounts_on_disk;
use crate::rules::validate::LOCAL_VOLUME_DRIVER;

/// Lists the names of the fields in which two values differ. Those after the semicolon are skipped.
macro_rules! differing {
    ($old:expr, $new:expr, $type:ident { $($field:ident: $name:literal),+; $($skipped:ident),* }) => {{
        let $type { $($field,)+ $($skipped: _,)* } = $old;
        [$((*$field != $new.$field, $name)),+].into_iter().filter_map(|(differs, name)| differs.then_some(name))
    }};
}

/// Names the settings that differ, in the terms of Compose files. Values are left out, since they may be passwords.
pub(crate) fn differences(old: &ServiceSpec, new: &ServiceSpec) -> Vec<String> {
    let mut old = canonical(old);
    let mut new = canonical(new);
    if old.task.container.image != new.task.container.image {
        old.annotations.labels.remove(STACK_IMAGE_LABEL);
        new.annotations.labels.remove(STACK_IMAGE_LABEL);
    }

    let old_container = &old.task.container;
    let new_container = &new.task.container;
    let of_service = differing!(&old, new, ServiceSpec {
        annotations: "deploy.labels", mode: "replicas", update: "update_config", rollback: "rollback_config",
        endpoint: "endpoint_mode", ports: "ports", schedule: "schedule", rebalance_on_join: "rebalance",
        dependencies: "depends_on", volume_group: "placement of volumes", autoscale: "autoscaling",
        routes: "routes", inbound: "allow-from", at_most_one: "at-most-one", prefer_local: "prefer-local",
        timeout: "timeout"; task, has_empty_limits
    });
    let of_task = differing!(&*old.task, new.task, TaskSpec {
        limits: "resources", reservations: "resources", generic_resources: "resources", swap_bytes: "swap",
        swappiness: "swap", restart: "restart", placement: "placement", network_mode: "network_mode",
        network_owner: "network_mode", networks: "networks", log_driver: "logging",
        egress: "allow-egress", allow_metadata: "allow-metadata"; container, force_update
    });
    let of_container = differing!(old_container, new_container, ContainerSpec {
        image: "image", labels: "labels", command: "entrypoint", args: "command", dir: "working_dir", user: "user",
        groups: "group_add", init: "init", tty: "tty", open_stdin: "stdin_open", stop_signal: "stop_signal",
        stop_grace_period: "stop_grace_period", health_check: "healthcheck", hostname: "hostname",
        hosts: "extra_hosts", dns: "dns", read_only: "read_only", mounts: "volumes", privileged: "privileged",
        privileges: "security_opt", devices: "devices", capability_add: "cap_add", capability_drop: "cap_drop",
        sysctls: "sysctls", ulimits: "ulimits", pids_limit: "pids_limit", oom_score_adj: "oom_score_adj",
        pid: "pid", ipc: "ipc", post_start: "post_start", pre_stop: "pre_stop";
        env, data_references, registry_auth
    });
    let variables = in_only_one(&old_container.env, &new_container.env);
    let data = in_only_one(&old_container.data_references, &new_container.data_references);
    let data = data.map(|reference| match reference.target() {
        DataTarget::Archive(target) => format!("files at {target}"),
        _ => format!("{} {}", reference.kind.name(), reference.name),
    });
    let fields = of_service.chain(of_task).chain(of_container).map(String::from);
    sorted(fields.chain(variables.map(|entry| format!("environment.{}", variable(entry)))).chain(data))
}

pub(super) fn is_same_task(old: &TaskSpec, new: &TaskSpec) -> bool {
    if old == new {
        return true;
    }
    let mut new = canonical_task(new);
    // A service whose nodes resolve the tag themselves does not change just because its digest is known now.
    if is_without_digest(&old.container.image, &new.container.image) {
        new.container.image.clone_from(&old.container.image);
        new.placement.platforms = canonical_task(old).placement.platforms;
    }
    canonical_task(old) == new
}

pub(super) fn is_same_stack(old: &StackSpec, new: &StackSpec) -> bool {
    let is_same = |(old, new): (&StackService, &StackService)| {
        let without_task =
            |spec: &ServiceSpec| canonical(&ServiceSpec { task: Arc::default(), ..spec.clone() });
        (old.has_default_restart, &old.restarts_with) == (new.has_default_restart, &new.restarts_with)
            && is_same_task(&old.spec.task, &new.spec.task)
            && without_task(&old.spec) == without_task(&new.spec)
    };
    old.networks.iter().map(as_attachable).eq(new.networks.iter().map(as_attachable))
        && old.storage == new.storage
        && old.one_node == new.one_node
        && old.image_updates == new.image_updates
        && old.home.is_some() == new.home.is_some()
        && old.services.len() == new.services.len()
        && old.services.iter().zip(&new.services).all(is_same)
}

/// Completes the image of `new` with what `known` has for the same one: its digest if the registry was away, and its login.
pub(super) fn inherit_image(new: &mut TaskSpec, known: &TaskSpec) {
    let (image, known_image) = (&new.container.image, &known.container.image);
    if image == known_image || is_without_digest(image, known_image) {
        new.container.image.clone_from(known_image);
        if new.placement.platforms.is_empty() {
            new.placement.platforms.clone_from(&known.placement.platforms);
        }
    }
    let registry = |task: &TaskSpec| proto::model::Registry::of_image(&task.container.image);
    if new.container.registry_auth.is_none() && registry(new) == registry(known) {
        new.container.registry_auth.clone_from(&known.container.registry_auth);
    }
}

/// Returns whether `tag` has no digest, and otherwise names the same image as `other`.
pub(super) fn is_without_digest(tag: &str, other: &str) -> bool {
    let other = other.split('@').next().unwrap_or_default();
    tag.trim_end_matches(":latest") == other.trim_end_matches(":latest")
}

pub(super) fn canonical(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec =
        ServiceSpec { task: Arc::new(canonical_task(&spec.task)), has_empty_limits: false, ..spec.clone() };
    spec.ports.sort_by_key(|port| (port.published, port.target, port.protocol, port.mode, port.host_ip));
    spec.routes.sort_by_cached_key(Route::location);
    spec.inbound.rules.sort();
    spec.dependencies.sort();
    // The rest of the group follows from the mounts of all services.
    let group = std::mem::take(&mut spec.volume_group);
    spec.volume_group = group.into_iter().filter(|name| mounts_on_disk(&spec, name)).collect();
    spec.volume_group.sort();
    spec
}

fn canonical_task(task: &TaskSpec) -> TaskSpec {
    let mut task = TaskSpec { force_update: 0, ..task.clone() };
    task.networks.sort_by(|a, b| a.network.cmp(&b.network));
    for config in &mut task.networks {
        config.aliases = sorted(config.aliases.drain(..));
        config.addresses.sort();
    }
    task.placement.constraints = sorted(task.placement.constraints.iter().map(|it| without_padding(it)));
    task.placement.platforms.sort_by(|a, b| (&a.os, &a.architecture).cmp(&(&b.os, &b.architecture)));
    task.placement.platforms.dedup();
    task.egress.rules.sort();
    task.log_driver.take_if(|driver| driver.name.is_empty() && driver.options.is_empty());

    let container = &mut task.container;
    container.registry_auth = None;
    container.env.sort_by(|a, b| variable(a).cmp(variable(b)));
    container.groups.sort();
    container.hosts.sort_by(|a, b| a.text().cmp(b.text()));
    container.devices.sort_by(|a, b| a.text().cmp(b.text()));
    container.ulimits.sort_by(|a, b| a.name.cmp(&b.name));
    container.mounts.sort_by(|a, b| a.target.cmp(&b.target));
    container.mounts.iter_mut().for_each(simplify_mount);
    for reference in &mut container.data_references {
        if let DataTarget::File(path) = reference.target() {
            reference.file = path.to_string_lossy().into();
        }
    }
    container.data_references.sort_by_key(|it| (it.kind == DataKind::Config, it.file.clone()));
    for names in [&mut container.capability_add, &mut container.capability_drop] {
        *names = sorted(names.iter().map(|name| capability(name).map_or_else(|| name.clone(), Into::into)));
    }
    container.stop_grace_period.take_if(|period| *period == ContainerSpec::DEFAULT_STOP_GRACE_PERIOD);
    container.pids_limit = container.pids_limit.max(0);
    drop_default(&mut container.init);
    drop_default(&mut container.dns);
    drop_default(&mut container.privileges);
    drop_default(&mut container.health_check);
    task
}

fn simplify_mount(mount: &mut Mount) {
    mount.consistency = Default::default();
    mount.bind.take_if(|_| mount.kind != MountType::Bind);
    if let Some(volume) = &mut mount.volume {
        volume.driver.take_if(|it| it.options.is_empty() && ["", LOCAL_VOLUME_DRIVER].contains(&&*it.name));
    }
    drop_default(&mut mount.bind);
    drop_default(&mut mount.volume);
    drop_default(&mut mount.tmpfs);
}

fn drop_default<T: Default + PartialEq>(setting: &mut Option<T>) {
    setting.take_if(|setting| *setting == T::default());
}

fn without_padding(constraint: &str) -> String {
    let operator = if constraint.contains("==") { "==" } else { "!=" };
    Vec::from_iter(constraint.splitn(2, operator).map(str::trim)).join(operator)
}

pub(super) fn variable(entry: &str) -> &str {
    entry.split('=').next().unwrap_or_default()
}

fn in_only_one<'a, T: PartialEq>(old: &'a [T], new: &'a [T]) -> impl Iterator<Item = &'a T> {
    let (old, new) = if old == new { Default::default() } else { (old, new) };
    old.iter()
        .filter(move |item| !new.contains(item))
        .chain(new.iter().filter(move |item| !old.contains(item)))
}

fn sorted(texts: impl Iterator<Item = String>) -> Vec<String> {
    std::collections::BTreeSet::from_iter(texts).into_iter().collect()
}
