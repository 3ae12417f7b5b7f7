//! Finds the object that a request is about: for the audit log, and to keep a token within its stacks.
//!
//! A token passes if it covers the owner of every object that the request names. `requests` finds these
//! objects for each kind of request.

mod requests;

use http::HeaderMap;
use prost::bytes::Bytes;
use proto::model::{AccessRole, Annotations, Grant, STACK_LABEL};
use proto::{Payload, tunnel, wire};
use raft_store::Tables;

use crate::rules::rights::{needs_role, outside_of_stack};

pub(super) type FindTarget = fn(Bytes, &Tables) -> Target;

pub(super) trait Targeted: Payload {
    fn target(self, tables: &Tables) -> Target;
}

pub(super) fn find<R: Targeted>(request: Bytes, tables: &Tables) -> Target {
    match R::from_bytes(request) {
        Ok(request) => request.target(tables),
        // A stack's token is refused. To other callers, the service explains what is malformed.
        Err(_) => Target::whole_swarm(),
    }
}

#[derive(Debug)]
pub(super) struct Target {
    pub name: String,
    /// The part of the request that the audit log shows beside the name.
    pub arguments: String,
    /// An object that does not exist has no entry, so that its handler can say so.
    owners: Vec<Owner>,
    higher_role: Option<HigherRole>,
    /// The client has asked for an answer without the secret that the call usually discloses.
    pub declines_secret: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Owner {
    Stack(String),
    /// The object is outside of all stacks.
    Swarm,
    /// The request creates the object, and names no stack for it.
    Unspecified,
    /// The request is about everything, but could be limited to a stack.
    All,
}

/// This request needs more than its call usually does.
#[derive(Debug)]
struct HigherRole {
    role: AccessRole,
    what: &'static str,
}

impl Owner {
    fn stack(&self) -> Option<&str> {
        match self {
            Self::Stack(name) => Some(name),
            Self::Swarm | Self::Unspecified | Self::All => None,
        }
    }
}

impl Target {
    pub fn check(&self, grant: &Grant) -> Result<(), String> {
        if let Some(HigherRole { role, what }) = self.higher_role
            && grant.role < role
        {
            return Err(needs_role(what, role, grant));
        }

        match self.owners.iter().find(|owner| !grant.covers(owner.stack())) {
            Some(owner) => Err(self.refusal(owner, grant)),
            None => Ok(()),
        }
    }

    fn refusal(&self, owner: &Owner, grant: &Grant) -> String {
        let what = if self.name.is_empty() { "this request".into() } else { format!("{:?}", self.name) };
        let refusal = outside_of_stack(&what, grant);
        let choices =
            |choice: fn(&String) -> String| Vec::from_iter(grant.stacks.iter().map(choice)).join(" or ");

        match owner {
            Owner::Stack(_) | Owner::Swarm => refusal,
            Owner::Unspecified => {
                format!("{refusal}: choose a name that begins with {}", choices(|it| format!("{it}_")))
            }
            Owner::All => format!("{refusal}: add {}", choices(|it| format!("--stack {it}"))),
        }
    }

    fn new(name: impl Into<String>, owners: Vec<Owner>) -> Self {
        Self {
            name: name.into(),
            arguments: String::new(),
            owners,
            higher_role: None,
            declines_secret: false,
        }
    }

    /// Every token passes.
    pub fn shared() -> Self {
        Self::new("", Vec::new())
    }

    /// No token that is limited to stacks passes.
    pub fn whole_swarm() -> Self {
        Self::of_swarm("")
    }

    /// It has only a name, since the client merely claims it.
    pub fn of_tunnel(headers: &HeaderMap, tables: &Tables) -> Self {
        let id = headers.get(tunnel::SUBJECT).and_then(|id| id.to_str().ok()).unwrap_or_default();
        let name = match tables.task(&id.into()) {
            Some(task) => task.annotations.name.as_str(),
            None => tables.node(&id.into()).map_or("", |node| node.name()),
        };
        Self::new(name, Vec::new())
    }

    fn of_swarm(name: impl Into<String>) -> Self {
        Self::new(name, vec![Owner::Swarm])
    }

    fn of_stack(name: String) -> Self {
        Self::new(name.clone(), vec![Owner::Stack(name)])
    }

    fn of_stacks(first: String, more: Vec<String>) -> Self {
        let mut target = Self::of_stack(first);
        target.owners.extend(more.into_iter().map(Owner::Stack));
        target
    }

    fn stored(id: &str, found: Option<&Annotations>) -> Self {
        let Some(found) = found else { return Self::new(id, Vec::new()) };
        let owner = found.stack().map_or(Owner::Swarm, |stack| Owner::Stack(stack.into()));
        Self::new(&found.name, vec![owner])
    }

    fn created(annotations: Option<wire::Annotations>) -> Self {
        let mut annotations = annotations.unwrap_or_default();
        let owner = annotations.labels.remove(STACK_LABEL).map_or(Owner::Unspecified, Owner::Stack);
        Self::new(annotations.name, vec![owner])
    }

    fn several(targets: impl IntoIterator<Item = Self>) -> Self {
        Self::new("", targets.into_iter().flat_map(|target| target.owners).collect())
    }

    fn needing(self, role: AccessRole, what: &'static str) -> Self {
        Self { higher_role: Some(HigherRole { role, what }), ..self }
    }
}
