//! Turns a request into the state that its stack should reach. It only reads the store.

use std::sync::Arc;
use std::time::Duration;

use proto::model::{DataId, DataKind, DataObject, DataSpec, DataStep, Failure, Revision, Stack, StackSpec};
use raft_store::Tables;

use crate::error::Error;
use crate::features::stacks::kind::Kind;
use crate::features::stacks::obsolete::Names;
use crate::features::stacks::volumes::Premises;
use crate::features::stacks::{history, on_behalf, volumes};

/// The revision before a stack's first one, which has no objects.
const EMPTY_REVISION: u64 = 0;

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Removes the stack's objects that the spec lacks.
    pub prune: bool,
    /// The first failure rolls the whole stack back.
    pub atomic: bool,
    /// Copies the volumes before any service changes. `None`: as the spec says.
    pub checkpoint: Option<bool>,
    /// The deploy fails if it has not ended after this time.
    pub timeout: Option<Duration>,
}

pub(super) struct Target {
    pub request: Request,
    pub spec: StackSpec,
    pub data: Vec<Data>,
    /// Set if the volumes go back too.
    pub revert: Option<DataStep>,
}

pub(super) enum Request {
    Deploy(Options),
    Rollback(Rollback),
    AutomaticRollback {
        rollback: Rollback,
        cause: Failure,
        /// One for each object that does not fully return to the revision.
        warnings: Vec<String>,
    },
}

pub(super) struct Rollback {
    revision: u64,
    /// The objects that later revisions declare.
    declared_later: Names,
}

/// A secret or a config.
pub(super) struct Data {
    pub spec: DataSpec,
    /// The version that a rollback brings back.
    pub earlier_version: Option<DataId>,
}

impl Target {
    pub fn deploy(spec: &StackSpec, data: &[DataSpec], options: Options) -> Self {
        Self {
            request: Request::Deploy(options),
            spec: spec.clone(),
            data: data.iter().map(|spec| Data { spec: spec.clone(), earlier_version: None }).collect(),
            revert: None,
        }
    }

    pub fn rollback(tables: &Tables, name: &str, number: u64, premises: &Premises) -> Result<Self, Error> {
        let stack = tables.stacks().by_name(name).ok_or_else(|| Error::not_found("stack", name))?;
        let (mut spec, mut data) = read_revision(tables, stack, number)?;
        volumes::keep_in_rollback(tables, name, &mut spec);
        if premises.keeps_secrets {
            keep_secrets(tables, name, &mut data);
        }

        let rollback = Rollback::to(tables, stack, number);
        Ok(Self { request: Request::Rollback(rollback), spec, data, revert: None })
    }

    pub fn automatic_rollback(
        tables: &Tables,
        name: &str,
        number: u64,
        cause: &Failure,
    ) -> Result<Self, Error> {
        let stack = tables.stacks().by_name(name).ok_or_else(|| Error::not_found("stack", name))?;
        let (mut spec, data) = match number {
            EMPTY_REVISION => (StackSpec::default(), Vec::new()),
            _ => read_revision(tables, stack, number)?,
        };
        volumes::keep_in_rollback(tables, name, &mut spec);
        let mut warnings = on_behalf::confine_fallback(tables, stack, &mut spec);
        if stack.checkpoint(number).is_some() {
            warnings.push(format!(
                "only the code is rolled back: \"swarmctl stack rollback --with-data {name} {number}\" also \
                 returns to the checkpoint"
            ));
        }

        let rollback = Rollback::to(tables, stack, number);
        let request = Request::AutomaticRollback { rollback, cause: cause.clone(), warnings };
        Ok(Self { request, spec, data, revert: None })
    }

    /// The arguments of `swarmctl` that ask for this rollback. `None` if no client has asked for one.
    pub fn rollback_arguments(&self, stack: &str, keeps_secrets: bool) -> Option<String> {
        let Request::Rollback(Rollback { revision, .. }) = &self.request else { return None };
        let with_data = if self.revert.is_some() { " --with-data" } else { "" };
        let keep_secrets = if keeps_secrets { " --keep-secrets" } else { "" };
        Some(format!("stack rollback {stack} {revision}{with_data}{keep_secrets}"))
    }

    pub fn takes_checkpoint(&self) -> bool {
        let Request::Deploy(options) = &self.request else { return false };
        options.checkpoint.unwrap_or(self.spec.storage.takes_checkpoints)
    }

    /// Returns whether the command asks for a checkpoint, and not only the file.
    pub fn demands_checkpoint(&self) -> bool {
        matches!(&self.request, Request::Deploy(options) if options.checkpoint == Some(true))
    }

    /// Describes the new revision in the stack's history.
    pub fn description(&self) -> String {
        match &self.request {
            Request::Deploy(_) => "deploy".into(),
            Request::Rollback(rollback) | Request::AutomaticRollback { rollback, .. } => {
                match rollback.revision {
                    EMPTY_REVISION => "rollback to nothing".into(),
                    number if self.revert.is_some() => format!("rollback to {number} with data"),
                    number => format!("rollback to {number}"),
                }
            }
        }
    }

    pub fn names(&self) -> Names {
        let mut names = Names::default();
        names.add(&self.spec, self.data.iter().map(|data| &data.spec));
        names
    }
}

impl Request {
    pub const fn kind(&self) -> Kind {
        match self {
            Self::Deploy(_) => Kind::Deploy,
            Self::Rollback(_) => Kind::Rollback,
            Self::AutomaticRollback { .. } => Kind::AutomaticRollback,
        }
    }

    /// Returns whether a member of the stack is removed if the target lacks it.
    pub fn prunes(&self, kind: &'static str, name: &str) -> bool {
        match self {
            Self::Deploy(options) => options.prune,
            Self::Rollback(rollback) | Self::AutomaticRollback { rollback, .. } => {
                rollback.declared_later.has(kind, name)
            }
        }
    }
}

impl Rollback {
    fn to(tables: &Tables, stack: &Stack, revision: u64) -> Self {
        let mut declared_later = Names::default();
        for status in stack.history.iter().filter(|status| status.number > revision) {
            if let Some(later) = tables.revisions().get(&stack.revision_id(status.number)) {
                declared_later.add(&later.spec, versions(tables, later).map(|version| &version.spec));
            }
        }
        Self { revision, declared_later }
    }
}

fn read_revision(tables: &Tables, stack: &Stack, number: u64) -> Result<(StackSpec, Vec<Data>), Error> {
    let revision = history::find(tables, stack, number)?;
    let data = versions(tables, revision)
        .map(|version| Data { spec: version.spec.clone(), earlier_version: Some(version.id.clone()) });
    Ok((revision.spec.clone(), data.collect()))
}

fn keep_secrets(tables: &Tables, stack: &str, data: &mut [Data]) {
    for secret in data.iter_mut().filter(|data| data.spec.kind == DataKind::Secret) {
        let present = tables.data_objects().by_name(DataKind::Secret, &secret.spec.annotations.name);
        if let Some(present) = present.filter(|it| it.spec.annotations.stack() == Some(stack)) {
            *secret = Data { spec: present.spec.clone(), earlier_version: None };
        }
    }
}

fn versions<'a>(tables: &'a Tables, revision: &'a Revision) -> impl Iterator<Item = &'a Arc<DataObject>> {
    revision.data.iter().filter_map(|id| tables.data_objects().get(id))
}
