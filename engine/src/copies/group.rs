//! The volumes that one command treats together, and the barrier around them.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::sync::Arc;
use std::time::Duration;

use super::live::{Live, refusal};
use super::{Error, Machine, VolumeRef};
use crate::blocking::block_on;
use crate::runtime::containerd::{Barrier, DataUser, MountFilter, Scope};

/// The time that a barrier waits for the starts and uploads that are under way.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(30);
const LOCK_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Group<'a> {
    runtime: &'a Arc<dyn Machine>,
    pub members: Vec<Live>,
}

/// While it exists, only the containers that already run can change the group's data.
pub(super) struct Exclusion {
    barrier: Barrier,
    _fill_locks: Vec<File>,
}

impl<'a> Group<'a> {
    pub fn locate<'v>(
        runtime: &'a Arc<dyn Machine>,
        volumes: impl IntoIterator<Item = &'v VolumeRef>,
    ) -> Result<Self, Error> {
        let located = volumes.into_iter().map(|volume| Live::locate(runtime.volumes(), volume));
        let members = located.collect::<Result<Vec<_>, _>>()?;

        let names = BTreeSet::from_iter(members.iter().map(|live| &live.volume.name));
        if names.len() < members.len() {
            return Err(Error::Invalid("it names a volume twice".into()));
        }
        for outer in &members {
            members.iter().try_for_each(|inner| check_nesting(outer, inner))?;
        }
        Ok(Self { runtime, members })
    }

    /// Returns whether another member contains this one. Of two names for one path, the smaller one does.
    pub fn is_nested(&self, inner: &Live) -> bool {
        self.members.iter().any(|outer| {
            if outer.files == inner.files {
                outer.volume.name < inner.volume.name
            } else {
                inner.files.starts_with(&outer.files)
            }
        })
    }

    /// The running containers that mount a member.
    pub fn running_users(&self) -> Result<Vec<DataUser>, Error> {
        let mut users = block_on(self.runtime.data_users(&self.scope(MountFilter::All)))?;
        users.retain(|user| user.is_running);
        Ok(users)
    }

    pub fn exclude(&self, mounts: MountFilter) -> Result<Exclusion, Error> {
        let excluding = async {
            let barrier = self.runtime.raise_barrier(self.scope(mounts)).await?;
            let mut fill_locks = Vec::new();
            for live in self.members.iter().filter(|live| !live.is_host_path() && live.exists()) {
                fill_locks.push(lock_filling(live).await?);
            }
            Ok(Exclusion { barrier, _fill_locks: fill_locks })
        };
        block_on(tokio::time::timeout(BARRIER_TIMEOUT, excluding)).unwrap_or(Err(Error::Busy))
    }

    fn scope(&self, mounts: MountFilter) -> Scope {
        let mut scope = Scope { volumes: Vec::new(), host_paths: Vec::new(), mounts };
        for live in &self.members {
            if live.is_host_path() {
                scope.host_paths.push(live.files.clone());
            } else {
                scope.volumes.push(self.runtime.volumes().mountpoint(live.volume.local_name()));
            }
        }
        scope
    }
}

impl Exclusion {
    /// The ids of the containers that run behind the barrier.
    pub fn running(&self) -> Vec<&str> {
        self.barrier.users.iter().filter(|user| user.is_running).map(|user| user.id.as_str()).collect()
    }

    pub fn check_unused(&self) -> Result<(), Error> {
        let containers = Vec::from_iter(self.barrier.users.iter().map(DataUser::name));
        if containers.is_empty() { Ok(()) } else { Err(Error::InUse { containers }) }
    }
}

fn check_nesting(outer: &Live, inner: &Live) -> Result<(), Error> {
    if inner.area.starts_with(&outer.files) {
        return Err(refusal(&outer.volume, &format!("it would contain the copies of {}", inner.volume.name)));
    }
    Ok(())
}

/// Takes the lock under which the files of an image or a project are written into a volume.
async fn lock_filling(live: &Live) -> Result<File, Error> {
    let path = live.state.join(folder_copy::LOCK);
    let file = File::options().create(true).append(true).open(&path).map_err(Error::io("open", &path))?;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => tokio::time::sleep(LOCK_INTERVAL).await,
            Err(TryLockError::Error(error)) => return Err(Error::io("lock", path)(error)),
        }
    }
}
