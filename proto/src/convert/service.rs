//! Converts services, except for the specs of their tasks.

use std::sync::Arc;

use super::enums::enum_in;
use super::route::routes_in;
use super::scalar::{
    annotations_in, annotations_out, boxed, duration, duration_or_zero, duration_out, each, id, meta_in,
    meta_out, optional_id, parse, required, time_in, time_out, version_in, version_out,
};
use super::task::{failed_task_in, failed_task_out};
use super::{Error, Within};
use crate::model::{
    Dependency, Endpoint, EndpointMode, Mode, OneOff, PortConfig, RebalanceStatus, Service, ServiceSpec,
    Slot, UpdateConfig, UpdateStatus, VirtualIp,
};
use crate::{legacy, wire};

impl TryFrom<wire::Service> for Service {
    type Error = Error;

    fn try_from(service: wire::Service) -> Result<Self, Error> {
        let previous = service
            .previous_spec
            .map(|spec| ServiceSpec::try_from(*spec))
            .transpose()
            .within("previous_spec")?;
        Ok(Self {
            id: id("id", service.id)?,
            meta: meta_in(service.meta)?,
            spec: Arc::new(required("spec", service.spec)?.try_into().within("spec")?),
            spec_version: version_in(service.spec_version),
            spec_written_after: service.spec_written_after,
            previous_spec: previous.map(Arc::new),
            endpoint: service.endpoint.unwrap_or_default().try_into().within("endpoint")?,
            update_status: boxed("update_status", service.update_status)?,
            job_status: boxed("job_status", service.job_status)?,
            rebalance_status: boxed("rebalance_status", service.rebalance_status)?,
            scalings: each("scalings", service.scalings, TryInto::try_into)?,
            stopped_at: time_in("stopped_at", service.stopped_at)?,
            one_off: boxed("one_off", service.one_off)?,
            kept_attachments: each("kept_attachments", service.kept_attachments, |kept| {
                Ok((
                    Slot(kept.slot),
                    required("attachment", kept.attachment)?.try_into().within("attachment")?,
                ))
            })?,
        })
    }
}

impl From<&Service> for wire::Service {
    fn from(service: &Service) -> Self {
        Self {
            id: service.id.to_string(),
            meta: meta_out(&service.meta),
            spec: Some(service.spec.as_ref().into()),
            spec_version: version_out(service.spec_version),
            spec_written_after: service.spec_written_after,
            previous_spec: service.previous_spec.as_deref().map(|spec| Box::new(spec.into())),
            endpoint: Some(wire::Endpoint {
                spec: Some(endpoint_spec_out(service.endpoint.mode, &service.spec.ports)),
                ..(&service.endpoint).into()
            }),
            update_status: service.update_status.as_deref().map(Into::into),
            pending_delete: false,
            job_status: service.job_status.as_deref().map(Into::into),
            rebalance_status: service.rebalance_status.as_deref().map(Into::into),
            scalings: service.scalings.iter().map(Into::into).collect(),
            stopped_at: service.stopped_at.map(Into::into),
            one_off: service.one_off.as_deref().map(Into::into),
            kept_attachments: Vec::from_iter(service.kept_attachments.iter().map(|(slot, attachment)| {
                wire::KeptAttachment { slot: slot.0, attachment: Some(attachment.into()) }
            })),
        }
    }
}

impl TryFrom<wire::OneOff> for OneOff {
    type Error = Error;

    fn try_from(one_off: wire::OneOff) -> Result<Self, Error> {
        Ok(Self {
            origin: one_off.origin,
            renewed_at: required("renewed_at", time_in("renewed_at", one_off.renewed_at)?)?,
            released_task: optional_id(one_off.released_task_id),
            token: optional_id(one_off.token_id),
        })
    }
}

impl From<&OneOff> for wire::OneOff {
    fn from(one_off: &OneOff) -> Self {
        Self {
            origin: one_off.origin.clone(),
            renewed_at: Some(one_off.renewed_at.into()),
            token_id: one_off.token.as_ref().map(ToString::to_string).unwrap_or_default(),
            released_task_id: one_off.released_task.as_ref().map(ToString::to_string).unwrap_or_default(),
        }
    }
}

impl TryFrom<wire::ServiceSpec> for ServiceSpec {
    type Error = Error;

