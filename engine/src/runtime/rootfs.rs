//! Reads files of an image. [`view`] does the same for a container.
//!
//! A thread mounts the image's snapshot in a mount namespace of its own. No other process sees the mount, and it ends
//! with the thread in any case.

pub(super) mod view;

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use containerd_api::Mount;
use containerd_api::snapshots::{RemoveSnapshotRequest, ViewSnapshotRequest};
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::spec::Accounts;
use crate::Error;
use crate::blocking::blocking;
use crate::containerd::{Client, failed, new_snapshot};

/// The number of images whose accounts are kept in memory.
const MAX_CACHED: usize = 256;
/// The number of threads that work on the files of containers for clients. Further requests wait.
const MAX_VIEWS: usize = 64;
/// Larger files are not read.
const ACCOUNTS_BYTES: u64 = 4 << 20;

pub(super) struct RootFs {
    client: Client,
    snapshotter: String,
    /// An empty directory to mount on.
    target: PathBuf,
    /// The accounts of each snapshot. The contents of a snapshot never change.
    accounts: Mutex<HashMap<String, Arc<Accounts>>>,
    views: Arc<Semaphore>,
}

impl RootFs {
    pub(super) fn new(client: Client, snapshotter: String, scratch: &Path) -> Result<Self, Error> {
        let target = scratch.join("rootfs");
        std::fs::create_dir_all(&target).map_err(Error::io("create", &target))?;
        Ok(Self {
            client,
            snapshotter,
            target,
            accounts: Mutex::default(),
            views: Arc::new(Semaphore::new(MAX_VIEWS)),
        })
    }

    /// `/etc/passwd` and `/etc/group` of an image; empty if the image does not have them.
    pub(super) async fn accounts(&self, snapshot: &str) -> Result<Arc<Accounts>, Error> {
        let kept = || self.accounts.lock();
        if let Some(accounts) = kept().get(snapshot) {
            return Ok(accounts.clone());
        }
        let accounts = match snapshot.is_empty() {
            true => Accounts::default(),
            false => self.look(snapshot, read_accounts).await?,
        };
        let accounts = Arc::new(accounts);
        let mut kept = kept();
        if kept.len() >= MAX_CACHED {
            kept.clear();
        }
        kept.insert(snapshot.to_owned(), accounts.clone());
        Ok(accounts)
    }

    /// Calls `work` with the root directory of the snapshot, which is mounted read-only.
    pub(super) async fn look<T: Send + 'static>(
        &self,
        snapshot: &str,
        work: impl FnOnce(&Path) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let (snapshotter, key) =
            (self.snapshotter.clone(), format!("swarm-look-{}-{count}", std::process::id()));
        let request = ViewSnapshotRequest {
            snapshotter: snapshotter.clone(),
            key: key.clone(),
            parent: snapshot.to_owned(),
            ..ViewSnapshotRequest::default()
        };
        let view = || async { self.client.snapshots().view(request.clone()).await };
        let view = new_snapshot(view).await.map_err(failed("look into the image"))?;
        let (mounts, target) = (view.into_inner().mounts, self.target.clone());
        let outcome = on_new_thread(move || mounted(&mounts, &target, work)).await;
        let _ = self.client.snapshots().remove(RemoveSnapshotRequest { snapshotter, key }).await;
        self.client.request_collection();
        outcome
    }
}

/// The threads of the pool are used again, so they must keep their namespaces.
async fn on_new_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let joined = blocking(|| std::thread::scope(|scope| scope.spawn(work).join())).await;
    joined.expect("the work on files does not panic")
}

/// Must run on a new thread, whose mount namespace and working directory it changes.
fn mounted<T>(
    mounts: &[Mount],
    target: &Path,
    work: impl FnOnce(&Path) -> Result<T, Error>,
) -> Result<T, Error> {
    mount_all(mounts, target).map_err(|errno| Error::io("mount an image on", target)(errno.into()))?;
    work(target)
}

fn mount_all(mounts: &[Mount], target: &Path) -> nix::Result<()> {
    const NONE: Option<&str> = None;
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_FS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
    for Mount { r#type, source, options, .. } in mounts {
        let (mut flags, mut data) = (MsFlags::empty(), Vec::new());
        for option in options {
            match option.as_str() {
                "ro" => flags |= MsFlags::MS_RDONLY,
                "rw" => {}
                "bind" => flags |= MsFlags::MS_BIND,
                "rbind" => flags |= MsFlags::MS_BIND | MsFlags::MS_REC,
                _ => data.push(relative(option)?),
            }
        }
        let data = data.join(",");
        mount(Some(source.as_str()), target, Some(r#type.as_str()), flags, Some(data.as_str()))?;
    }
    Ok(())
}

/// Makes the paths of the layers relative to their common directory, since all mount options together must fit into one
/// page.
fn relative(option: &str) -> nix::Result<String> {
    let Some(layers) = option.strip_prefix("lowerdir=") else {
        return Ok(option.to_owned());
    };
    let layers: Vec<&Path> = layers.split(':').map(Path::new).collect();
    // `…/snapshots/<number>/fs`
    let Some(common) = layers[0]
        .ancestors()
        .nth(2)
        .filter(|common| common.parent().is_some() && layers.iter().all(|layer| layer.starts_with(common)))
    else {
        return Ok(option.to_owned());
    };
    nix::unistd::chdir(common)?;
    let names: Vec<_> = layers.iter().filter_map(|layer| layer.strip_prefix(common).ok()?.to_str()).collect();
    Ok(format!("lowerdir={}", names.join(":")))
}

pub(super) fn read_accounts(root: &Path) -> Result<Accounts, Error> {
    let read = |path: &str| read_beneath(root, path).map_err(Error::io("read from the image", path));
    Ok(Accounts { passwd: read("etc/passwd")?, group: read("etc/group")? })
}

/// Reads a file of the image. Links cannot lead out of the image.
fn read_beneath(root: &Path, path: &str) -> io::Result<String> {
    let directory = File::open(root)?;
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let file = match openat2(&directory, path, how) {
        Ok(file) => File::from(file),
        Err(nix::Error::ENOENT | nix::Error::ENOTDIR | nix::Error::ELOOP) => return Ok(String::new()),
        Err(errno) => return Err(errno.into()),
    };
    if !file.metadata()?.is_file() {
        return Ok(String::new());
    }
    // The file is opened for reading only now, since to open a device that a container has made can have effects.
    let file = File::open(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    let mut bytes = Vec::new();
    file.take(ACCOUNTS_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
