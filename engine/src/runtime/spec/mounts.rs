//! Determines the mounts of a container: Docker's defaults, the generated files, and those of its settings.

use std::collections::HashSet;
use std::path::{Component, Path, PathBuf};

use oci_spec::runtime as oci;
use rustix::fs::{StatVfsMountFlags, statvfs};

use super::kernel;
use super::process::INIT_PATH;
use crate::Error;
use crate::runtime::{
    BindOptions, ContainerConfig, Mount, MountKind, Propagation, SharedMemory, TmpfsOptions,
};

/// The first kernel that can make a whole tree of mounts read-only.
const RECURSIVE_READ_ONLY: kernel::Version = (5, 12);
/// The flags of a mount that forbid something, with their options. The last is `ST_NOSYMFOLLOW`.
const RESTRICTIONS: [(StatVfsMountFlags, &str); 5] = [
    (StatVfsMountFlags::RDONLY, "ro"),
    (StatVfsMountFlags::NOSUID, "nosuid"),
    (StatVfsMountFlags::NODEV, "nodev"),
    (StatVfsMountFlags::NOEXEC, "noexec"),
    (StatVfsMountFlags::from_bits_retain(0x2000), "nosymfollow"),
];

/// A mount with a known source: that of a volume, a secret or a generated file.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct BindMount {
    pub target: PathBuf,
    pub source: PathBuf,
    pub options: Vec<&'static str>,
}

impl ContainerConfig {
    /// The mount option with the size of `/dev/shm`.
    pub(in crate::runtime) fn shm_size_option(&self) -> String {
        self.shm_bytes.map_or("size=65536k".to_owned(), |bytes| format!("size={bytes}"))
    }
}

pub(super) fn oci_mount(
    target: impl Into<PathBuf>,
    kind: &str,
    source: impl Into<PathBuf>,
    options: &[impl ToString],
) -> oci::Mount {
    let mut mount = oci::Mount::default();
    mount
        .set_destination(target.into())
        .set_typ(Some(kind.to_owned()))
        .set_source(Some(source.into()))
        .set_options(Some(options.iter().map(ToString::to_string).collect()));
    mount
}

/// Sorts mounts so that a directory hides nothing that was mounted below it.
pub(super) fn sort_parents_first(mounts: &mut [oci::Mount]) {
    mounts.sort_by_key(|mount| mount.destination().components().count());
}

