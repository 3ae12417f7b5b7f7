//! Converts stacks and their revisions.

use std::time::SystemTime;

use super::enums::enum_in;
use super::scalar::{
    duration, duration_out, each, id, meta_in, meta_out, optional_id, required, time_in, time_out,
};
use super::{Error, Within};
use crate::model::{
    DefaultPolicy, Failure, ImageUpdates, NewerImage, Obsolete, PastRollout, Revision, RevisionStatus,
    Rollout, Stack, StackService, StackSpec, Step,
};
use crate::stack as wire;

impl TryFrom<wire::Revision> for Revision {
    type Error = Error;

    fn try_from(revision: wire::Revision) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", revision.id)?,
            meta: meta_in(revision.meta)?,
            spec: revision.spec.unwrap_or_default().try_into().within("spec")?,
            data: ids_in(revision.data_ids),
        })
    }
}

impl From<&Revision> for wire::Revision {
    fn from(revision: &Revision) -> Self {
        Self {
            id: revision.id.to_string(),
            meta: meta_out(&revision.meta),
            spec: Some((&revision.spec).into()),
            data_ids: ids_out(&revision.data),
        }
    }
}

impl TryFrom<wire::StackSpec> for StackSpec {
    type Error = Error;

    fn try_from(spec: wire::StackSpec) -> Result<Self, Error> {
        let service = |wire::StackService { spec, has_default_restart, restarts_with }| {
            let spec = required("spec", spec)?.try_into().within("spec")?;
            Ok(StackService { spec, has_default_restart, restarts_with })
        };
        Ok(Self {
            services: each("services", spec.services, service)?,
            networks: each("networks", spec.networks, TryInto::try_into)?,
            storage: spec.storage.unwrap_or_default().try_into()?,
            one_node: spec.one_node,
            home: optional_id(spec.home_node_id),
            directory: spec.directory,
            image_updates: spec.image_updates.map(TryInto::try_into).transpose().within("image_updates")?,
        })
    }
}

impl From<&StackSpec> for wire::StackSpec {
    fn from(spec: &StackSpec) -> Self {
        Self {
            services: spec.services.iter().map(Into::into).collect(),
            networks: spec.networks.iter().map(Into::into).collect(),
            storage: spec.storage.to_wire(),
            one_node: spec.one_node,
            home_node_id: spec.home.as_ref().map(ToString::to_string).unwrap_or_default(),
            directory: spec.directory.clone(),
            image_updates: spec.image_updates.map(Into::into),
        }
    }
}

impl TryFrom<wire::ImageUpdates> for ImageUpdates {
    type Error = Error;

    fn try_from(updates: wire::ImageUpdates) -> Result<Self, Error> {
        let interval = duration("interval", updates.interval)?.unwrap_or(Self::DEFAULT_INTERVAL);
        if interval < Self::MIN_INTERVAL {
            return Err(Error::invalid("interval", crate::units::duration(interval), "1s or more"));
        }
        Ok(Self { interval, delay: duration("delay", updates.delay)? })
    }
}

impl From<ImageUpdates> for wire::ImageUpdates {
    fn from(updates: ImageUpdates) -> Self {
        Self { interval: duration_out(updates.interval), delay: updates.delay.and_then(duration_out) }
    }
}

impl From<&StackService> for wire::StackService {
    fn from(service: &StackService) -> Self {
        Self {
            spec: Some((&service.spec).into()),
            has_default_restart: service.has_default_restart,
            restarts_with: service.restarts_with.clone(),
        }
    }
}

impl TryFrom<wire::Stack> for Stack {
    type Error = Error;

    fn try_from(stack: wire::Stack) -> Result<Self, Error> {
        let status = |status: wire::RevisionStatus| {
            Ok(RevisionStatus {
                number: status.number,
                created_at: time("created_at", status.created_at)?,
                state: enum_in::<wire::rollout::State, _>("state", status.state)?,
                description: status.description,
                author: status.author,
                is_edit: status.is_edit,
                checkpoint: status.checkpoint.map(TryInto::try_into).transpose().within("checkpoint")?,
                commit: optional_id(status.commit),
            })
        };
        let policy =
            |(network, policy)| Ok((network, enum_in::<DefaultPolicy, _>("replaced_policies", policy)?));
        let past = |wire::PastRollout { revision, rollout }| {
            Ok(Box::new(PastRollout { revision, rollout: required("rollout", rollout)?.try_into()? }))
        };
        let newer = |(service, wire::NewerImage { replaces, digest, seen_at, is_tried })| {
            Ok((service, NewerImage { replaces, digest, seen_at: time("seen_at", seen_at)?, is_tried }))
        };

        Ok(Self {
            id: id("name", stack.name)?,
            newer_images: stack.newer_images.into_iter().map(newer).collect::<Result<_, Error>>()?,
            meta: meta_in(stack.meta)?,
            history: each("history", stack.history, status)?,
            rollout: required("rollout", stack.rollout)?.try_into().within("rollout")?,
            replaced_policies: stack
                .replaced_policies
                .into_iter()
                .map(policy)
                .collect::<Result<_, Error>>()?,
            next_ticket: Some(stack.next_ticket).filter(|id| *id != 0),
            previous: stack.previous.map(past).transpose().within("previous")?,
            is_imported: stack.is_imported,
        })
    }
}

