//! Describes this runtime and the containers in it to users.
//!
//! The description of a container comes from its saved OCI specification, so it also holds for one that an earlier version has created.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use containerd_api::containers::Container;
use serde::Deserialize;
use tokio::process::Command;

use super::record::{Record, saved_spec};
use super::{Config, Containerd};
use crate::logs;
use crate::runtime::{CgroupSupport, ContainerConfig, Error, Mount, MountKind};

const VERSION_TIMEOUT: Duration = Duration::from_secs(5);

/// The programs and the features of the kernel with which containers run.
#[derive(Debug, Clone)]
pub struct RuntimeInfo {
    pub config: Config,
    pub snapshotter: String,
    /// The program for `--init`, if there is one.
    pub init: Option<PathBuf>,
    pub has_apparmor: bool,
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
    pub has_cgroup_namespace: bool,
    pub masked_paths: Option<Vec<PathBuf>>,
    pub read_only_paths: Option<Vec<PathBuf>>,
    /// The source of each mount, by its target.
    pub sources: BTreeMap<PathBuf, PathBuf>,
    /// The file with the latest output, if there is one.
    pub log_file: Option<PathBuf>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    hostname: String,
    process: ProcessSpec,
    mounts: Vec<MountSpec>,
    linux: LinuxSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ProcessSpec {
    args: Vec<String>,
    env: Vec<String>,
    terminal: bool,
    apparmor_profile: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MountSpec {
    destination: PathBuf,
    source: PathBuf,
    options: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LinuxSpec {
    namespaces: Vec<NamespaceSpec>,
    masked_paths: Option<Vec<PathBuf>>,
    readonly_paths: Option<Vec<PathBuf>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NamespaceSpec {
    r#type: String,
    path: PathBuf,
}

impl RuntimeInfo {
    pub fn oci_runtime(&self) -> &Path {
        self.config.runtime_binary.as_deref().expect("it was settled at the start")
    }

    /// Such as `runc` or `crun`.
    pub fn oci_runtime_name(&self) -> &str {
        self.oci_runtime().file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Asks the program each time, since it may be upgraded while swarmd runs.
    pub async fn oci_runtime_version(&self) -> ProgramVersion {
        let output = Command::new(self.oci_runtime()).arg("--version").kill_on_drop(true).output();
        let output = tokio::time::timeout(VERSION_TIMEOUT, output).await.ok().and_then(Result::ok);
        output
            .map(|output| ProgramVersion::parse(&String::from_utf8_lossy(&output.stdout)))
            .unwrap_or_default()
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
            config: self.config.clone(),
            snapshotter: self.snapshotter.clone(),
            init: self.init_program().ok(),
            has_apparmor: self.apparmor.is_usable(),
            cgroups: self.cgroups.support(),
        }
    }

    pub async fn applied_settings(&self, id: &str) -> Result<AppliedSettings, Error> {
        let container =
            self.container(id).await?.ok_or_else(|| Error::NoSuchContainer { id: id.to_owned() })?;
        let Spec { process, mounts, linux, .. } = saved_spec(&container);
        Ok(AppliedSettings {
            apparmor_profile: process.apparmor_profile,
            has_cgroup_namespace: linux.namespaces.iter().any(|namespace| namespace.r#type == "cgroup"),
            masked_paths: linux.masked_paths,
            read_only_paths: linux.readonly_paths,
            sources: mounts.into_iter().map(|mount| (mount.destination, mount.source)).collect(),
            log_file: Some(logs::current_file(&self.config.log_dir(id))).filter(|file| file.exists()),
        })
    }

    /// The settings of a container as users see them: `args` and `env` include those of the image, and volumes have their names.
    pub(super) fn shown_config(&self, container: &Container) -> ContainerConfig {
        let (Spec { hostname, process, mounts, linux }, record) =
            (saved_spec(container), Record::of(container));
        let netns = linux.namespaces.into_iter().find(|namespace| namespace.r#type == "network");
        let mut config = ContainerConfig {
            id: container.id.clone(),
            image: container.image.clone(),
            command: Vec::new(),
            args: process.args,
            env: process.env,
            tty: process.terminal,
            hostname,
            host_network: netns.is_none(),
            netns: netns.map(|namespace| namespace.path).unwrap_or_default(),
            labels: record.labels,
            open_stdin: record.open_stdin,
            log_driver: record.log_driver,
            log_options: record.log_options,
            ..record.task.map(|config| *config).unwrap_or_default()
        };
        for mount in mounts {
            self.name_volume(mount, &mut config.mounts);
        }
        config
    }

    /// The volumes that the image declares, and those without a name, are known only by their directories.
    fn name_volume(&self, mount: MountSpec, mounts: &mut Vec<Mount>) {
        let name = mount.source.parent().and_then(|volume| volume.file_name()?.to_str());
        let Some(name) = name.filter(|name| self.volumes.mountpoint(name) == mount.source) else { return };
        match mounts.iter_mut().find(|known| known.target == mount.destination) {
            Some(Mount { kind: MountKind::Volume { name: unknown @ None, .. }, .. }) => {
                *unknown = Some(name.to_owned());
            }
            Some(_) => {}
            None => mounts.push(Mount {
                kind: MountKind::Volume {
                    name: Some(name.to_owned()),
                    copy: false,
                    options: Default::default(),
                },
                read_only: mount.options.iter().any(|option| option == "ro"),
                target: mount.destination,
            }),
        }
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