/// The file systems of the kernel and tmpfs. Parents come before their children.
fn defaults(config: &ContainerConfig) -> Vec<oci::Mount> {
    let access = if config.privileged { "rw" } else { "ro" };
    let cgroup_access = if config.writable_cgroups.unwrap_or(config.privileged) { "rw" } else { "ro" };
    let size = config.shm_size_option();
    let ipc = match config.host_ipc {
        true => ["/dev/mqueue", "/dev/shm"]
            .into_iter()
            .filter(|path| Path::new(path).exists())
            .map(|path| BindMount::new(path.into(), path.into(), false).to_oci())
            .collect(),
        false => {
            let is_private = config.shared_memory == SharedMemory::Private && config.ipc_of.is_none();
            let shm =
                oci_mount("/dev/shm", "tmpfs", "shm", &["nosuid", "noexec", "nodev", "mode=1777", &size]);
            let queues = oci_mount("/dev/mqueue", "mqueue", "mqueue", &["nosuid", "noexec", "nodev"]);
            Vec::from_iter([queues].into_iter().chain(is_private.then_some(shm)))
        }
    };
    let mut mounts = vec![
        oci_mount("/proc", "proc", "proc", &["nosuid", "noexec", "nodev"]),
        oci_mount("/dev", "tmpfs", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        oci_mount(
            "/dev/pts",
            "devpts",
            "devpts",
            &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
        ),
        oci_mount("/sys", "sysfs", "sysfs", &["nosuid", "noexec", "nodev", access]),
        // OCI runtimes use "cgroup" for both versions.
        oci_mount("/sys/fs/cgroup", "cgroup", "cgroup", &[cgroup_access, "nosuid", "noexec", "nodev"]),
    ];
    mounts.extend(ipc);
    mounts
}

/// All mounts of a container. A mount of the user replaces a `generated` one with the same target.
pub(super) fn all(
    config: &ContainerConfig,
    provided: Vec<BindMount>,
    generated: Vec<BindMount>,
    init: Option<PathBuf>,
) -> Result<Vec<oci::Mount>, Error> {
    let wanted = &config.mounts;
    let targets = checked_targets(config)?;
    let taken = |target: &Path| targets.contains(target);
    let binds = generated.into_iter().filter(|bind| !taken(&bind.target)).chain(provided);
    let mut own = Vec::from_iter(binds.map(|bind| bind.to_oci()));
    for mount in wanted {
        own.extend(mounted(mount)?);
    }
    own.extend(
        init.map(|source| {
            BindMount { target: INIT_PATH.into(), source, options: vec!["bind", "ro"] }.to_oci()
        }),
    );
    sort_parents_first(&mut own);
    Ok(defaults(config).into_iter().filter(|mount| !taken(mount.destination())).chain(own).collect())
}

impl BindMount {
    /// A private mount of `source` and of the mounts below it.
    pub(crate) fn new(source: PathBuf, target: PathBuf, read_only: bool) -> Self {
        let options = ["rbind", "rprivate"].into_iter().chain(read_only.then_some("ro")).collect();
        Self { target, source, options }
    }

    /// The options repeat the restrictions of the source: OCI runtimes remount it, which clears each flag that is not named.
    fn to_oci(&self) -> oci::Mount {
        let flags = statvfs(&self.source).map_or(StatVfsMountFlags::empty(), |status| status.f_flag);
        let inherited = RESTRICTIONS
            .iter()
            .filter(|(flag, option)| flags.contains(*flag) && !self.options.contains(option));
        let options = Vec::from_iter(self.options.iter().chain(inherited.map(|(_, option)| option)));
        oci_mount(&self.target, "bind", &self.source, &options)
    }
}

/// The propagation that the container's root needs, so that mounts pass as its bind mounts allow. crun makes it private by default.
pub(super) fn root_propagation(config: &ContainerConfig) -> Option<Propagation> {
    use Propagation::{RShared, RSlave, Shared, Slave};
    let has = |wanted: [Propagation; 2]| {
        let mut kinds = config.mounts.iter().map(|mount| &mount.kind);
        kinds.any(|kind| matches!(kind, MountKind::Bind { propagation, .. } if wanted.contains(propagation)))
    };
    has([Shared, RShared]).then_some(RShared).or_else(|| has([Slave, RSlave]).then_some(RSlave))
}

fn checked_targets(config: &ContainerConfig) -> Result<HashSet<&Path>, Error> {
    let mut targets = HashSet::new();
    let of_secrets = config.secret_files.iter().map(|file| &file.target);
    for target in config.mounts.iter().map(|mount| &mount.target).chain(of_secrets) {
        let shown = target.display();
        if !target.is_absolute() || target.components().any(|part| part == Component::ParentDir) {
            return Err(Error::config("mount target", format!("{shown}: mount path must be absolute")));
        }
        if target == Path::new("/") {
            return Err(Error::config(
                "mount target",
                "destination can't be '/': mount on a directory below it",
            ));
        }
        if !targets.insert(target.as_path()) {
            return Err(Error::config("mount target", format!("Duplicate mount point: {shown}")));
        }
    }
    Ok(targets)
}

/// `None` for a volume and for a bind mount of files only, which are among the mounts with a known source.
fn mounted(mount: &Mount) -> Result<Option<oci::Mount>, Error> {
    match &mount.kind {
        MountKind::Volume { .. } | MountKind::Bind { options: BindOptions { files_only: true, .. }, .. } => {
            Ok(None)
        }
        MountKind::Tmpfs(options) => Ok(Some(tmpfs(mount, options))),
        MountKind::Bind { source, propagation, recursive, options: given } => {
            if !source.is_absolute() {
                let reason = format!("{} is not an absolute path", source.display());
                return Err(Error::config("bind source", reason));
            }
            if !source.exists() {
                return Err(Error::BindSource(source.clone()));
            }
            let bind = if *recursive { "rbind" } else { "bind" };
            let mut options = vec![bind, propagation.as_str()];
            options.extend(mount.read_only.then_some("ro"));
            if mount.read_only
                && *recursive
                && protects_submounts(given.read_only_recursive, kernel::version())?
            {
                options.push("rro");
            }
            let bound = BindMount { target: mount.target.clone(), source: source.clone(), options };
            Ok(Some(bound.to_oci()))
        }
    }
}

fn protects_submounts(wanted: Option<bool>, kernel: kernel::Version) -> Result<bool, Error> {
    let is_possible = kernel >= RECURSIVE_READ_ONLY;
    if wanted == Some(true) && !is_possible {
        return Err(Error::config(
            "bind-recursive",
            "readonly needs Linux 5.12 on this node; use writable or disabled",
        ));
    }
    Ok(wanted.unwrap_or(is_possible))
}

impl TmpfsOptions {
    /// A mode among the further options counts, as it does for the kernel.
    pub(in crate::runtime) fn effective_mode(&self) -> u32 {
        let octal = |option: &String| u32::from_str_radix(option.strip_prefix("mode=")?, 8).ok();
        self.options.iter().rev().find_map(octal).or(self.mode).unwrap_or(0o1777)
    }
}

fn tmpfs(mount: &Mount, given: &TmpfsOptions) -> oci::Mount {
    let mut options: Vec<String> = ["noexec", "nosuid", "nodev"].map(str::to_owned).into();
    if let Some(bytes) = given.size_bytes {
        options.push(format!("size={bytes}"));
    }
    options.push(format!("mode={:o}", given.effective_mode()));
    for option in &given.options {
        // An option such as `exec` removes its opposite, `noexec`.
        options.retain(|present| present.strip_prefix("no") != Some(option));
        options.push(option.clone());
    }
    if mount.read_only {
        options.push("ro".to_owned());
    }
    oci_mount(&mount.target, "tmpfs", "tmpfs", &options)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tmpfs_at(target: &str) -> Mount {
        Mount {
            target: target.into(),
            read_only: false,
            kind: MountKind::Tmpfs(TmpfsOptions { options: vec!["exec".into()], ..TmpfsOptions::default() }),
        }
    }

    fn with(mounts: &[Mount]) -> ContainerConfig {
        ContainerConfig { mounts: mounts.to_vec(), ..ContainerConfig::default() }
    }

    fn targets(wanted: &[Mount]) -> Vec<String> {
        let hosts = BindMount { target: "/etc/hosts".into(), source: "/x".into(), options: vec!["bind"] };
        let mounts = all(&with(wanted), Vec::new(), vec![hosts], None).unwrap();
        mounts.iter().map(|mount| mount.destination().display().to_string()).collect()
    }

    #[test]
    fn user_mounts_replace_defaults_and_parents_come_first() {
        let found =
            targets(&[tmpfs_at("/a/b"), tmpfs_at("/a"), tmpfs_at("/etc/hosts"), tmpfs_at("/dev/shm")]);
        assert_eq!(found.iter().filter(|target| *target == "/dev/shm").count(), 1);
        assert_eq!(found.iter().filter(|target| *target == "/etc/hosts").count(), 1);
        let position = |wanted: &str| found.iter().position(|target| target == wanted).unwrap();
        assert!(position("/a") < position("/a/b"));
    }

    #[test]
    fn invalid_mounts_are_refused() {
        let all = |wanted: &[Mount]| all(&with(wanted), Vec::new(), Vec::new(), None);
        for target in ["a", "/", "/a/../b"] {
            assert!(all(&[tmpfs_at(target)]).is_err(), "{target}");
        }
        assert!(all(&[tmpfs_at("/a"), tmpfs_at("/a")]).is_err());
        let kind = MountKind::Bind {
            source: "/nonexistent/x".into(),
            propagation: Default::default(),
            recursive: true,
            options: Default::default(),
        };
        let bind = Mount { target: "/b".into(), read_only: true, kind };
        let error = all(&[bind]).unwrap_err();
        assert_eq!(error.to_string(), "bind source path does not exist: /nonexistent/x");
    }

    #[test]
    fn an_old_kernel_leaves_submounts_writable_unless_that_is_forbidden() {
        let outcomes =
            |kernel| [None, Some(false), Some(true)].map(|wanted| protects_submounts(wanted, kernel).ok());
        assert_eq!(outcomes((5, 10)), [Some(false), Some(false), None]);
        assert_eq!(outcomes((6, 1)), [Some(true), Some(false), Some(true)]);
    }

    #[test]
    fn tmpfs_options_replace_their_opposites() {
        let value = mounted(&tmpfs_at("/a")).unwrap().unwrap();
        assert_eq!(value.options().as_deref().unwrap(), ["nosuid", "nodev", "mode=1777", "exec"]);
    }
}
