//! Reads the spec of a service.

mod ports;

use std::collections::BTreeMap;

use proto::model::STACK_LABEL;
use proto::wire::endpoint_spec::ResolutionMode;
use proto::wire::generic_resource::Resource;
use proto::wire::placement_preference::Preference;
use proto::wire::restart_policy::RestartCondition;
use proto::wire::service_spec::Mode;
use proto::wire::task_spec::Runtime;
use proto::wire::update_config::{FailureAction, UpdateOrder};
use proto::wire::{self, NetworkAttachmentConfig};

use super::container::container;
use super::{Error, Object, driver};
use crate::labels;

const CONDITIONS: [(&str, RestartCondition); 3] = [
    ("none", RestartCondition::None),
    ("on-failure", RestartCondition::OnFailure),
    ("any", RestartCondition::Any),
];
const FAILURE_ACTIONS: [(&str, FailureAction); 3] = [
    ("pause", FailureAction::Pause),
    ("continue", FailureAction::Continue),
    ("rollback", FailureAction::Rollback),
];
const ORDERS: [(&str, UpdateOrder); 2] =
    [("stop-first", UpdateOrder::StopFirst), ("start-first", UpdateOrder::StartFirst)];
const ENDPOINT_MODES: [(&str, ResolutionMode); 2] =
    [("vip", ResolutionMode::Vip), ("dnsrr", ResolutionMode::Dnsrr)];

/// `current` is the spec that this one replaces, or an empty one. Fields that Docker lacks keep its values if they are
/// missing, since Docker's clients drop them: a port must not lose its list of allowed clients that way.
pub fn service_spec(json: &Object<'_>, current: &wire::ServiceSpec) -> Result<wire::ServiceSpec, Error> {
    let annotations = wire::Annotations { name: json.get("Name")?, labels: json.get("Labels")? };
    let template = json.object("TaskTemplate")?;
    let attached = current.task.as_ref().map_or(&[][..], |task| &task.networks);
    let networks = networks(json, &template, attached)?;
    let published = current.endpoint.as_ref().map_or(&[][..], |endpoint| &endpoint.ports);
    let endpoint = json.object("EndpointSpec")?;

    let mut task = wire::TaskSpec { networks, ..task(&template)? };
    if task.networks == attached {
        task.network_owner = current.task.as_ref().map(|task| task.network_owner.clone()).unwrap_or_default();
    }
    if let Some(wire::task_spec::Runtime::Container(kept)) =
        current.task.as_ref().and_then(|it| it.runtime.as_ref())
    {
        let container = task.container_mut();
        container.pid.clone_from(&kept.pid);
        container.ipc.clone_from(&kept.ipc);
        container.post_start.clone_from(&kept.post_start);
        container.pre_stop.clone_from(&kept.pre_stop);
    }

    let mut spec = wire::ServiceSpec {
        task: Some(task),
        dependencies: current.dependencies.clone(),
        volume_group: current.volume_group.clone(),
        annotations: Some(annotations),
        mode: Some(mode(&json.object("Mode")?, current.mode)?),
        update: json.nested("UpdateConfig", update_config)?,
        rollback: json.nested("RollbackConfig", update_config)?,
        endpoint: Some(wire::EndpointSpec {
            mode: endpoint.choice("Mode", &ENDPOINT_MODES)?.unwrap_or_default(),
            ports: ports::ports(&endpoint, published)?,
        }),
        ..wire::ServiceSpec::default()
    };
    labels::apply_to_service(json, &mut spec)?;

    if spec.autoscale.is_some()
        && let (Some(Mode::Replicated(_)), Some(Mode::Replicated(_))) = (spec.mode, current.mode)
        && !asks_for_replicas(json)?
    {
        spec.mode = current.mode;
    }
    check_scale(json, &spec, current)?;
    if let Some(Runtime::Container(old)) = current.task.as_ref().and_then(|task| task.runtime.as_ref()) {
        let new = spec.task.get_or_insert_default().container_mut();
        keep_pinned_versions(new, old);
        keep_relabelling(new, old);
    }
    Ok(spec)
}

/// A deploy does not, even if its file has a number. `docker service scale` makes the same call, but sends back
/// what it has inspected, and so names the runtime.
fn asks_for_replicas(json: &Object<'_>) -> Result<bool, Error> {
    let replicas: Option<u64> = json.object("Mode")?.object("Replicated")?.optional("Replicas")?;
    let stack: Option<String> = json.object("Labels")?.optional(STACK_LABEL)?;
    let runtime: String = json.object("TaskTemplate")?.get("Runtime")?;

    let is_deploy = stack.is_some() && runtime.is_empty();
    Ok(replicas.is_some() && !is_deploy)
}

