//! Stacks follow Git repositories.

pub mod commits;
pub mod data;
mod robustness;
mod slow;
pub mod sops;
pub mod untrusted;

use std::ops::Deref;

use e2e::git::Repository;
use e2e::{Host, Lab, TIMEOUT, wait};

use super::Project;

/// Each version of this project has another `N`.
const WEB: &str = "
    services:
      web: {<<: *quick, command: serve, environment: [N=1]}";

/// A project in a repository, which has the name of its stack.
struct Followed<'a> {
    project: Project<'a>,
    git: Repository<'a>,
}

impl<'a> Deref for Followed<'a> {
    type Target = Project<'a>;

    fn deref(&self) -> &Project<'a> {
        &self.project
    }
}

impl<'a> Followed<'a> {
    /// Nothing is committed yet. The project has `$IMG` from its `.env`, since it gets no variable of a manager.
    fn prepare(lab: &'a Lab, name: &'a str, text: &str) -> Self {
        let project = Project::new(lab, name, text);
        project.write(".env", &format!("IMG={}\n", lab.web_image()));
        Self { project, git: Repository::create(lab, name) }
    }

    /// Returns when the first commit is deployed.
    fn start(lab: &'a Lab, name: &'a str, text: &str) -> Self {
        let stack = Self::prepare(lab, name, text);
        stack.git.push();
        stack.follow("").ok();
        stack
    }

    fn follow(&self, flags: &str) -> e2e::Output {
        self.sh(&format!("swarmctl stack follow {} --git {} --every 1s {flags}", self.name, self.git.url()))
    }

    /// Pushes [`WEB`] with another `N`, and returns the commit.
    fn push_version(&self, version: impl std::fmt::Display) -> String {
        self.set(&WEB.replace("N=1", &format!("N={version}")));
        self.git.push()
    }

    /// The value of `N` in the running task.
    fn version(&self) -> String {
        self.variable("web", "N")
    }

    /// Waits until the managers have dealt with the commit, and the source has this state.
    #[track_caller]
    fn wait_commit(&self, commit: &str, state: &str) {
        wait_source(self.lab.host(1), self.name, &format!("{commit} {state}"));
    }

    /// Waits for the state, and returns its reason.
    #[track_caller]
    fn wait_state(&self, state: &str) -> String {
        wait_source(self.lab.host(1), self.name, &format!(" {state}"))
    }

    /// The number and the status of each revision, with its commit.
    fn revisions(&self) -> Vec<String> {
        let format = "{{.Revision}} {{.Status}} {{.Commit}}";
        let history = self.sh(&format!("swarmctl stack history --format '{format}' {}", self.name)).ok();
        history.lines().map(|line| line.trim_end().into()).collect()
    }

    fn remove(self) {
        self.project.remove();
    }
}

/// Waits until the last commit and the state of a source end with `expected`. Returns the state's reason.
#[track_caller]
fn wait_source(manager: &Host, stack: &str, expected: &str) -> String {
    wait(&format!("the source of {stack} to be {expected}"), 2 * TIMEOUT, || {
        let rows = manager.try_rows::<serde_json::Value>("swarmctl stack follow ls")?;
        let row = rows.iter().find(|row| row["Stack"] == stack).ok_or("there is no source")?;
        let field = |name: &str| row[name].as_str().unwrap();

        let is_reached = format!("{} {}", field("LastCommit"), field("State")).ends_with(expected);
        if is_reached { Ok(field("Reason").into()) } else { Err(row.to_string()) }
    })
}
