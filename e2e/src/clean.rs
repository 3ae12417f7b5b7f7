//! Removes every trace of a lab, whatever state it was left in.
//!
//! The lab's name is enough to find everything. So a lab can be removed by its own process, by a later run if
//! that process was killed (`sweep`), or by hand. Removing a lab twice does no harm.
//!
//! Invariant: nothing is touched whose name or path is not the lab's.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use linux_keyutils::{KeyRing, KeyRingIdentifier};
use nix::mount::{MntFlags, umount2};

use crate::command::run;
use crate::process;

/// The folder that holds the labs' folders. It is on disk, not on a tmpfs, because the benchmarks have to
/// include fsync. It is short because the path of a unix socket has at most 107 bytes.
const LABS: &str = "/var/tmp";
const PREFIX: &str = "e2e-";
const NETNS: &str = "/run/netns";

/// Creates a lab's folder, whose unique name is also the name of the lab.
pub(crate) fn create_folder() -> PathBuf {
    let folder = tempfile::Builder::new().prefix(PREFIX).rand_bytes(5).tempdir_in(LABS);
    let folder = folder.unwrap_or_else(|error| panic!("cannot make a folder in {LABS}: {error}")).keep();
    let pid = std::process::id() as i32;
    write_owner(&folder, &format!("{pid} {}", process::start_time(pid).unwrap_or_default()));
    folder
}

/// Marks the lab as one that stays when its process ends.
pub(crate) fn mark_kept(folder: &Path) {
    write_owner(folder, "kept");
}

fn write_owner(folder: &Path, owner: &str) {
    let file = folder.join("owner");
    fs::write(&file, owner).unwrap_or_else(|error| panic!("cannot write {}: {error}", file.display()));
}

/// Removes the labs whose process ended without cleaning up.
pub fn sweep() {
    for entry in lab_folders() {
        // The lock is held until the lab is gone, so that only one of several concurrent runs removes it.
        let Ok(owner) = File::open(entry.path().join("owner")) else { continue };
        if owner.try_lock().is_ok() && is_orphaned(&entry.path()) {
            remove(&entry.file_name().to_string_lossy());
        }
    }
}

fn lab_folders() -> impl Iterator<Item = fs::DirEntry> {
    let entries = fs::read_dir(LABS).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX))
}

/// Returns whether the lab's process is gone. A folder without a readable owner is one that is just being
/// created.
fn is_orphaned(folder: &Path) -> bool {
    let Ok(owner) = fs::read_to_string(folder.join("owner")) else { return false };
    let Some((pid, started)) = owner.split_once(' ') else { return false };
    let (Ok(pid), Ok(started)) = (pid.parse(), started.parse::<u64>()) else { return false };
    process::start_time(pid) != Some(started)
}

/// Removes the lab `name`.
pub fn remove(name: &str) {
    assert!(name.starts_with(PREFIX) && !name.contains('/'), "{name} is no name of a lab");
    let folder = Path::new(LABS).join(name);

    thaw_disks(&folder);
    kill(name, &folder);
    unmount_below(&folder);
    process::remove_cgroups(name);
    remove_namespaces(name);
    if let Err(error) = fs::remove_dir_all(&folder) {
        assert!(error.kind() == std::io::ErrorKind::NotFound, "cannot remove {}: {error}", folder.display());
    }
}

/// A story that was killed may have left a disk stalled, and a process that waits for it cannot be killed.
fn thaw_disks(folder: &Path) {
    let is_disk = |mount: &&PathBuf| mount.ends_with("data") && mount.with_file_name("disk.img").exists();
    for mount in mounts_below(folder).iter().filter(is_disk) {
        let _ = run("fsfreeze", &["--unfreeze", &mount.display().to_string()]);
    }
}

/// Kills the processes that run in `folder` (of the lab or of one host) and in the cgroup. Daemons go before
/// containers, so that no daemon restarts a container that was just killed.
pub(crate) fn kill(cgroup: &str, folder: &Path) {
    let path = format!("{}/", folder.display());
    process::kill_all(&path, || process::with_command_line(&path));
    process::thaw(cgroup);
    process::kill_all(cgroup, || process::in_cgroup(cgroup));
    remove_shim_leftovers(folder);
    remove_keys(folder);
}

/// Removes the keys that managers with autolock keep in the kernel's keyring, under the ids of their machines.
fn remove_keys(folder: &Path) {
    let Ok(keyring) = KeyRing::from_special_id(KeyRingIdentifier::User, false) else { return };
    let hosts = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    for host in hosts.chain([folder.to_owned()]) {
        let Ok(machine) = fs::read_to_string(host.join("run/machine-id")) else { continue };
        let _ = keyring.search(&format!("swarmd:{machine}")).and_then(|key| key.invalidate());
    }
}

/// Removes what a killed shim leaves outside of the lab: its socket, and the state of runc in
/// `/run/containerd`.
fn remove_shim_leftovers(folder: &Path) {
    // The shims of containerd 2 have their address in a JSON file.
    let files = r".*/io\.containerd\.runtime\.v2\.task/[^/]*/[^/]*/\(address\|bootstrap\.json\)";
    let found = run("find", &[&folder.display().to_string(), "-regex", files]);
    for address in found.stdout.lines().map(Path::new) {
        let socket = fs::read_to_string(address).unwrap_or_default();
        if let Some(socket) = socket.split('"').find_map(|part| part.trim().strip_prefix("unix://")) {
            let _ = fs::remove_file(socket);
        }
        let mut parts = address.components().rev().skip(1).map(|part| part.as_os_str().to_owned());
        if let (Some(id), Some(namespace)) = (parts.next(), parts.next()) {
            let _ = fs::remove_dir_all(Path::new("/run/containerd/runc").join(namespace).join(id));
        }
    }
}

/// Unmounts every mount below `folder`, the innermost first.
pub(crate) fn unmount_below(folder: &Path) {
    for mount in mounts_below(folder).iter().rev() {
        // An error means that the mount went away together with the one that it was on.
        let _ = umount2(mount, MntFlags::MNT_DETACH);
    }
}

/// Unmounts what any lab has mounted. This is only for a new mount namespace, which has copies of those mounts.
pub(crate) fn unmount_all_labs() {
    lab_folders().for_each(|lab| unmount_below(&lab.path()));
}

/// Returns the mount points below `folder` in the mount namespace of this thread.
pub(crate) fn mounts_below(folder: &Path) -> Vec<PathBuf> {
    let table = fs::read_to_string("/proc/thread-self/mountinfo").unwrap_or_default();
    let points = table.lines().filter_map(|line| line.split(' ').nth(4));
    let points = points.map(|point| PathBuf::from(point.replace("\\040", " ")));
    points.filter(|point| point.starts_with(folder) && point != folder).collect()
}

fn remove_namespaces(name: &str) {
    let entries = fs::read_dir(NETNS).into_iter().flatten().flatten();
    let prefix = format!("{name}-");
    for entry in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix)) {
        run("ip", &["netns", "delete", &entry.file_name().to_string_lossy()]).ok();
    }
}

pub(crate) fn namespace_path(name: &str) -> PathBuf {
    Path::new(NETNS).join(name)
}