/// Refuses `docker service scale` beyond the range of autoscaling. A client that names no runtime has built its
/// own spec, whose number may be a mere default, so the managers only warn about that.
fn check_scale(
    json: &Object<'_>,
    spec: &wire::ServiceSpec,
    current: &wire::ServiceSpec,
) -> Result<(), Error> {
    let runtime: String = json.object("TaskTemplate")?.get("Runtime")?;
    let range =
        |spec: &wire::ServiceSpec| spec.autoscale.as_ref().map(|it| (it.min_replicas, it.max_replicas));
    let is_scale = !runtime.is_empty() && spec.mode != current.mode && range(spec) == range(current);

    if is_scale
        && let Some((min, max)) = range(spec)
        && let Some(Mode::Replicated(wanted)) = spec.mode
        && !(min..=max).contains(&wanted.replicas)
    {
        let reason = format!(
            "the service scales itself within {min}..{max}: the label swarmd.replicas sets another range"
        );
        return Err(json.error("Mode.Replicated.Replicas", reason));
    }
    Ok(())
}

/// Clients before version 1.44 may name the networks beside the task, or in both places.
fn networks(
    service: &Object<'_>,
    template: &Object<'_>,
    current: &[NetworkAttachmentConfig],
) -> Result<Vec<NetworkAttachmentConfig>, Error> {
    let of_task = template.each("Networks", |json| attachment(json, current))?;
    let of_service = service.each("Networks", |json| attachment(json, current))?;
    if of_task.is_empty() {
        return Ok(of_service);
    }
    match of_service.iter().find(|old| of_task.iter().all(|config| config.target != old.target)) {
        Some(old) => Err(service.error("Networks", format!("add {:?} to TaskTemplate.Networks", old.target))),
        None => Ok(of_task),
    }
}

fn mode(json: &Object<'_>, current: Option<Mode>) -> Result<Mode, Error> {
    let replicated = |json: &Object<'_>| Ok(json.optional("Replicas")?.unwrap_or(1));
    let replicas = |replicas| Mode::Replicated(wire::ReplicatedService { replicas });
    let modes = [
        json.nested("Replicated", replicated)?.map(replicas),
        json.nested("Global", |_| Ok(Mode::Global(wire::GlobalService {})))?,
        json.nested("ReplicatedJob", |json| replicated_job(json, current))?.map(Mode::ReplicatedJob),
        json.nested("GlobalJob", |_| Ok(Mode::GlobalJob(wire::GlobalJob {})))?,
    ];
    match Vec::from_iter(modes.into_iter().flatten())[..] {
        [] => Ok(replicas(1)),
        [mode] => Ok(mode),
        _ => Err(json.invalid("expected only one of Replicated, Global, ReplicatedJob and GlobalJob")),
    }
}

/// Docker has no number for "all at a time", and repeats the number of completions.
fn replicated_job(json: &Object<'_>, current: Option<Mode>) -> Result<wire::ReplicatedJob, Error> {
    let max_concurrent = json.optional("MaxConcurrent")?.unwrap_or(1);
    let total_completions = json.optional("TotalCompletions")?.unwrap_or(max_concurrent);
    let is_kept = matches!(current, Some(Mode::ReplicatedJob(job)) if job.max_concurrent == max_concurrent);
    let max_concurrent = if max_concurrent == total_completions && !is_kept { 0 } else { max_concurrent };
    Ok(wire::ReplicatedJob { max_concurrent, total_completions })
}

/// `docker stack deploy` always names the present version of a secret or config.
fn keep_pinned_versions(new: &mut wire::ContainerSpec, old: &wire::ContainerSpec) {
    let pinned = old.secrets.iter().filter(|secret| secret.pinned);
    let versions = BTreeMap::from_iter(pinned.map(|secret| (&secret.secret_name, &secret.secret_id)));
    for secret in new.secrets.iter_mut().filter(|secret| secret.pinned) {
        if let Some(id) = versions.get(&secret.secret_name) {
            secret.secret_id.clone_from(id);
        }
    }
    let pinned = old.configs.iter().filter(|config| config.pinned);
    let versions = BTreeMap::from_iter(pinned.map(|config| (&config.config_name, &config.config_id)));
    for config in new.configs.iter_mut().filter(|config| config.pinned) {
        if let Some(id) = versions.get(&config.config_name) {
            config.config_id.clone_from(id);
        }
    }
}