impl From<&Stack> for wire::Stack {
    fn from(stack: &Stack) -> Self {
        let status = |status: &RevisionStatus| wire::RevisionStatus {
            number: status.number,
            created_at: time_out(status.created_at),
            state: wire::rollout::State::from(status.state).into(),
            description: status.description.clone(),
            author: status.author.clone(),
            is_edit: status.is_edit,
            checkpoint: status.checkpoint.as_ref().map(Into::into),
            commit: status.commit.clone().unwrap_or_default(),
        };
        let newer = |(service, NewerImage { replaces, digest, seen_at, is_tried })| {
            (service, wire::NewerImage { replaces, digest, seen_at: time_out(seen_at), is_tried })
        };

        Self {
            name: stack.id.to_string(),
            newer_images: stack.newer_images.clone().into_iter().map(newer).collect(),
            is_imported: stack.is_imported,
            meta: meta_out(&stack.meta),
            history: stack.history.iter().map(status).collect(),
            rollout: Some((&stack.rollout).into()),
            replaced_policies: stack
                .replaced_policies
                .iter()
                .map(|(network, policy)| (network.clone(), (*policy).into()))
                .collect(),
            next_ticket: stack.next_ticket.unwrap_or_default(),
            previous: stack.previous.as_deref().map(|PastRollout { revision, rollout }| wire::PastRollout {
                revision: *revision,
                rollout: Some(rollout.into()),
            }),
        }
    }
}

impl TryFrom<wire::Rollout> for Rollout {
    type Error = Error;

    fn try_from(rollout: wire::Rollout) -> Result<Self, Error> {
        let steps =
            rollout.steps.into_iter().map(|(name, step)| Ok((name, step.try_into().within("steps")?)));
        Ok(Self {
            number: rollout.number,
            state: enum_in::<wire::rollout::State, _>("state", rollout.state)?,
            started_at: time("started_at", rollout.started_at)?,
            timeout: duration("timeout", rollout.timeout)?,
            is_rollback: rollout.is_rollback,
            grant: rollout.grant.map(TryInto::try_into).transpose().within("grant")?,
            fallback: rollout.fallback,
            cause: rollout.cause.map(Into::into),
            data_step: rollout.data_step.map(TryInto::try_into).transpose().within("data_step")?,
            steps: steps.collect::<Result<_, Error>>()?,
            displaced: ids_in(rollout.displaced_service_ids),
            obsolete: Obsolete {
                services: ids_in(rollout.obsolete_service_ids),
                networks: ids_in(rollout.obsolete_network_ids),
                data: ids_in(rollout.obsolete_data_ids),
            },
            warnings: rollout.warnings,
        })
    }
}

impl From<&Rollout> for wire::Rollout {
    fn from(rollout: &Rollout) -> Self {
        Self {
            number: rollout.number,
            state: wire::rollout::State::from(rollout.state).into(),
            started_at: time_out(rollout.started_at),
            timeout: rollout.timeout.and_then(duration_out),
            is_rollback: rollout.is_rollback,
            grant: rollout.grant.as_ref().map(Into::into),
            fallback: rollout.fallback,
            cause: rollout.cause.as_ref().map(Into::into),
            data_step: rollout.data_step.as_ref().map(Into::into),
            steps: rollout.steps.iter().map(|(name, step)| (name.clone(), step.into())).collect(),
            displaced_service_ids: ids_out(&rollout.displaced),
            obsolete_service_ids: ids_out(&rollout.obsolete.services),
            obsolete_network_ids: ids_out(&rollout.obsolete.networks),
            obsolete_data_ids: ids_out(&rollout.obsolete.data),
            warnings: rollout.warnings.clone(),
        }
    }
}

impl TryFrom<wire::Step> for Step {
    type Error = Error;

    fn try_from(step: wire::Step) -> Result<Self, Error> {
        Ok(Self {
            state: enum_in::<wire::step::State, _>("state", step.state)?,
            effect: enum_in::<wire::Effect, _>("effect", step.effect)?,
            is_forced: step.forced,
            since: time("since", step.since)?,
            replicas: step.replicas,
            ended_protections: step.ended_protections.into_iter().collect(),
            failure: step.failure.map(Into::into),
        })
    }
}

impl From<&Step> for wire::Step {
    fn from(step: &Step) -> Self {
        Self {
            state: wire::step::State::from(step.state).into(),
            effect: wire::Effect::from(step.effect).into(),
            forced: step.is_forced,
            since: time_out(step.since),
            replicas: step.replicas,
            ended_protections: step.ended_protections.iter().cloned().collect(),
            failure: step.failure.as_ref().map(Into::into),
        }
    }
}

impl From<wire::Failure> for Failure {
    fn from(wire::Failure { service, reason, task_id }: wire::Failure) -> Self {
        Self { service, reason, task: optional_id(task_id) }
    }
}

impl From<&Failure> for wire::Failure {
    fn from(Failure { service, reason, task }: &Failure) -> Self {
        let task_id = task.as_ref().map(ToString::to_string).unwrap_or_default();
        Self { service: service.clone(), reason: reason.clone(), task_id }
    }
}

fn time(field: &str, value: Option<prost_types::Timestamp>) -> Result<SystemTime, Error> {
    required(field, time_in(field, value)?)
}

fn ids_in<T: From<String>>(ids: Vec<String>) -> Vec<T> {
    ids.into_iter().map(Into::into).collect()
}

fn ids_out(ids: &[impl ToString]) -> Vec<String> {
    ids.iter().map(ToString::to_string).collect()
}