    fn try_from(spec: wire::ServiceSpec) -> Result<Self, Error> {
        let mut task = required("task", spec.task)?;
        // Older clients name the networks beside the task.
        #[allow(deprecated, reason = "read for older clients, never written")]
        if task.networks.is_empty() {
            task.networks = spec.networks;
        } else if let Some(other) =
            spec.networks.iter().find(|old| task.networks.iter().all(|config| config.target != old.target))
        {
            return Err(Error::invalid("networks", &other.target, "it among the networks of the task"));
        }
        let endpoint = spec.endpoint.unwrap_or_default();
        Ok(Self {
            annotations: annotations_in(spec.annotations),
            task: Arc::new(task.try_into().within("task")?),
            mode: required("mode", spec.mode)?.into(),
            update: spec.update.map(UpdateConfig::try_from).transpose().within("update")?.unwrap_or_default(),
            rollback: boxed("rollback", spec.rollback)?,
            endpoint: endpoint_mode_in(&endpoint).within("endpoint")?,
            ports: each("ports", endpoint.ports, PortConfig::try_from).within("endpoint")?,
            schedule: boxed("schedule", spec.schedule)?,
            timeout: duration("timeout", spec.timeout)?,
            rebalance_on_join: spec.rebalance_on_join,
            at_most_one: spec.at_most_one,
            prefer_local: spec.prefer_local,
            has_empty_limits: spec.has_empty_limits,
            dependencies: each("dependencies", spec.dependencies, Dependency::try_from)?,
            volume_group: each("volume_group", spec.volume_group, |name| id("", name))?,
            autoscale: boxed("autoscale", spec.autoscale)?,
            routes: routes_in(spec.route_specs, spec.routes)?,
            inbound: spec.inbound.try_into().within("inbound")?,
        })
    }
}

impl From<&ServiceSpec> for wire::ServiceSpec {
    fn from(spec: &ServiceSpec) -> Self {
        Self {
            annotations: annotations_out(&spec.annotations),
            task: Some(spec.task.as_ref().into()),
            mode: Some(spec.mode.into()),
            update: Some((&spec.update).into()),
            rollback: spec.rollback.as_deref().map(Into::into),
            endpoint: Some(endpoint_spec_out(spec.endpoint, &spec.ports)),
            schedule: spec.schedule.as_deref().map(Into::into),
            timeout: spec.timeout.and_then(duration_out),
            rebalance_on_join: spec.rebalance_on_join,
            at_most_one: spec.at_most_one,
            prefer_local: spec.prefer_local,
            has_empty_limits: spec.has_empty_limits,
            dependencies: spec.dependencies.iter().map(Into::into).collect(),
            volume_group: spec.volume_group.iter().map(ToString::to_string).collect(),
            autoscale: spec.autoscale.as_deref().map(Into::into),
            route_specs: spec.routes.iter().map(Into::into).collect(),
            routes: spec.routes.iter().map(ToString::to_string).collect(),
            inbound: (&spec.inbound).into(),
            ..Default::default()
        }
    }
}

impl TryFrom<wire::Dependency> for Dependency {
    type Error = Error;

    fn try_from(dependency: wire::Dependency) -> Result<Self, Error> {
        Ok(Self {
            service: id("service", dependency.service)?,
            condition: enum_in::<wire::dependency::Condition, _>("condition", dependency.condition)?,
            is_optional: dependency.optional,
        })
    }
}

impl From<&Dependency> for wire::Dependency {
    fn from(dependency: &Dependency) -> Self {
        Self {
            service: dependency.service.clone(),
            condition: wire::dependency::Condition::from(dependency.condition).into(),
            optional: dependency.is_optional,
        }
    }
}

impl From<wire::service_spec::Mode> for Mode {
    fn from(mode: wire::service_spec::Mode) -> Self {
        match mode {
            wire::service_spec::Mode::Replicated(replicated) => {
                Self::Replicated { replicas: replicated.replicas }
            }
            wire::service_spec::Mode::Global(_) => Self::Global,
            wire::service_spec::Mode::ReplicatedJob(job) => {
                Self::ReplicatedJob { max_concurrent: job.max_concurrent, completions: job.total_completions }
            }
            wire::service_spec::Mode::GlobalJob(_) => Self::GlobalJob,
        }
    }
}

impl From<Mode> for wire::service_spec::Mode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Replicated { replicas } => Self::Replicated(wire::ReplicatedService { replicas }),
            Mode::Global => Self::Global(wire::GlobalService {}),
            Mode::ReplicatedJob { max_concurrent, completions } => {
                Self::ReplicatedJob(wire::ReplicatedJob { max_concurrent, total_completions: completions })
            }
            Mode::GlobalJob => Self::GlobalJob(wire::GlobalJob {}),
        }
    }
}

fn endpoint_mode_in(spec: &wire::EndpointSpec) -> Result<EndpointMode, Error> {
    enum_in::<wire::endpoint_spec::ResolutionMode, _>("mode", spec.mode)
}

fn endpoint_spec_out(mode: EndpointMode, ports: &[PortConfig]) -> wire::EndpointSpec {
    wire::EndpointSpec {
        mode: wire::endpoint_spec::ResolutionMode::from(mode).into(),
        ports: ports.iter().map(Into::into).collect(),
    }
}

impl TryFrom<wire::Endpoint> for Endpoint {
    type Error = Error;

