//! Finds the containers of all owners that mount some volumes or host paths.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::inventory::Inventory;
use super::record::SavedSpec;
use crate::Error;
use crate::blocking::blocking;
use crate::owner::TASK_NAME_LABEL;
use crate::runtime::Status;
use crate::runtime::rootfs::view::Bind;
use crate::runtime::volumes::is_bound_subpath;

/// Some data of this node, and the mounts of it that count.
pub(crate) struct Scope {
    /// The directories with the files of volumes.
    pub volumes: Vec<PathBuf>,
    /// They contain no symlinks.
    pub host_paths: Vec<PathBuf>,
    pub mounts: MountFilter,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MountFilter {
    Writable,
    All,
}

pub(crate) struct DataUser {
    pub id: String,
    pub labels: BTreeMap<String, String>,
    /// A paused container runs.
    pub is_running: bool,
    /// A subpath is bound before the start, so the container would not see data that replaces it.
    pub has_bound_subpath: bool,
}

/// A path of the node that a container reaches.
struct Reach {
    path: PathBuf,
    read_only: bool,
}

impl Scope {
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.paths().any(|own| other.paths().any(|path| path.starts_with(own) || own.starts_with(path)))
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.volumes.iter().chain(&self.host_paths)
    }

    /// Monitors and dashboards mount `/` or all volumes without writing there, so those mounts do not count.
    fn covers(&self, Reach { path, read_only }: &Reach) -> bool {
        let is_within = self.paths().any(|own| path.starts_with(own));
        if *read_only {
            return is_within && self.mounts == MountFilter::All;
        }
        is_within || (path != Path::new("/") && self.host_paths.iter().any(|own| own.starts_with(path)))
    }
}

impl DataUser {
    pub fn is_active(&self) -> bool {
        self.is_running || self.has_bound_subpath
    }

    /// The name of a task, or the short id of another container.
    pub fn name(&self) -> String {
        self.labels.get(TASK_NAME_LABEL).cloned().unwrap_or_else(|| format!("{:.12}", self.id))
    }
}

impl Inventory {
    /// Includes the containers that do not run.
    pub(crate) async fn data_users(&self, scope: &Scope) -> Result<Vec<DataUser>, Error> {
        let listed = self.list_as(|this, container, task| {
            (SavedSpec::of(&container).binds(), this.state(container, task))
        });

        let mut users = Vec::new();
        for (binds, state) in listed.await? {
            if self.is_in(&state.id, &binds, scope).await {
                let mut sources = binds.iter().map(|bind| &bind.source);
                users.push(DataUser {
                    is_running: matches!(state.status, Status::Running { .. }),
                    has_bound_subpath: sources.any(|source| is_bound_subpath(source) && source.exists()),
                    id: state.id,
                    labels: state.labels,
                });
            }
        }
        Ok(users)
    }

    pub(super) async fn is_running(&self, id: &str) -> Result<bool, Error> {
        Ok(matches!(self.status(id).await?, Some((Status::Running { .. }, _))))
    }

    pub(super) async fn is_in_any(&self, id: &str, scopes: &[Arc<Scope>]) -> Result<bool, Error> {
        let Some(container) = self.container(id).await? else { return Ok(false) };
        let binds = SavedSpec::of(&container).binds();
        for scope in scopes {
            if self.is_in(id, &binds, scope).await {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn is_in(&self, id: &str, binds: &[Bind], scope: &Scope) -> bool {
        let has_host_paths = !scope.host_paths.is_empty();
        let reach = |bind: &Bind| Reach { path: bind.source.clone(), read_only: bind.read_only };
        let mut reached = Vec::from_iter(binds.iter().map(reach));

        for name in self.volumes.used_by(id) {
            let files = self.volumes.mountpoint(&name);
            let read_only = is_only_read(&files, binds);
            if has_host_paths && let Ok(Some(path)) = self.volumes.host_path(&name).await {
                reached.push(Reach { path, read_only });
            }
            reached.push(Reach { path: files, read_only });
        }

        if reached.iter().any(|reach| scope.covers(reach)) {
            return true;
        }
        has_host_paths && blocking(|| without_symlinks(reached)).await.iter().any(|reach| scope.covers(reach))
    }
}

/// A specification does not say to which volume a subpath belongs, so in doubt a volume counts as writable.
fn is_only_read(files: &Path, binds: &[Bind]) -> bool {
    let may_be_own = |bind: &&Bind| bind.source == files || is_bound_subpath(&bind.source);
    let mut own = binds.iter().filter(may_be_own).peekable();
    own.peek().is_some() && own.all(|bind| bind.read_only)
}

fn without_symlinks(reached: Vec<Reach>) -> Vec<Reach> {
    let resolve = |reach: Reach| Some(Reach { path: reach.path.canonicalize().ok()?, ..reach });
    reached.into_iter().filter_map(resolve).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_counts_if_it_can_change_the_data() {
        let scope = Scope {
            volumes: vec!["/volumes/db/_data".into()],
            host_paths: vec!["/srv/shop/db".into()],
            mounts: MountFilter::Writable,
        };

        for path in ["/volumes/db/_data", "/volumes/db/_data/wal", "/srv/shop/db/wal", "/srv"] {
            assert!(scope.covers(&Reach { path: path.into(), read_only: false }), "{path}");
            assert!(!scope.covers(&Reach { path: path.into(), read_only: true }), "{path}");
        }
        for path in ["/", "/volumes", "/srv/shop/db2"] {
            assert!(!scope.covers(&Reach { path: path.into(), read_only: false }), "{path}");
        }
    }
}
