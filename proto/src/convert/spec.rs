//! Converts the specs of tasks.

use super::enums::enum_in;
use super::scalar::{
    amount, amount_out, duration, duration_or_zero, duration_out, each, id, optional_id, required,
};
use super::{Error, Within, generic};
use crate::model::{
    AttachmentConfig, NetworkMode, Placement, Preference, Resources, RestartPolicy, TaskSpec,
};
use crate::wire;

impl TryFrom<wire::TaskSpec> for TaskSpec {
    type Error = Error;

    fn try_from(spec: wire::TaskSpec) -> Result<Self, Error> {
        refuse_other_runtimes(&spec)?;
        let wire::task_spec::Runtime::Container(container) = required("container", spec.runtime)?;
        let resources = spec.resources.unwrap_or_default();
        let (limits, reservations) =
            (resources.limits.unwrap_or_default(), resources.reservations.unwrap_or_default());
        if !limits.generic.is_empty() {
            return Err(Error::unsupported("resources.limits.generic", "limits of generic resources"));
        }
        let (network_mode, networks) = networks_in(spec.networks)?;
        let restart = spec.restart.map(RestartPolicy::try_from).transpose().within("restart")?;
        Ok(Self {
            container: (*container).try_into().within("container")?,
            limits: resources_in(&limits).within("resources.limits")?,
            reservations: resources_in(&reservations).within("resources.reservations")?,
            generic_resources: generic::reservations_in(reservations.generic)
                .within("resources.reservations")?,
            swap_bytes: resources.swap_bytes.map(swap_in).transpose()?,
            swappiness: resources.memory_swappiness.map(swappiness_in).transpose()?,
            restart: restart.unwrap_or_default(),
            placement: spec.placement.unwrap_or_default().try_into().within("placement")?,
            network_mode,
            networks,
            network_owner: optional_id(spec.network_owner),
            egress: spec.egress.try_into().within("egress")?,
            allow_metadata: spec.allow_metadata,
            log_driver: spec.log_driver.map(Into::into),
            force_update: spec.force_update,
        })
    }
}

impl From<&TaskSpec> for wire::TaskSpec {
    fn from(spec: &TaskSpec) -> Self {
        Self {
            runtime: Some(wire::task_spec::Runtime::Container(Box::new((&spec.container).into()))),
            resources: Some(wire::ResourceRequirements {
                limits: Some(resources_out(spec.limits)),
                reservations: Some(wire::Resources {
                    generic: generic::reservations_out(&spec.generic_resources),
                    ..resources_out(spec.reservations)
                }),
                swap_bytes: spec.swap_bytes,
                memory_swappiness: spec.swappiness.map(Into::into),
            }),
            restart: Some((&spec.restart).into()),
            placement: Some((&spec.placement).into()),
            log_driver: spec.log_driver.as_ref().map(Into::into),
            networks: networks_out(spec),
            network_owner: spec.network_owner.clone().unwrap_or_default(),
            egress: (&spec.egress).into(),
            allow_metadata: spec.allow_metadata,
            force_update: spec.force_update,
            attachment: None,
            generic: None,
            resource_references: Vec::new(),
        }
    }
}

fn refuse_other_runtimes(spec: &wire::TaskSpec) -> Result<(), Error> {
    let settings = [
        ("attachment", "tasks without a container", spec.attachment.is_some()),
        ("generic", "tasks without a container", spec.generic.is_some()),
        ("resource_references", "references of other runtimes", !spec.resource_references.is_empty()),
    ];
    let used = settings.into_iter().find(|(.., is_used)| *is_used);
    used.map_or(Ok(()), |(field, what, _)| Err(Error::unsupported(field, what)))
}

fn swap_in(bytes: i64) -> Result<i64, Error> {
    if bytes >= -1 {
        Ok(bytes)
    } else {
        Err(Error::invalid("resources.swap_bytes", bytes, "-1 (no limit), 0 or more"))
    }
}

fn swappiness_in(value: i64) -> Result<u8, Error> {
    let percent = u8::try_from(value).ok().filter(|percent| *percent <= 100);
    percent.ok_or_else(|| Error::invalid("resources.memory_swappiness", value, "0 to 100"))
}

/// Separates `host` and `none` from the networks of the swarm.
fn networks_in(
    configs: Vec<wire::NetworkAttachmentConfig>,
) -> Result<(NetworkMode, Vec<AttachmentConfig>), Error> {
    let Some(special) =
        configs.iter().find(|config| NetworkMode::of_network(&config.target).network().is_some())
    else {
        return Ok((NetworkMode::Attached, each("networks", configs, AttachmentConfig::try_from)?));
    };
    if configs.len() > 1 || !special.addresses.is_empty() || !special.driver_attachment_opts.is_empty() {
        return Err(Error::invalid(
            "networks",
            &special.target,
            "host or none alone, without other networks, addresses or options",
        ));
    }
    // Stack files give each service an alias on each network. No name server would know it here.
    Ok((NetworkMode::of_network(&special.target), Vec::new()))
}

