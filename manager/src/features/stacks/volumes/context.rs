//! The inputs of the decisions about a stack's data, and their messages for the user.

use std::collections::{BTreeMap, BTreeSet};

use proto::decisions::Decisions;
use proto::model::{NodeId, ServiceSpec};
use proto::stack::ResourceNames;
use proto::volume::ProjectFolder;
use raft_store::Tables;

use crate::error::{Error, enumerate};
use crate::features::copies::inventory::survey::Survey;
use crate::features::stacks::kind::Kind;

/// The facts of a rollout that are neither in the store nor in the specs.
#[derive(Debug, Default)]
pub struct Premises {
    pub survey: Survey,
    pub folders: Vec<ProjectFolder>,
    /// The node on which the client runs. It has the folders that are used in place.
    pub client_node: Option<NodeId>,
    /// The host paths that are created if no node has them.
    pub creatable_paths: BTreeSet<String>,
    /// The services of the project whose profiles are off.
    pub inactive_services: BTreeSet<String>,
    /// The networks, secrets and configs that only these services use.
    pub inactive_resources: ResourceNames,
    /// The images that their registries have denied to the client, each with the registry's answer.
    pub denied_images: BTreeMap<String, String>,
    /// The client waits for the result, so it would not leave tasks waiting for a node that is yet to come.
    pub awaits_result: bool,
    pub is_dry_run: bool,
    /// A rollback with data makes the checkpoint itself live, instead of a duplicate.
    pub consumes_checkpoint: bool,
    /// Nobody watches the deploy, so it prunes only what the project has declared before.
    pub is_from_git: bool,
    /// The project comes from Docker Compose.
    pub is_import: bool,
    /// The volumes and host paths without whose data tasks may start.
    pub left_data: Vec<String>,
    /// A rollback leaves the secrets that exist as they are.
    pub keeps_secrets: bool,
    /// The findings about the project's files, which are made before the transaction.
    pub warnings: Vec<String>,
}

pub struct Context<'a> {
    pub stack: &'a str,
    pub premises: &'a Premises,
    pub kind: Kind,
    /// The spec describes a one-off task, so the deployed services keep their mounts.
    pub is_one_off: bool,
    pub decisions: Decisions,
    pub warnings: Vec<String>,
    /// The reasons for which a dry run would have been refused.
    pub refusals: Vec<String>,
}

impl<'a> Context<'a> {
    pub fn new(stack: &'a str, premises: &'a Premises, kind: Kind) -> Self {
        Self {
            stack,
            premises,
            kind,
            is_one_off: false,
            decisions: Decisions::default(),
            warnings: premises.warnings.clone(),
            refusals: Vec::new(),
        }
    }

    /// Returns whether nobody may be there to resolve a refusal.
    pub fn is_unattended(&self) -> bool {
        self.kind == Kind::AutomaticRollback
    }

    pub const fn survey(&self) -> &'a Survey {
        &self.premises.survey
    }

    /// The name of a service in the project.
    pub fn key<'s>(&self, spec: &'s ServiceSpec) -> &'s str {
        let name = &spec.annotations.name;
        name.strip_prefix(self.stack).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name)
    }

    /// Refuses because of something on a node that the user can change at any time, so a dry run continues.
    pub fn refuse_for_now(&mut self, reason: String) -> Result<(), Error> {
        if !self.premises.is_dry_run {
            return Err(Error::Precondition(reason));
        }
        self.refusals.push(reason);
        Ok(())
    }

    pub(super) fn warn_of_silent_nodes(&mut self, view: &Tables) {
        let describe =
            |(id, reason): (&NodeId, &String)| Some(format!("{} {reason}", view.node(id)?.hostname()));
        let silent = Vec::from_iter(self.survey().failures.iter().filter_map(describe));
        if !silent.is_empty() {
            self.warnings
                .push(format!("cannot look for the stack's data on all nodes: {}", enumerate(&silent)));
        }
    }
}

/// Returns whether the service's tasks have slots, which a volume can hold on a node.
pub(super) fn has_slots(spec: &ServiceSpec) -> bool {
    !spec.mode.is_global()
}

pub(super) fn hostname<'a>(view: &'a Tables, node: &'a NodeId) -> &'a str {
    view.node(node).map_or(node.as_str(), |node| node.hostname())
}
