//! Finds out what the kernel's cgroups support, whether a container ran out of memory, and removes its groups.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::spec::Node;
use super::{CgroupSupport, Controller, DEFAULT_CGROUP_PARENT};
use crate::Error;

/// The number of checks whether a killed process has left its group, and the pause between them.
const ROUNDS: u32 = 50;
const ROUND: Duration = Duration::from_millis(20);

#[derive(Debug, Clone)]
pub(super) struct Cgroups {
    /// The parent of all containers' groups.
    parent: String,
    /// The mount points of all hierarchies.
    roots: Vec<PathBuf>,
    /// The hierarchy that accounts memory: a separate one in version 1, the only one in version 2.
    memory: Option<PathBuf>,
    /// The hierarchies that have controllers, each with its mount options. In version 1, these name the controllers.
    controllers: Vec<(PathBuf, String)>,
    unified: bool,
    missing: Vec<Controller>,
}

impl Cgroups {
    pub(super) fn detect(parent: &str) -> Self {
        Self::from_mounts(parent, &std::fs::read_to_string("/proc/self/mounts").unwrap_or_default())
    }

    fn from_mounts(parent: &str, mounts: &str) -> Self {
        let mounts = mounts.lines().filter_map(|line| {
            let fields: Vec<&str> = line.split(' ').collect();
            Some((*fields.get(1)?, *fields.get(2)?, *fields.get(3)?))
        });
        let (mut roots, mut memory, mut second) = (Vec::new(), None, None);
        let (mut available, mut controllers) = (Vec::new(), Vec::new());
        for (path, kind, options) in mounts.filter(|(_, kind, _)| matches!(*kind, "cgroup" | "cgroup2")) {
            roots.push(PathBuf::from(path));
            if kind == "cgroup2" {
                second = Some(path.into());
                continue;
            }
            controllers.push((path.into(), options.to_owned()));
            let mounted = named_in(options);
            if mounted.contains(&Controller::Memory) {
                memory = Some(path.into());
            }
            available.extend(mounted);
        }
        // If both versions are mounted (hybrid mode), version 1 has the controllers.
        let only: Option<&PathBuf> = second.as_ref().filter(|_| available.is_empty());
        if let Some(root) = only {
            available =
                named_in(&std::fs::read_to_string(root.join("cgroup.controllers")).unwrap_or_default());
            memory = Some(root.clone());
            controllers = vec![(root.clone(), String::new())];
        }
        let unified = only.is_some();
        let missing =
            Controller::ALL.into_iter().filter(|controller| !available.contains(controller)).collect();
        let parent = parent.trim_end_matches('/').to_owned();
        Self { parent, roots, controllers, memory, unified, missing }
    }

    pub(super) fn missing(&self) -> Vec<Controller> {
        self.missing.clone()
    }

    /// The group of a container, in each hierarchy.
    pub(super) fn group(&self, id: &str) -> String {
        format!("{}/{id}", self.parent)
    }

    /// A container that was started before swarmd had a cgroup from systemd stays below the default parent.
    fn path(&self, root: &Path, id: &str) -> PathBuf {
        let [own, default] = [&self.parent, DEFAULT_CGROUP_PARENT]
            .map(|parent| root.join(parent.trim_start_matches('/')).join(id));
        if !own.exists() && default.exists() { default } else { own }
    }

    /// Reads a file of a container's group, in the hierarchy that has it.
    pub(super) fn read(&self, id: &str, file: &str) -> Option<String> {
        let root = self.hierarchy(file.split('.').next()?)?;
        let read = |parent: &str| {
            std::fs::read_to_string(root.join(parent.trim_start_matches('/')).join(id).join(file))
        };
        read(&self.parent).or_else(|_| read(DEFAULT_CGROUP_PARENT)).ok()
    }

    /// The file that freezes a container's group. `None` if the node has no freezer.
    pub(super) fn freezer_file(&self, id: &str) -> Option<PathBuf> {
        let file = if self.unified { "cgroup.freeze" } else { "freezer.state" };
        Some(self.path(self.hierarchy("freezer")?, id).join(file))
    }

    /// Moves a process to an existing group. With version 1, it stays where it is.
    pub(super) fn move_process(&self, pid: u32, group: &str) -> io::Result<()> {
        let Some((root, _)) = self.controllers.first().filter(|_| self.unified) else { return Ok(()) };
        std::fs::write(root.join(group.trim_start_matches('/')).join("cgroup.procs"), pid.to_string())
    }

    fn hierarchy(&self, controller: &str) -> Option<&Path> {
        let has_it = |options: &str| self.unified || options.split(',').any(|name| name == controller);
        self.controllers.iter().find(|(_, options)| has_it(options)).map(|(root, _)| root.as_path())
    }

    pub(super) fn node(&self) -> Node {
        let cpus = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
        let open_files = getrlimit(Resource::RLIMIT_NOFILE).map_or(1024, |(_, hard)| hard);
        Node {
            cpus,
            swap_accounting: self.swap_accounting(),
            unified: self.unified,
            missing: self.missing(),
            open_files,
        }
    }

    pub(super) fn support(&self) -> CgroupSupport {
        let has_any = |files: &[&str]| {
            self.controllers.iter().any(|(root, _)| files.iter().any(|file| root.join(file).exists()))
        };
        CgroupSupport {
            is_v2: self.unified,
            missing: self.missing(),
            swap: self.swap_accounting(),
            io_limits: has_any(&["blkio.throttle.read_bps_device", "io.stat"]),
            // The root has no weight, but other files of the schedulers that obey weights.
            io_weights: has_any(&["blkio.weight", "blkio.bfq.io_serviced", "io.cost.qos"]),
        }
    }