/// Docker's clients drop `Relabel`, without which the next task could not read a private mount.
fn keep_relabelling(new: &mut wire::ContainerSpec, old: &wire::ContainerSpec) {
    let known = BTreeMap::from_iter(old.mounts.iter().map(|mount| (&mount.target, mount)));
    for mount in new.mounts.iter_mut().filter(|mount| mount.relabel() == wire::mount::Relabel::Default) {
        let same =
            known.get(&mount.target).filter(|it| it.r#type == mount.r#type && it.source == mount.source);
        mount.relabel = same.map(|it| it.relabel).unwrap_or_default();
    }
}

fn task(json: &Object<'_>) -> Result<wire::TaskSpec, Error> {
    json.refuse(&["PluginSpec", "NetworkAttachmentSpec"])?;
    json.choice("Runtime", &[("container", 0)])?;
    let needs = json.object("Resources")?;
    let limits = needs.object("Limits")?;
    let missing = || json.error("ContainerSpec", "it is missing");
    let container = json.nested("ContainerSpec", container)?.ok_or_else(missing)?;
    let container = wire::ContainerSpec { pids_limit: limits.get("Pids")?, ..container };
    Ok(wire::TaskSpec {
        network_owner: String::new(),
        egress: None,
        allow_metadata: false,
        runtime: Some(Runtime::Container(Box::new(container))),
        resources: Some(wire::ResourceRequirements {
            limits: Some(resources(&limits)?),
            reservations: Some(resources(&needs.object("Reservations")?)?),
            swap_bytes: needs.optional("SwapBytes")?,
            memory_swappiness: needs.optional("MemorySwappiness")?.filter(|percent| *percent != -1),
        }),
        restart: json.nested("RestartPolicy", restart_policy)?,
        placement: json.nested("Placement", placement)?,
        log_driver: driver(&json.object("LogDriver")?)?,
        force_update: json.get("ForceUpdate")?,
        // The caller reads these, since older clients have them elsewhere.
        networks: Vec::new(),
        attachment: None,
        generic: None,
        resource_references: Vec::new(),
    })
}

fn resources(json: &Object<'_>) -> Result<wire::Resources, Error> {
    Ok(wire::Resources {
        nano_cpus: json.get("NanoCPUs")?,
        memory_bytes: json.get("MemoryBytes")?,
        generic: json.each("GenericResources", generic_resource)?,
    })
}

fn generic_resource(json: &Object<'_>) -> Result<wire::GenericResource, Error> {
    let named = json.nested("NamedResourceSpec", |json| {
        Ok(Resource::NamedResourceSpec(wire::NamedGenericResource {
            kind: json.get("Kind")?,
            value: json.get("Value")?,
        }))
    })?;
    let discrete = json.nested("DiscreteResourceSpec", |json| {
        let (kind, value) = (json.get("Kind")?, json.get("Value")?);
        Ok(Resource::DiscreteResourceSpec(wire::DiscreteGenericResource { kind, value }))
    })?;
    Ok(wire::GenericResource { resource: named.or(discrete) })
}

fn restart_policy(json: &Object<'_>) -> Result<wire::RestartPolicy, Error> {
    Ok(wire::RestartPolicy {
        condition: json.choice("Condition", &CONDITIONS)?.unwrap_or(RestartCondition::Any.into()),
        delay: json.duration("Delay")?,
        max_attempts: json.get("MaxAttempts")?,
        window: json.duration("Window")?,
    })
}

fn placement(json: &Object<'_>) -> Result<wire::Placement, Error> {
    let preference = |json: &Object<'_>| {
        let spread = wire::SpreadOver { spread_descriptor: json.object("Spread")?.get("SpreadDescriptor")? };
        Ok(wire::PlacementPreference { preference: Some(Preference::Spread(spread)) })
    };
    let platform = |json: &Object<'_>| {
        Ok(wire::Platform { architecture: json.get("Architecture")?, os: json.get("OS")? })
    };
    Ok(wire::Placement {
        constraints: json.get("Constraints")?,
        preferences: json.each("Preferences", preference)?,
        platforms: json.each("Platforms", platform)?,
        max_replicas: json.get("MaxReplicas")?,
    })
}

fn update_config(json: &Object<'_>) -> Result<wire::UpdateConfig, Error> {
    Ok(wire::UpdateConfig {
        parallelism: json.get("Parallelism")?,
        delay: json.duration("Delay")?,
        failure_action: json.choice("FailureAction", &FAILURE_ACTIONS)?.unwrap_or_default(),
        monitor: json.duration("Monitor")?,
        max_failure_ratio: json.get("MaxFailureRatio")?,
        order: json.choice("Order", &ORDERS)?.unwrap_or_default(),
    })
}

fn attachment(
    json: &Object<'_>,
    current: &[NetworkAttachmentConfig],
) -> Result<NetworkAttachmentConfig, Error> {
    let target: String = json.get("Target")?;
    let earlier = || Some(current.iter().find(|attachment| attachment.target == target)?.addresses.clone());
    Ok(NetworkAttachmentConfig {
        aliases: json.get("Aliases")?,
        addresses: json.optional("Addresses")?.or_else(earlier).unwrap_or_default(),
        driver_attachment_opts: json.get("DriverOpts")?,
        target,
    })
}

