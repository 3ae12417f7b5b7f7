//! The Git repositories that stacks follow. See `docs/internals/delivery.md`.

use std::fmt;
use std::time::{Duration, SystemTime};

use super::{Meta, SourceId};
use crate::source::Forge;
pub use crate::source::git_sync::State as SyncState;

/// The number of a commit's digits that messages show.
const SHORT_COMMIT_DIGITS: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub id: SourceId,
    pub meta: Meta,
    pub spec: SourceSpec,
    /// An admin has set the spec, so nobody else may change it.
    pub is_of_admin: bool,
    /// The revisions that people have made before this time do not count as differences from Git.
    pub aligned_at: SystemTime,
    pub request: Option<SyncRequest>,
    pub last_sync: Option<GitSync>,
    /// It stays until a commit succeeds.
    pub failure: Option<FailedCommit>,
    /// Why the repository cannot be read.
    pub fault: Option<String>,
    /// Why the forge has not accepted the last commit's status.
    pub forge_error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSpec {
    pub url: String,
    pub reference: GitReference,
    pub host_keys: String,
    pub ca_pem: String,
    /// The project's folder in the repository. The files start there.
    pub path: String,
    pub files: Vec<String>,
    pub env_files: Vec<String>,
    pub profiles: Vec<String>,
    pub secrets: SourceSecrets,
    pub interval: Duration,
    /// The time limit of each rollout.
    pub timeout: Duration,
    /// The name of the node that builds images. Without one, none may be built.
    pub build_node: Option<String>,
    /// The forge that gets each commit's status.
    pub forge: Forge,
    pub forge_url: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GitReference {
    DefaultBranch,
    Branch(String),
    Tag(String),
}

/// The names of a source's secrets. It always uses their present versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceSecrets {
    pub credential: Option<String>,
    pub sops_key: Option<String>,
    pub registry: Option<String>,
    pub webhook: Option<String>,
    pub forge: Option<String>,
}

/// The operation that fetches the newest commit and begins its rollout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncRequest {
    pub number: u64,
    /// The commit that a check has seen. `None`: a person has asked.
    pub seen_commit: Option<String>,
    /// The paths of `--overwrite`.
    pub overwritten: Vec<String>,
    /// The names of `--leave-data`.
    pub left_data: Vec<String>,
    /// The number of fetches that have failed.
    pub failures: u32,
    pub retry_at: Option<SystemTime>,
}

/// The deploy of one commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GitSync {
    /// The number of its request.
    pub request: u64,
    pub commit: String,
    pub state: SyncState,
    pub since: SystemTime,
    /// The number of the stack's rollout, if one has begun.
    pub rollout: Option<u64>,
    /// The job's output: the plan and the warnings.
    pub output: String,
    /// The result has been sent to the forge.
    pub is_reported: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedCommit {
    pub commit: String,
    pub reason: String,
    /// The number of syncs that have failed in a row.
    pub count: u32,
}

impl Source {
    /// The most sources of a swarm.
    pub const LIMIT: usize = 1024;

    pub fn stack(&self) -> &str {
        self.id.as_str()
    }

    pub fn rolling_sync(&self) -> Option<&GitSync> {
        self.last_sync.as_ref().filter(|sync| sync.state == SyncState::RollingOut)
    }

    pub fn is_busy(&self) -> bool {
        self.request.is_some() || self.rolling_sync().is_some()
    }

    pub fn last_commit(&self) -> Option<&str> {
        self.last_sync.as_ref().map(|sync| sync.commit.as_str())
    }
}

impl SourceSpec {
    pub const DEFAULT_INTERVAL: Duration = Duration::from_mins(1);
    pub const DEFAULT_TIMEOUT: Duration = Duration::from_mins(30);
}

impl SourceSecrets {
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let Self { credential, sops_key, registry, webhook, forge } = self;
        [credential, sops_key, registry, webhook, forge].into_iter().filter_map(Option::as_deref)
    }
}

impl GitSync {
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.output.lines().filter_map(|line| line.strip_prefix("warning: "))
    }
}

impl SyncRequest {
    pub const fn is_by_hand(&self) -> bool {
        self.seen_commit.is_none()
    }
}

impl GitReference {
    pub fn full_name(&self) -> String {
        match self {
            Self::DefaultBranch => "HEAD".into(),
            Self::Branch(name) => format!("refs/heads/{name}"),
            Self::Tag(name) => format!("refs/tags/{name}"),
        }
    }
}

/// Such as "branch main".
impl fmt::Display for GitReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DefaultBranch => f.write_str("default branch"),
            Self::Branch(name) => write!(f, "branch {name}"),
            Self::Tag(name) => write!(f, "tag {name}"),
        }
    }
}

impl Forge {
    pub const ALL: [Self; 5] = [Self::Github, Self::Gitlab, Self::Gitea, Self::Forgejo, Self::None];

    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Github => "github",
            Self::Gitlab => "gitlab",
            Self::Gitea => "gitea",
            Self::Forgejo => "forgejo",
        }
    }
}

pub fn short_commit(commit: &str) -> &str {
    commit.get(..SHORT_COMMIT_DIGITS).unwrap_or(commit)
}

impl crate::source::Delivery {
    /// Anybody can send a webhook, so its body is limited.
    pub const MAX_BODY_BYTES: usize = 1 << 20;
}
