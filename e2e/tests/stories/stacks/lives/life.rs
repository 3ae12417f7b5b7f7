//! Describes a life: a project, and the steps that happen to it.

use super::differences::{Difference, Scope};

pub struct Life {
    pub name: &'static str,
    pub folders: Folders,
    /// The text of `compose.yaml`. With `<<: *quick`, a service has the test image, always restarts, and updates quickly.
    pub compose: &'static str,
    pub steps: Vec<Step>,
}

/// The way in which the stack uses the project's files and folders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Folders {
    Copied,
    InPlace,
}

impl Folders {
    pub fn has(self, difference: &Difference) -> bool {
        self == Self::Copied || difference.scope == Scope::AllStacks
    }
}

pub struct Step {
    pub name: &'static str,
    pub action: Action,
    pub expected: Vec<Expected>,
}

#[derive(Debug, Clone, Copy)]
pub enum Action {
    /// Runs a script in the project's directory, and deploys.
    Edit(&'static str),
    /// Like `Edit`, but the deploy removes the services that have left the project.
    EditAndPrune(&'static str),
    /// Like `Edit`, but no service may notice anything.
    EditWithoutEffect(&'static str),
    /// Runs a script in each container of a service.
    Write {
        service: &'static str,
        script: &'static str,
    },
    /// Kills a container, such as `web.1`, and waits until it runs again.
    Crash(&'static str),
    /// Moves the tags of `api`, `db` and `proxy` in `$REGISTRY` to the next version of the test image, and deploys.
    MoveTags,
    /// Sets a number of replicas without the project, such as `web=1`.
    Scale(&'static str),
    RemoveAndDeploy,
}

/// A fact in which the two sides must differ after a step.
pub struct Expected {
    pub difference: &'static Difference,
    pub fact: &'static str,
    pub compose: &'static str,
    pub stack: &'static str,
}

pub fn step(name: &'static str, action: Action) -> Step {
    Step { name, action, expected: Vec::new() }
}

impl Step {
    /// Expects that `fact` has one value under Compose and another in the stack.
    pub fn differs(
        mut self,
        difference: &'static Difference,
        fact: &'static str,
        compose: &'static str,
        stack: &'static str,
    ) -> Self {
        self.expected.push(Expected { difference, fact, compose, stack });
        self
    }
}
