//! Creates, enters and removes network namespaces. No other module changes the namespace of a thread.
//!
//! A bind mount on a file keeps a namespace alive. As with `ip netns`, the directory of the files is a shared mount
//! point of its own: unmounting a file here also unmounts its copies in other mount namespaces. Otherwise a namespace
//! would live on in every process that cloned the mounts while it existed.
//!
//! Invariant: a mounted file is a complete namespace, with its sysctls set. A file without a mount is a leftover.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::statfs::fstatfs;
use tokio::runtime::Runtime;

use super::sysctl::Sysctl;
use crate::key::Netns;
use crate::name;

/// `NSFS_MAGIC` of linux/magic.h.
const NSFS_MAGIC: i64 = 0x6e73_6673;

/// The threads that enter namespaces. They are reused, since starting one costs 0.6 ms of processor time and starting a
/// task takes twenty units of work. They have a runtime of their own that is never dropped, so that a program which hangs
/// on one of them does not delay the end of the process.
static THREADS: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder
        .thread_name("netns")
        .thread_stack_size(256 * 1024)
        .thread_keep_alive(Duration::from_secs(1))
        .build()
});

/// Creates `dir` and makes it a shared mount point, unless it is one.
pub fn prepare_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    match share(dir) {
        Err(Errno::EINVAL) => {}
        other => return other.map_err(io::Error::from),
    }
    // The directory is no mount point yet.
    mount(Some(dir), dir, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    Ok(share(dir)?)
}

fn share(dir: &Path) -> Result<(), Errno> {
    mount(None::<&str>, dir, None::<&str>, MsFlags::MS_SHARED | MsFlags::MS_REC, None::<&str>)
}

/// Undoes [`prepare_dir`], if no namespace is left in there.
pub fn remove_dir(dir: &Path) -> io::Result<()> {
    if fs::read_dir(dir)?.next().is_some() {
        return Ok(());
    }
    match umount2(dir, MntFlags::MNT_DETACH) {
        Ok(()) | Err(Errno::EINVAL) => fs::remove_dir(dir),
        Err(error) => Err(error.into()),
    }
}

/// The namespaces that have a file in `dir`. A file may be a leftover.
pub fn list(dir: &Path) -> io::Result<Vec<Netns>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        found.extend(entry?.file_name().to_str().and_then(name::parse_netns_file));
    }
    Ok(found)
}

/// Opens a namespace; `None` if there is no file, or only a leftover.
pub fn open(path: &Path) -> io::Result<Option<File>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    Ok(is_namespace(&file)?.then_some(file))
}

fn is_namespace(file: &File) -> io::Result<bool> {
    Ok(fstatfs(file)?.filesystem_type().0 == NSFS_MAGIC)
}

/// Creates a namespace with these sysctls and mounts it on `path`.
///
/// A thread does it, since a process with many threads cannot safely fork.
pub async fn create(path: &Path, sysctls: Vec<Sysctl>) -> io::Result<()> {
    let path = path.to_owned();
    on_thread(move || {
        unshare(CloneFlags::CLONE_NEWNET)?;
        for sysctl in sysctls {
            sysctl.write()?;
        }
        failpoint::reached("make the file of a namespace");
        File::options().create(true).append(true).open(&path)?;
        failpoint::reached("mount a namespace");
        // Not "self": only this thread is in the new namespace.
        mount(Some("/proc/thread-self/ns/net"), &path, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
        Ok(())
    })
    .await?
}

/// Removes a namespace or a leftover file; succeeds if there is neither. The kernel takes some milliseconds, so
/// another thread waits for it.
pub async fn remove(path: &Path) -> io::Result<()> {
    let path = path.to_owned();
    on_thread(move || unmount_and_unlink(&path)).await?
}

fn unmount_and_unlink(path: &Path) -> io::Result<()> {
    loop {
        match umount2(path, MntFlags::MNT_DETACH) {
            // A file can have several mounts on top of each other.
            Ok(()) => {}
            Err(Errno::EINVAL | Errno::ENOENT) => break,
            Err(error) => return Err(error.into()),
        }
    }
    failpoint::reached("remove the file of a namespace");
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Creates a namespace without a name. It ends when the file is closed.
pub async fn create_unnamed() -> io::Result<File> {
    on_thread(|| {
        unshare(CloneFlags::CLONE_NEWNET)?;
        File::open("/proc/thread-self/ns/net")
    })
    .await?
}

/// Runs `work` on a thread in `namespace` (`None`: the process's own). The thread enters the caller's tokio runtime, so
/// that `work` can register sockets.
pub async fn run_in<T: Send + 'static>(
    namespace: Option<&File>,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let namespace = namespace.map(File::try_clone).transpose()?;
    let runtime = tokio::runtime::Handle::current();
    on_thread(move || {
        if let Some(namespace) = namespace {
            setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET)?;
        }
        let _entered = runtime.enter();
        Ok(work())
    })
    .await?
}

/// Runs `work` on one of the [`THREADS`]. `work` may change the thread's namespace.
async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let threads = THREADS.as_ref().map_err(|error| io::Error::new(error.kind(), error.to_string()))?;
    let result = threads.spawn_blocking(move || {
        let _home = HomeNamespace(File::open("/proc/thread-self/ns/net")?);
        Ok(work())
    });
    result.await.map_err(|_| io::Error::other("the thread in the namespace panicked"))?
}

/// Returns the thread to this namespace when it is dropped, also after a panic.
struct HomeNamespace(File);

impl Drop for HomeNamespace {
    fn drop(&mut self) {
        if let Err(error) = setns(self.0.as_fd(), CloneFlags::CLONE_NEWNET) {
            // The thread would apply the next change of the host to a task. A new process repairs what is unfinished.
            tracing::error!(%error, "cannot return to the host's network namespace");
            std::process::abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    fn current() -> u64 {
        fs::metadata("/proc/thread-self/ns/net").unwrap().ino()
    }

    #[tokio::test]
    async fn threads_return_to_the_namespace_of_the_process() {
        let other = create_unnamed().await.unwrap();
        for _ in 0..20 {
            assert_eq!(run_in(Some(&other), current).await.unwrap(), other.metadata().unwrap().ino());
            assert_eq!(run_in(None, current).await.unwrap(), current());
        }
        run_in(Some(&other), || panic!("on purpose")).await.unwrap_err();
        assert_eq!(run_in(None, current).await.unwrap(), current());
    }
}
