//! Describes this runtime and the containers in it to users.
//!
//! The description of a container comes from its saved OCI specification, so it also holds for one that an earlier version has created.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use oci_spec::runtime::{Linux, LinuxNamespaceType, Mount};

use super::Containerd;
use super::record::SavedSpec;
use crate::runtime::{CgroupSupport, Config, oci_runtime};
use crate::{Error, logs};

/// The programs and the features of the kernel with which containers run.
#[derive(Debug, Clone)]
pub struct RuntimeInfo {
    pub config: Config,
    pub snapshotter: String,
    /// The program for `--init`, if there is one.
    pub init: Option<PathBuf>,
    pub has_apparmor: bool,
    pub has_selinux: bool,
    pub cgroups: CgroupSupport,
}

/// A part is empty if the program does not tell it.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ProgramVersion {
    pub version: String,
    pub commit: String,
}

/// The settings of a container that depend on the machine.
#[derive(Debug)]
pub struct AppliedSettings {
    pub apparmor_profile: Option<String>,
    pub process_label: Option<String>,
    pub mount_label: Option<String>,
    pub has_cgroup_namespace: bool,
    pub masked_paths: Option<Vec<PathBuf>>,
    pub read_only_paths: Option<Vec<PathBuf>>,
    /// The source of each mount, by its target.
    pub sources: BTreeMap<PathBuf, PathBuf>,
    /// The file with the latest output, if there is one.
    pub log_file: Option<PathBuf>,
}

impl RuntimeInfo {
    pub fn oci_runtime(&self) -> PathBuf {
        crate::program::locate(self.settled_runtime())
    }

    fn settled_runtime(&self) -> &Path {
        self.config.runtime_binary.as_deref().expect("it was settled at the start")
    }

    /// Such as `runc` or `crun`.
    pub fn oci_runtime_name(&self) -> &str {
        self.settled_runtime().file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Asks the program each time, since it may be upgraded while swarmd runs.
    pub async fn oci_runtime_version(&self) -> ProgramVersion {
        ProgramVersion::parse(&oci_runtime::version_text(&self.oci_runtime()).await)
    }
}

impl ProgramVersion {
    fn parse(output: &str) -> Self {
        let after = |word: &str| {
            let rest = output.lines().find_map(|line| Some(line.split_once(word)?.1));
            rest.unwrap_or_default().trim().to_owned()
        };
        Self { version: after(" version "), commit: after("commit:") }
    }
}

impl Containerd {
    pub fn info(&self) -> RuntimeInfo {
        RuntimeInfo {
            config: Config::clone(&self.config),
            snapshotter: self.snapshotter.clone(),
            init: self.specs.init_program().ok(),
            has_apparmor: self.specs.apparmor.is_usable(),
            has_selinux: self.specs.selinux.confines(),
            cgroups: self.specs.cgroups.support(),
        }
    }

    pub async fn applied_settings(&self, id: &str) -> Result<AppliedSettings, Error> {
        let container = self.inventory.existing(id).await?;
        let spec = SavedSpec::of(&container);
        let paths = |of: fn(&Linux) -> &Option<Vec<String>>| {
            Some(of(spec.linux()?).as_ref()?.iter().map(PathBuf::from).collect())
        };
        let source =
            |mount: &Mount| (mount.destination().clone(), mount.source().clone().unwrap_or_default());
        Ok(AppliedSettings {
            apparmor_profile: spec.process().and_then(|process| process.apparmor_profile().clone()),
            process_label: spec.process().and_then(|process| process.selinux_label().clone()),
            mount_label: spec.linux().and_then(|linux| linux.mount_label().clone()),
            has_cgroup_namespace: spec.namespace(LinuxNamespaceType::Cgroup).is_some(),
            masked_paths: paths(Linux::masked_paths),
            read_only_paths: paths(Linux::readonly_paths),
            sources: spec.mounts().iter().map(source).collect(),
            log_file: Some(logs::current_file(&self.config.log_dir(id))).filter(|file| file.exists()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runc_and_crun_tell_their_versions() {
        for (output, version, commit) in [
            ("runc version 1.1.5+ds1\ncommit: 1.1.5+ds1-1\nspec: 1.0.2-dev\n", "1.1.5+ds1", "1.1.5+ds1-1"),
            ("crun version 1.21\ncommit: 10269840\nrundir: /run/crun\n", "1.21", "10269840"),
            ("usage: other", "", ""),
        ] {
            assert_eq!(
                ProgramVersion::parse(output),
                ProgramVersion { version: version.into(), commit: commit.into() }
            );
        }
    }
}
