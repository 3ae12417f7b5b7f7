//! Confines containers with SELinux. See `docs/internals/selinux.md`.
//!
//! This module decides whether the node labels its containers. `policy` reads the labels that the system
//! offers, `assignments` chooses each container's, and `relabel` writes them to files.
//!
//! Invariant: while SELinux is enforcing, a node runs containers unconfined only at the operator's request or
//! with a warning.

mod assignments;
mod context;
mod policy;
pub(super) mod relabel;
pub(crate) mod system_paths;

use std::path::Path;

use parking_lot::Mutex;

pub(super) use assignments::Labels;
pub(super) use context::Context;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use policy::LXC_CONTEXTS;
pub use policy::{MissingModule, Policy, is_enforcing};

use super::ContainerConfig;
use crate::Error;
use assignments::Assignments;

/// The file in the data root whose presence says that the node's containers expect to be confined.
const MARK: &str = "selinux";
/// The domains in which swarmd's policy module runs the daemon.
const DAEMON_DOMAINS: [&str; 2] = ["swarmd_t", "container_runtime_t"];

const POSTPONED: &str = "SELinux does not confine containers, because this node has run without labels and its \
    bind mounts could become unreadable: add :z to them, start swarmd with --selinux on, and deploy the stacks \
    again; --selinux off ends this warning";

/// The operator's choice. It matters only on a machine with SELinux.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// Confines containers unless the node has run without labels before.
    #[default]
    Auto,
    On,
    Off,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    /// The machine has no SELinux.
    Absent,
    Off,
    /// The node waits for `Mode::On`.
    Postponed,
    Unusable(MissingModule),
    Confining(Box<Policy>),
}

pub(super) struct SeLinux {
    state: State,
    assignments: Mutex<Assignments>,
}

impl SeLinux {
    /// Must be called before the runtime creates its directories, which show that a data root has been used.
    pub fn open(mode: Mode, data_root: &Path) -> Result<Self, Error> {
        let state = match Policy::load().transpose() {
            Some(policy) => State::settle(mode, policy, data_root)?,
            None => State::Absent,
        };
        Ok(Self { state, assignments: Mutex::default() })
    }

    pub fn is_present(&self) -> bool {
        self.state != State::Absent
    }

    pub fn confines(&self) -> bool {
        matches!(self.state, State::Confining(_))
    }

    pub fn warning(&self) -> Option<String> {
        match &self.state {
            State::Absent | State::Off => None,
            State::Postponed => Some(POSTPONED.to_owned()),
            State::Unusable(missing) => Some(missing.to_string()),
            State::Confining(_) => {
                let domain = policy::own_context()?.kind;
                (!DAEMON_DOMAINS.contains(&domain.as_str())).then(|| wrong_domain(&domain))
            }
        }
    }

    /// Chooses the labels for a container's next run. `None`: this node applies none.
    pub fn assign(&self, config: &ContainerConfig) -> Result<Option<Labels>, Error> {
        let policy = match &self.state {
            State::Confining(policy) => policy,
            State::Unusable(missing) if is_enforcing() => {
                return Err(Error::Start { reason: missing.to_string() });
            }
            _ => {
                self.release(&config.id);
                return Ok(None);
            }
        };

        let mut assignments = self.assignments.lock();
        let labels = assignments.plan(policy, config)?;
        if let Some(unknown) = labels.process.iter().chain([&labels.file]).find(|it| !policy::accepts(it)) {
            let reason = format!("this node's policy does not allow {unknown}; check the label options");
            return Err(Error::config("SELinux label", reason));
        }
        assignments.insert(config, labels.clone());
        Ok(Some(labels))
    }

    /// Records the labels that an earlier process has assigned.
    pub fn adopt(&self, config: &ContainerConfig, labels: Labels) {
        self.assignments.lock().insert(config, labels);
    }

    pub fn release(&self, id: &str) {
        self.assignments.lock().remove(id);
    }

    pub fn file_label(&self, id: &str) -> Option<Context> {
        Some(self.assignments.lock().get(id)?.file.clone())
    }

    /// The containers whose private files have this label.
    pub fn holders(&self, label: &Context) -> Vec<String> {
        self.assignments.lock().holders(label)
    }
}

impl State {
    fn settle(mode: Mode, policy: Result<Policy, MissingModule>, data_root: &Path) -> Result<Self, Error> {
        let mark = data_root.join(MARK);
        let has_run_unlabelled = data_root.join("containers").exists() && !mark.exists();
        match mode {
            Mode::Off => return Ok(Self::Off),
            Mode::Auto if has_run_unlabelled => return Ok(Self::Postponed),
            Mode::Auto | Mode::On => {}
        }

        if !mark.exists() {
            std::fs::create_dir_all(data_root).map_err(Error::io("create", data_root))?;
            std::fs::write(&mark, "").map_err(Error::io("create", mark))?;
        }
        Ok(policy.map(Box::new).map_or_else(Self::Unusable, Self::Confining))
    }
}

fn wrong_domain(domain: &str) -> String {
    format!(
        "swarmd runs in the SELinux domain {domain}, in which containers may fail to start: run \
         \"share/swarmd/selinux/module install\" below /usr or /usr/local, and restart swarmd.service"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(mode: Mode, policy: Result<Policy, MissingModule>, data_root: &Path) -> State {
        let state = State::settle(mode, policy, data_root).unwrap();
        std::fs::create_dir_all(data_root.join("containers")).unwrap();
        state
    }

    #[test]
    fn a_new_node_confines_once_the_policy_has_its_module() {
        let root = tempfile::tempdir().unwrap();

        assert_eq!(start(Mode::Auto, Err(MissingModule), root.path()), State::Unusable(MissingModule));
        assert!(matches!(start(Mode::Auto, Ok(Policy::sample()), root.path()), State::Confining(_)));
    }

    #[test]
    fn a_node_that_has_run_without_labels_waits_for_the_operator() {
        let root = tempfile::tempdir().unwrap();
        let start = |mode| start(mode, Ok(Policy::sample()), root.path());

        assert_eq!(start(Mode::Off), State::Off);
        assert_eq!(start(Mode::Auto), State::Postponed);
        assert!(matches!(start(Mode::On), State::Confining(_)));
        assert!(matches!(start(Mode::Auto), State::Confining(_)));
    }
}