    fn try_from(endpoint: wire::Endpoint) -> Result<Self, Error> {
        Ok(Self {
            mode: endpoint_mode_in(&endpoint.spec.unwrap_or_default()).within("spec")?,
            virtual_ips: each("virtual_ips", endpoint.virtual_ips, VirtualIp::try_from)?,
            ports: each("ports", endpoint.ports, PortConfig::try_from)?,
            ingress: optional_id(endpoint.ingress_network_id),
            has_policy: endpoint.has_policy,
        })
    }
}

impl From<&Endpoint> for wire::Endpoint {
    fn from(endpoint: &Endpoint) -> Self {
        Self {
            spec: Some(endpoint_spec_out(endpoint.mode, &[])),
            ports: endpoint.ports.iter().map(Into::into).collect(),
            has_policy: endpoint.has_policy,
            ingress_network_id: endpoint.ingress.as_ref().map(ToString::to_string).unwrap_or_default(),
            virtual_ips: endpoint.virtual_ips.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<wire::endpoint::VirtualIp> for VirtualIp {
    type Error = Error;

    fn try_from(vip: wire::endpoint::VirtualIp) -> Result<Self, Error> {
        let addr = parse("addr", &vip.addr, "an IP address with mask length")?;
        Ok(Self { network: id("network_id", vip.network_id)?, addr })
    }
}

impl From<&VirtualIp> for wire::endpoint::VirtualIp {
    fn from(vip: &VirtualIp) -> Self {
        Self { network_id: vip.network.to_string(), addr: vip.addr.to_string() }
    }
}

impl TryFrom<wire::UpdateConfig> for UpdateConfig {
    type Error = Error;

    fn try_from(config: wire::UpdateConfig) -> Result<Self, Error> {
        if !(0.0..=1.0).contains(&config.max_failure_ratio) {
            return Err(Error::invalid("max_failure_ratio", config.max_failure_ratio, "0 to 1"));
        }
        let monitor = duration("monitor", config.monitor)?;
        Ok(Self {
            parallelism: config.parallelism,
            delay: duration_or_zero("delay", config.delay)?,
            failure_action: enum_in::<wire::update_config::FailureAction, _>(
                "failure_action",
                config.failure_action,
            )?,
            monitor: monitor.unwrap_or(Self::default().monitor),
            max_failure_ratio: config.max_failure_ratio,
            order: enum_in::<wire::update_config::UpdateOrder, _>("order", config.order)?,
        })
    }
}

impl From<&UpdateConfig> for wire::UpdateConfig {
    fn from(config: &UpdateConfig) -> Self {
        Self {
            parallelism: config.parallelism,
            delay: duration_out(config.delay),
            failure_action: wire::update_config::FailureAction::from(config.failure_action).into(),
            monitor: duration_out(config.monitor),
            max_failure_ratio: config.max_failure_ratio,
            order: wire::update_config::UpdateOrder::from(config.order).into(),
        }
    }
}

impl TryFrom<wire::UpdateStatus> for UpdateStatus {
    type Error = Error;

    fn try_from(status: wire::UpdateStatus) -> Result<Self, Error> {
        Ok(Self {
            state: enum_in::<wire::update_status::UpdateState, _>("state", status.state)?,
            started_at: time_in("started_at", status.started_at)?,
            completed_at: time_in("completed_at", status.completed_at)?,
            is_automatic_rollback: match status.failed_task_id {
                Some(_) => status.is_automatic_rollback,
                None => legacy::is_automatic_rollback(&status.message),
            },
            failed_task: failed_task_in(status.failed_task_id, &status.message),
            message: status.message,
        })
    }
}

impl From<&UpdateStatus> for wire::UpdateStatus {
    fn from(status: &UpdateStatus) -> Self {
        Self {
            state: wire::update_status::UpdateState::from(status.state).into(),
            started_at: status.started_at.and_then(time_out),
            completed_at: status.completed_at.and_then(time_out),
            message: status.message.clone(),
            failed_task_id: Some(failed_task_out(status.failed_task.as_ref())),
            is_automatic_rollback: status.is_automatic_rollback,
        }
    }
}

impl TryFrom<wire::RebalanceStatus> for RebalanceStatus {
    type Error = Error;

    fn try_from(status: wire::RebalanceStatus) -> Result<Self, Error> {
        Ok(Self {
            started_at: required("started_at", time_in("started_at", status.started_at)?)?,
            completed_at: time_in("completed_at", status.completed_at)?,
            failed_task: failed_task_in(status.failed_task_id, &status.error),
            error: status.error,
        })
    }
}

impl From<&RebalanceStatus> for wire::RebalanceStatus {
    fn from(status: &RebalanceStatus) -> Self {
        Self {
            started_at: time_out(status.started_at),
            completed_at: status.completed_at.and_then(time_out),
            error: status.error.clone(),
            failed_task_id: Some(failed_task_out(status.failed_task.as_ref())),
        }
    }
}
