//! Stacks, their revisions, and the progress of their rollouts. See `docs/internals/stacks.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use super::{
    Checkpoint, DataId, DataStep, DefaultPolicy, Grant, Meta, NetworkId, NetworkSpec, NodeId, RevisionId,
    ServiceId, ServiceSpec, StackName, StorageSpec, TaskId,
};

/// The label with the name of the stack that an object belongs to, as in Docker.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// The label with a service's image as the project names it, as in Docker.
pub const STACK_IMAGE_LABEL: &str = "com.docker.stack.image";
/// The label of a config that holds files of a project. Its value is their path.
pub const PROJECT_FILES_LABEL: &str = "swarmd.project-files";

/// Services refer to networks, secrets and configs by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StackSpec {
    /// In a revision, each service comes after its dependencies.
    pub services: Vec<StackService>,
    pub networks: Vec<NetworkSpec>,
    pub storage: StorageSpec,
    /// `None` leaves it to the managers whether all services run on one node.
    pub one_node: Option<bool>,
    /// Set if all services run on one node: the node that the deploy has chosen.
    pub home: Option<NodeId>,
    /// The project's directory on the machine of the client. Empty if it is unknown.
    pub directory: String,
    /// `None`: the managers look for newer images only when they are asked.
    pub image_updates: Option<ImageUpdates>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageUpdates {
    /// The time between two checks.
    pub interval: Duration,
    /// The time for which a newer image waits before it is deployed. `None`: it is only announced.
    pub delay: Option<Duration>,
}

impl ImageUpdates {
    pub const DEFAULT_INTERVAL: Duration = Duration::from_hours(1);
    pub const MIN_INTERVAL: Duration = Duration::from_secs(1);
    pub const DEFAULT_DELAY: Duration = Duration::from_hours(24);
}

/// The digest to which the tag of a service's image has moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewerImage {
    /// The image that the service had at the last check, with its digest.
    pub replaces: String,
    pub digest: String,
    pub seen_at: SystemTime,
    /// A revision has had this digest, so it is not deployed automatically.
    pub is_tried: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct StackService {
    pub spec: ServiceSpec,
    /// The project sets no restart policy, so a service that exists keeps its restart condition.
    pub has_default_restart: bool,
    /// The service restarts whenever a deploy restarts one of these dependencies.
    pub restarts_with: Vec<String>,
}

impl StackService {
    pub fn name(&self) -> &str {
        &self.spec.annotations.name
    }
}

/// One version of a stack. It never changes.
#[derive(Clone, Debug, PartialEq)]
pub struct Revision {
    pub id: RevisionId,
    pub meta: Meta,
    pub spec: StackSpec,
    /// The versions of its secrets and configs. They are kept as long as the revision is.
    pub data: Vec<DataId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stack {
    pub id: StackName,
    pub meta: Meta,
    /// The oldest first. The last one is the current revision.
    pub history: Vec<RevisionStatus>,
    pub rollout: Rollout,
    /// By the name of the network: the defaults that were set by hand, and that a revision has replaced.
    pub replaced_policies: BTreeMap<String, DefaultPolicy>,
    /// The ticket of the deploy that waits for its turn.
    pub next_ticket: Option<u64>,
    pub previous: Option<Box<PastRollout>>,
    /// By the name of the service.
    pub newer_images: BTreeMap<String, NewerImage>,
    /// It was a project of Docker Compose, so its services keep the versions of their images by default.
    pub is_imported: bool,
}

/// The result of the rollout before the last one. Its client may not have read it yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastRollout {
    pub revision: u64,
    pub rollout: Rollout,
}

impl Stack {
    /// The number of the current revision; 0 if there is none.
    pub fn revision(&self) -> u64 {
        self.history.last().map_or(0, |status| status.number)
    }

    /// The commit from which the current revision comes.
    pub fn commit(&self) -> Option<&str> {
        self.history.last()?.commit.as_deref()
    }

    pub fn revision_id(&self, number: u64) -> RevisionId {
        format!("{}/{number}", self.id).into()
    }

    pub fn checkpoint(&self, revision: u64) -> Option<&Checkpoint> {
        self.history.iter().find(|status| status.number == revision)?.checkpoint.as_ref()
    }