fn networks_out(spec: &TaskSpec) -> Vec<wire::NetworkAttachmentConfig> {
    match spec.network_mode.network() {
        Some(name) => vec![wire::NetworkAttachmentConfig { target: name.into(), ..Default::default() }],
        None => spec.networks.iter().map(Into::into).collect(),
    }
}

fn resources_in(resources: &wire::Resources) -> Result<Resources, Error> {
    Ok(Resources {
        nano_cpus: amount("nano_cpus", resources.nano_cpus)?,
        memory_bytes: amount("memory_bytes", resources.memory_bytes)?,
    })
}

fn resources_out(resources: Resources) -> wire::Resources {
    wire::Resources {
        nano_cpus: amount_out(resources.nano_cpus),
        memory_bytes: amount_out(resources.memory_bytes),
        generic: Vec::new(),
    }
}

impl TryFrom<wire::RestartPolicy> for RestartPolicy {
    type Error = Error;

    fn try_from(policy: wire::RestartPolicy) -> Result<Self, Error> {
        let delay = duration("delay", policy.delay)?;
        Ok(Self {
            condition: enum_in::<wire::restart_policy::RestartCondition, _>("condition", policy.condition)?,
            delay: delay.unwrap_or(Self::default().delay),
            max_attempts: policy.max_attempts,
            window: duration_or_zero("window", policy.window)?,
        })
    }
}

impl From<&RestartPolicy> for wire::RestartPolicy {
    fn from(policy: &RestartPolicy) -> Self {
        Self {
            condition: wire::restart_policy::RestartCondition::from(policy.condition).into(),
            delay: duration_out(policy.delay),
            max_attempts: policy.max_attempts,
            window: duration_out(policy.window),
        }
    }
}

impl TryFrom<wire::Placement> for Placement {
    type Error = Error;

    fn try_from(placement: wire::Placement) -> Result<Self, Error> {
        Ok(Self {
            constraints: placement.constraints,
            preferences: each("preferences", placement.preferences, Preference::try_from)?,
            platforms: placement.platforms.into_iter().map(Into::into).collect(),
            max_replicas: placement.max_replicas,
        })
    }
}

impl From<&Placement> for wire::Placement {
    fn from(placement: &Placement) -> Self {
        Self {
            constraints: placement.constraints.clone(),
            preferences: placement.preferences.iter().map(Into::into).collect(),
            platforms: placement.platforms.iter().map(Into::into).collect(),
            max_replicas: placement.max_replicas,
        }
    }
}

impl TryFrom<wire::PlacementPreference> for Preference {
    type Error = Error;

    fn try_from(preference: wire::PlacementPreference) -> Result<Self, Error> {
        let wire::placement_preference::Preference::Spread(spread) =
            required("preference", preference.preference)?;
        Ok(Self::Spread(spread.spread_descriptor))
    }
}

impl From<&Preference> for wire::PlacementPreference {
    fn from(preference: &Preference) -> Self {
        let Preference::Spread(descriptor) = preference;
        let spread = wire::SpreadOver { spread_descriptor: descriptor.clone() };
        Self { preference: Some(wire::placement_preference::Preference::Spread(spread)) }
    }
}

impl TryFrom<wire::NetworkAttachmentConfig> for AttachmentConfig {
    type Error = Error;

    fn try_from(config: wire::NetworkAttachmentConfig) -> Result<Self, Error> {
        Ok(Self {
            network: id("target", config.target)?,
            aliases: config.aliases,
            addresses: config.addresses,
            options: config.driver_attachment_opts,
        })
    }
}

impl From<&AttachmentConfig> for wire::NetworkAttachmentConfig {
    fn from(config: &AttachmentConfig) -> Self {
        Self {
            target: config.network.to_string(),
            aliases: config.aliases.clone(),
            addresses: config.addresses.clone(),
            driver_attachment_opts: config.options.clone(),
        }
    }
}

impl wire::TaskSpec {
    /// The container spec, which is created if there is none.
    pub fn container_mut(&mut self) -> &mut wire::ContainerSpec {
        let runtime =
            self.runtime.get_or_insert_with(|| wire::task_spec::Runtime::Container(Default::default()));
        let wire::task_spec::Runtime::Container(container) = runtime;
        container
    }
}
