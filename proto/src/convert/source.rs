//! Converts the sources of stacks.

use std::time::SystemTime;

use super::enums::enum_in;
use super::scalar::{
    duration, duration_out, id, meta_in, meta_out, optional_id, required, time_in, time_out,
};
use super::{Error, Within as _};
use crate::model::{FailedCommit, GitReference, GitSync, Source, SourceSecrets, SourceSpec, SyncRequest};
use crate::source as wire;
use crate::source::source_spec::Reference;

impl TryFrom<wire::Source> for Source {
    type Error = Error;

    fn try_from(source: wire::Source) -> Result<Self, Error> {
        let failure = |wire::FailedCommit { commit, reason, count }| FailedCommit { commit, reason, count };

        Ok(Self {
            id: id("stack", source.stack)?,
            meta: meta_in(source.meta)?,
            spec: required("spec", source.spec)?.try_into().within("spec")?,
            is_of_admin: source.is_of_admin,
            aligned_at: time_in("aligned_at", source.aligned_at)?.unwrap_or(SystemTime::UNIX_EPOCH),
            request: source.request.map(TryInto::try_into).transpose().within("request")?,
            last_sync: source.last_sync.map(TryInto::try_into).transpose().within("last_sync")?,
            failure: source.failure.map(failure),
            fault: optional_id(source.fault),
            forge_error: optional_id(source.forge_error),
        })
    }
}

impl From<&Source> for wire::Source {
    fn from(source: &Source) -> Self {
        let failure = |FailedCommit { commit, reason, count }| wire::FailedCommit { commit, reason, count };

        Self {
            stack: source.id.to_string(),
            meta: meta_out(&source.meta),
            spec: Some((&source.spec).into()),
            is_of_admin: source.is_of_admin,
            aligned_at: time_out(source.aligned_at),
            request: source.request.as_ref().map(Into::into),
            last_sync: source.last_sync.as_ref().map(Into::into),
            failure: source.failure.clone().map(failure),
            fault: source.fault.clone().unwrap_or_default(),
            forge_error: source.forge_error.clone().unwrap_or_default(),
        }
    }
}

impl TryFrom<wire::SourceSpec> for SourceSpec {
    type Error = Error;

    fn try_from(spec: wire::SourceSpec) -> Result<Self, Error> {
        Ok(Self {
            url: spec.url,
            reference: match spec.reference {
                None => GitReference::DefaultBranch,
                Some(Reference::Branch(name)) => GitReference::Branch(name),
                Some(Reference::Tag(name)) => GitReference::Tag(name),
            },
            host_keys: spec.host_keys,
            ca_pem: spec.ca_pem,
            path: spec.path,
            files: spec.files,
            env_files: spec.env_files,
            profiles: spec.profiles,
            secrets: SourceSecrets {
                credential: optional_id(spec.secret),
                sops_key: optional_id(spec.sops_key),
                registry: optional_id(spec.registry_secret),
                webhook: optional_id(spec.webhook_secret),
                forge: optional_id(spec.forge_secret),
            },
            interval: duration("interval", spec.interval)?.unwrap_or(Self::DEFAULT_INTERVAL),
            timeout: duration("timeout", spec.timeout)?.unwrap_or(Self::DEFAULT_TIMEOUT),
            build_node: optional_id(spec.build_node),
            forge: enum_in::<wire::Forge, _>("forge", spec.forge)?,
            forge_url: optional_id(spec.forge_url),
        })
    }
}

impl From<&SourceSpec> for wire::SourceSpec {
    fn from(spec: &SourceSpec) -> Self {
        let spec = spec.clone();
        Self {
            url: spec.url,
            reference: match spec.reference {
                GitReference::DefaultBranch => None,
                GitReference::Branch(name) => Some(Reference::Branch(name)),
                GitReference::Tag(name) => Some(Reference::Tag(name)),
            },
            host_keys: spec.host_keys,
            ca_pem: spec.ca_pem,
            path: spec.path,
            files: spec.files,
            env_files: spec.env_files,
            profiles: spec.profiles,
            secret: spec.secrets.credential.unwrap_or_default(),
            sops_key: spec.secrets.sops_key.unwrap_or_default(),
            registry_secret: spec.secrets.registry.unwrap_or_default(),
            webhook_secret: spec.secrets.webhook.unwrap_or_default(),
            forge_secret: spec.secrets.forge.unwrap_or_default(),
            interval: duration_out(spec.interval),
            timeout: duration_out(spec.timeout),
            build_node: spec.build_node.unwrap_or_default(),
            forge: spec.forge.into(),
            forge_url: spec.forge_url.unwrap_or_default(),
        }
    }
}

impl TryFrom<wire::SyncRequest> for SyncRequest {
    type Error = Error;

    fn try_from(request: wire::SyncRequest) -> Result<Self, Error> {
        Ok(Self {
            number: request.number,
            seen_commit: optional_id(request.seen_commit),
            overwritten: request.overwritten,
            left_data: request.left_data,
            failures: request.failures,
            retry_at: time_in("retry_at", request.retry_at)?,
        })
    }
}

impl From<&SyncRequest> for wire::SyncRequest {
    fn from(request: &SyncRequest) -> Self {
        Self {
            number: request.number,
            seen_commit: request.seen_commit.clone().unwrap_or_default(),
            overwritten: request.overwritten.clone(),
            left_data: request.left_data.clone(),
            failures: request.failures,
            retry_at: request.retry_at.and_then(time_out),
        }
    }
}

impl TryFrom<wire::GitSync> for GitSync {
    type Error = Error;

    fn try_from(sync: wire::GitSync) -> Result<Self, Error> {
        Ok(Self {
            request: sync.request,
            commit: sync.commit,
            state: enum_in::<wire::git_sync::State, _>("state", sync.state)?,
            since: required("since", time_in("since", sync.since)?)?,
            rollout: Some(sync.rollout).filter(|number| *number > 0),
            output: sync.output,
            is_reported: sync.is_reported,
        })
    }
}

impl From<&GitSync> for wire::GitSync {
    fn from(sync: &GitSync) -> Self {
        Self {
            request: sync.request,
            commit: sync.commit.clone(),
            state: sync.state.into(),
            since: time_out(sync.since),
            rollout: sync.rollout.unwrap_or_default(),
            output: sync.output.clone(),
            is_reported: sync.is_reported,
        }
    }
}