    fn swap_accounting(&self) -> bool {
        match (&self.memory, self.unified) {
            (Some(root), false) => root.join("memory.memsw.limit_in_bytes").exists(),
            // Only the children of the root group have this file.
            (Some(_), true) => self.any_child_has("memory.swap.max"),
            (None, _) => false,
        }
    }

    fn any_child_has(&self, file: &str) -> bool {
        let entries = self.memory.iter().filter_map(|root| std::fs::read_dir(root).ok()).flatten().flatten();
        entries.into_iter().any(|entry| entry.path().join(file).exists())
    }

    /// Returns whether the kernel has killed a process of the container for lack of memory. It is false if its group
    /// does not exist any more.
    pub(super) fn oom_killed(&self, id: &str) -> bool {
        let file = if self.unified { "memory.events" } else { "memory.oom_control" };
        let path = self.memory.as_ref().map(|root| self.path(root, id).join(file));
        let text = path.and_then(|path| std::fs::read_to_string(path).ok()).unwrap_or_default();
        text.lines().filter_map(|line| line.strip_prefix("oom_kill ")).any(|count| count.trim() != "0")
    }

    /// Kills all processes in the container's group, and removes the group from all hierarchies. Usually the OCI
    /// runtime has done that. If it was killed after it created the group and before it saved the container, no other
    /// program knows the group.
    pub(super) async fn remove(&self, id: &str) -> Result<(), Error> {
        for path in self.roots.iter().map(|root| self.path(root, id)).filter(|path| path.exists()) {
            remove(&path).await.map_err(Error::io("remove", path))?;
        }
        Ok(())
    }
}

/// The controllers in the options of a mount, or in the list of a unified hierarchy.
fn named_in(list: &str) -> Vec<Controller> {
    let is_named =
        |controller: &Controller| list.split([',', ' ', '\n']).any(|word| word == controller.name());
    Controller::ALL.into_iter().filter(is_named).collect()
}

async fn remove(path: &Path) -> io::Result<()> {
    let mut rounds = 0;
    loop {
        match remove_once(path) {
            // A killed process leaves its group some time later.
            Err(error) if error.raw_os_error() == Some(Errno::EBUSY as i32) && rounds < ROUNDS => rounds += 1,
            result => return result,
        }
        tokio::time::sleep(ROUND).await;
    }
}

/// Removes the children first, since the kernel refuses to remove a group that has any.
fn remove_once(path: &Path) -> io::Result<()> {
    let gone = |error: io::Error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) };
    let entries = match std::fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) => return gone(error),
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_once(&entry.path())?;
        }
    }
    let processes = std::fs::read_to_string(path.join("cgroup.procs")).unwrap_or_default();
    for pid in processes.lines().filter_map(|line| line.parse().ok()) {
        // An error means that the process has ended.
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
    std::fs::remove_dir(path).or_else(gone)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_memory_controller_is_found() {
        let hybrid = "cgroup /cg/cpu cgroup rw,cpu 0 0\ncgroup /cg/memory cgroup rw,memory 0 0\n\
                      cgroup2 /cg/unified cgroup2 rw 0 0\n";
        let found = Cgroups::from_mounts("/swarmd", hybrid);
        assert_eq!((found.memory.as_deref(), found.unified), (Some(Path::new("/cg/memory")), false));
        let found = Cgroups::from_mounts("/swarmd/", "cgroup2 /sys/fs/cgroup cgroup2 rw 0 0\n");
        assert_eq!((found.memory.as_deref(), found.unified), (Some(Path::new("/sys/fs/cgroup")), true));
    }

    #[test]
    fn missing_controllers_are_found_with_both_versions() {
        let hybrid = "cgroup /cg/cpu cgroup rw,cpu,cpuset 0 0\ncgroup2 /cg/unified cgroup2 rw 0 0\n";
        let found = Cgroups::from_mounts("/swarmd", hybrid);
        assert_eq!((found.missing(), found.unified), (vec![Controller::Memory, Controller::Pids], false));
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("cgroup.controllers"), "cpuset cpu io pids\n").unwrap();
        let found =
            Cgroups::from_mounts("/swarmd", &format!("cgroup2 {} cgroup2 rw 0 0", root.path().display()));
        assert_eq!((found.missing(), found.unified), (vec![Controller::Memory], true));
    }

    #[tokio::test]
    async fn a_group_is_removed_with_its_processes() {
        let cgroups = Cgroups::detect(&format!("/swarmd-test-{}", std::process::id()));
        let paths = cgroups.roots.iter().map(|root| cgroups.path(root, "left"));
        // A group of the cpuset hierarchy accepts processes only after it was configured.
        let paths: Vec<_> = paths.filter(|path| !path.starts_with("/sys/fs/cgroup/cpuset")).collect();
        assert!(!paths.is_empty(), "no cgroups are mounted");
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        for path in &paths {
            std::fs::create_dir_all(path.join("within")).unwrap();
            std::fs::write(path.join("within/cgroup.procs"), child.id().to_string()).unwrap();
        }
        // Reaps the child, as init does for orphans.
        let reaped = std::thread::spawn(move || child.wait());
        cgroups.remove("left").await.unwrap();
        assert!(!reaped.join().unwrap().unwrap().success());
        assert!(paths.iter().all(|path| !path.exists()));
        cgroups.remove("left").await.unwrap();
        paths.iter().for_each(|path| std::fs::remove_dir(path.parent().unwrap()).unwrap());
    }
}