#[cfg(test)]
mod every_field;

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(json: &Value, current: &wire::ServiceSpec) -> Result<wire::ServiceSpec, String> {
        service_spec(&Object::new(json).unwrap(), current).map_err(|error| error.to_string())
    }

    fn with_container(container: Value) -> Result<wire::ServiceSpec, String> {
        read(&json!({ "TaskTemplate": { "ContainerSpec": container } }), &wire::ServiceSpec::default())
    }

    #[test]
    fn letter_case_nulls_and_empty_objects_make_no_difference() {
        let plain = with_container(json!({ "Image": "web", "Mounts": [{ "Type": "tmpfs" }] }));
        let other = json!({
            "image": "web", "IMAGE": "web", "mounts": [{ "type": "TMPFS", "TmpfsOptions": {} }], "Env": null, "Secrets": [],
            "Privileges": { "CredentialSpec": null, "NoNewPrivileges": false }, "Isolation": "default", "Unknown": 1,
        });
        assert!(plain.is_ok());
        assert_eq!(with_container(other), plain);
    }

    #[test]
    fn only_scaling_changes_the_replicas_of_a_service_that_scales_itself() {
        let mode = |replicas| Some(Mode::Replicated(wire::ReplicatedService { replicas }));
        let current = wire::ServiceSpec { mode: mode(3), ..Default::default() };

        for (replicas, runtime, expected) in
            [(None, "", 3), (Some(1), "", 3), (None, "container", 3), (Some(1), "container", 1)]
        {
            let sent = json!({
                "Labels": { STACK_LABEL: "shop", "swarmd.replicas": "1..3", "swarmd.scale-on": "cpu=70%" },
                "Mode": { "Replicated": { "Replicas": replicas } },
                "TaskTemplate": { "ContainerSpec": {}, "Runtime": runtime },
            });
            assert_eq!(read(&sent, &current).unwrap().mode, mode(expected), "{sent}");
        }
    }

    #[test]
    fn scaling_beyond_the_range_is_refused() {
        let request = |range: &str, replicas: u64, runtime: &str| {
            json!({
                "Labels": { "swarmd.replicas": range, "swarmd.scale-on": "cpu=70%" },
                "Mode": { "Replicated": { "Replicas": replicas } },
                "TaskTemplate": { "ContainerSpec": {}, "Runtime": runtime },
            })
        };
        let current = read(&request("2..4", 3, ""), &wire::ServiceSpec::default()).unwrap();

        for replicas in [0, 1, 5] {
            let refusal = read(&request("2..4", replicas, "container"), &current).unwrap_err();
            assert!(refusal.contains("scales itself within 2..4"), "{refusal}");
        }
        for accepted in
            [request("2..4", 4, "container"), request("5..9", 3, "container"), request("2..4", 1, "")]
        {
            read(&accepted, &current).unwrap();
        }
    }

    #[test]
    fn errors_name_the_field() {
        for (container, expected) in [
            (json!({ "Env": "A=1" }), "Env: invalid type: string \"A=1\", expected a sequence"),
            (json!({ "Image": "a", "image": "b" }), "Image: Image and image differ: send only one"),
            (json!({ "StopGracePeriod": -1 }), "StopGracePeriod: expected nanoseconds, 0 or more"),
            (
                json!({ "Mounts": [{}, { "Type": "npipe" }] }),
                "Mounts[1].Type: \"npipe\" is not one of bind, volume, tmpfs",
            ),
            (
                json!({ "Configs": [{ "Runtime": {} }] }),
                "Configs[0].Runtime: this version of swarmd does not support it",
            ),
        ] {
            assert_eq!(
                with_container(container),
                Err(format!("invalid TaskTemplate.ContainerSpec.{expected}"))
            );
        }
    }

    #[test]
    fn fields_that_docker_lacks_stay_unless_they_are_emptied() {
        let spec = |port: Value, network: Value| json!({ "TaskTemplate": { "ContainerSpec": {}, "Networks": [network] }, "EndpointSpec": { "Ports": [port] } });
        let full = spec(
            json!({ "PublishedPort": 80, "Allow": ["192.0.2.0/24"], "HostIP": "192.0.2.1" }),
            json!({ "Target": "net", "Addresses": ["10.0.0.9"] }),
        );
        let bare = spec(json!({ "PublishedPort": 80 }), json!({ "Target": "net" }));
        let emptied = spec(
            json!({ "PublishedPort": 80, "Allow": [], "HostIP": "" }),
            json!({ "Target": "net", "Addresses": [] }),
        );
        let current = read(&full, &wire::ServiceSpec::default()).unwrap();
        assert_eq!(read(&bare, &current).unwrap(), current);
        assert_eq!(read(&emptied, &current), read(&bare, &wire::ServiceSpec::default()));
    }
}