    /// The newest revision before `number` that is still kept.
    pub fn revision_before(&self, number: u64) -> Option<u64> {
        self.history.iter().map(|status| status.number).rfind(|earlier| *earlier < number)
    }

    /// Returns the stack as the previous rollout has left it.
    pub fn after_previous_rollout(&self) -> Option<Self> {
        let PastRollout { revision, rollout } = self.previous.as_deref()?.clone();
        let history = self.history.iter().filter(|status| status.number <= revision).cloned().collect();
        Some(Self { history, rollout, previous: None, ..self.clone() })
    }

    /// The revisions that were deployed successfully, the newest first.
    pub fn deployed_revisions(&self) -> impl Iterator<Item = u64> {
        let deployed = self.history.iter().rev().filter(|status| status.state == RolloutState::Deployed);
        deployed.map(|status| status.number)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionStatus {
    pub number: u64,
    pub created_at: SystemTime,
    /// The state of its last rollout.
    pub state: RolloutState,
    pub description: String,
    pub checkpoint: Option<Checkpoint>,
    /// The client, as the audit log names it. Empty for the managers, and for earlier releases.
    pub author: String,
    /// The revision comes from `stack env`, and not from a project.
    pub is_edit: bool,
    /// The commit of the stack's source from which the revision comes.
    pub commit: Option<String>,
}

/// The last deploy, rollback or removal of a stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rollout {
    pub number: u64,
    pub state: RolloutState,
    pub started_at: SystemTime,
    /// It fails if its steps have not ended this long after its start.
    pub timeout: Option<Duration>,
    pub is_rollback: bool,
    /// The rights with which the leader carries it out. `None`: those of an admin.
    pub grant: Option<Grant>,
    /// The revision to which the first failure returns. 0 stands for no services at all.
    pub fallback: Option<u64>,
    /// The failure of the rollout before, which has started this one.
    pub cause: Option<Failure>,
    /// `None` once it has succeeded.
    pub data_step: Option<DataStep>,
    /// By the name of the service.
    pub steps: BTreeMap<String, Step>,
    /// Services that were removed first. New services wait until their tasks have ended.
    pub displaced: Vec<ServiceId>,
    pub obsolete: Obsolete,
    /// The reasons why obsolete objects could not be removed.
    pub warnings: Vec<String>,
}

impl Rollout {
    pub fn new(number: u64, state: RolloutState, started_at: SystemTime) -> Self {
        Self {
            number,
            state,
            started_at,
            timeout: None,
            is_rollback: false,
            grant: None,
            fallback: None,
            cause: None,
            data_step: None,
            steps: BTreeMap::new(),
            displaced: Vec::new(),
            obsolete: Obsolete::default(),
            warnings: Vec::new(),
        }
    }

    pub const fn is_in_progress(&self) -> bool {
        matches!(self.state, RolloutState::Deploying | RolloutState::Removing)
    }

    pub fn data_failure(&self) -> Option<&str> {
        self.data_step.as_ref()?.failure.as_deref()
    }

    pub fn failures(&self) -> impl Iterator<Item = &Failure> {
        self.steps.values().filter_map(|step| step.failure.as_ref())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutState {
    Deploying,
    Deployed,
    Failed,
    Removing,
}

/// The objects that a rollout removes at its end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obsolete {
    pub services: Vec<ServiceId>,
    pub networks: Vec<NetworkId>,
    pub data: Vec<DataId>,
}

/// The part of a rollout that concerns one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub state: StepState,
    pub effect: Effect,
    /// The tasks are replaced, or the job runs, even if the spec is the same.
    pub is_forced: bool,
    /// The time of the last change of the state.
    pub since: SystemTime,
    /// The number of replicas in the last revision that was applied to the service. As long as later revisions have the
    /// same number, the service keeps the one from `service scale`.
    pub replicas: Option<u64>,
    /// The names of the protections that the request has named. The service keeps all others.
    pub ended_protections: BTreeSet<String>,
    pub failure: Option<Failure>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepState {
    Waiting,
    /// The service has its new spec.
    Applied,
    Done,
    Failed,
    /// A dependency has failed.
    Skipped,
}

impl StepState {
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Waiting | Self::Applied)
    }
}

/// The effect of a rollout on one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Keep,
    Create,
    Update,
    Remove,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub service: String,
    pub reason: String,
    pub task: Option<TaskId>,
}
