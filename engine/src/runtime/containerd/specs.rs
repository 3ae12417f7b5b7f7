//! Prepares everything that a container's OCI specification refers to, and writes the specification.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost_types::Any;

use super::daemon_paths;
use super::mounts::{self, Mounts, Stage};
use crate::blocking::blocking;
use crate::image::manifest::ImageConfig;
use crate::program::find_program;
use crate::runtime::apparmor::AppArmor;
use crate::runtime::cgroup::Cgroups;
use crate::runtime::rootfs::RootFs;
use crate::runtime::secrets::{self, Secrets};
use crate::runtime::selinux::{SeLinux, relabel};
use crate::runtime::spec::{self, Input, User};
use crate::runtime::{Config, ContainerConfig, files};
use crate::{Error, unprivileged};

/// The static ones come first, since they run in every image.
pub const INIT_PROGRAMS: [&str; 3] = ["docker-init", "tini-static", "tini"];
const SPEC_TYPE: &str = "types.containerd.io/opencontainers/runtime-spec/1/Spec";

pub(super) struct Specs {
    pub config: Arc<Config>,
    pub rootfs: Arc<RootFs>,
    pub mounts: Arc<Mounts>,
    pub cgroups: Cgroups,
    pub apparmor: AppArmor,
    pub selinux: Arc<SeLinux>,
}

impl Specs {
    /// Determines the user, prepares volumes, files and secrets, and writes the specification.
    pub(super) async fn write(
        &self,
        config: &ContainerConfig,
        image: &ImageConfig,
        snapshot: &str,
        stage: Stage,
    ) -> Result<Any, Error> {
        let mut config = daemon_paths::with_stand_ins(&self.config, config);
        daemon_paths::follow_node_mounts(&self.config, &mut config);
        let config = &*config;

        let directory = self.config.container_dir(&config.id);
        let accounts = self.rootfs.accounts(snapshot).await?;
        let wanted = if config.user.is_empty() { image.user.as_deref() } else { Some(&*config.user) };
        let user = spec::resolve_user(wanted.unwrap_or_default(), &config.groups, &accounts)?;
        check_permitted(config, &user)?;

        let init = config.init.then(|| self.init_program()).transpose()?;
        let (secrets, cdi) = (Secrets::of(config)?, self.cdi_edits(config).await?);
        let apparmor_profile = self.apparmor.profile(config).await?;
        let labels = self.selinux.assign(config)?;
        let labels = labels.as_ref();

        mounts::create_bind_sources(config)?;
        let volumes =
            self.mounts.provide_volumes(config, image, snapshot, stage, (user.uid, user.gid), labels);
        let mut provided = Box::pin(volumes).await?;
        let shared_memory = self.mounts.provide_shared_memory(config).await?;
        let secret_files = secrets::binds(&self.mounts.host.directory(&config.id), &config.secret_files);
        let generated = files::generate(&directory, config)?;

        let own_memory = shared_memory.iter().filter(|_| config.ipc_of.is_none());
        let own_mounts = generated.iter().chain(&secret_files).chain(own_memory);
        let own_files = Vec::from_iter(own_mounts.map(|mount| mount.source.clone()));
        provided.extend(shared_memory.into_iter().chain(secret_files));

        let spec = spec::write(Input {
            config,
            image,
            user,
            provided,
            generated,
            init,
            cdi,
            apparmor_profile,
            labels,
            cgroup: self.cgroups.group(&config.id),
            node: self.cgroups.node(),
        })?;
        let encoded = spec::encode(SPEC_TYPE, &spec);
        if let Some(secrets) = secrets {
            let spec_bytes = encoded.value.len();
            self.mounts.host.add(&config.id, move |mounts| secrets.write(mounts, spec_bytes)).await?;
        }

        if let Some(labels) = labels {
            for path in own_files {
                relabel::file(&path, &labels.file).map_err(Error::io("relabel", path))?;
            }
            if stage == Stage::Final {
                Box::pin(self.mounts.labels.label_binds(config, labels)).await?;
            }
        }
        Ok(encoded)
    }

    pub(super) fn init_program(&self) -> Result<PathBuf, Error> {
        init_program(self.config.init_binary.as_deref(), find_program)
    }

    async fn cdi_edits(&self, config: &ContainerConfig) -> Result<Vec<spec::CdiEdits>, Error> {
        if config.cdi_devices.is_empty() {
            return Ok(Vec::new());
        }
        let (directories, names) = (self.config.cdi_dirs.clone(), config.cdi_devices.clone());
        blocking(move || spec::resolve_cdi(&directories, &names)).await
    }
}

/// Refuses the settings for which this node lacks the privileges.
fn check_permitted(config: &ContainerConfig, user: &User) -> Result<(), Error> {
    unprivileged::check_owner("user", user.uid, &[&[user.gid], &user.additional[..]].concat())?;
    for file in &config.secret_files {
        unprivileged::check_owner("owner of a secret or config", file.uid, &[file.gid])?;
    }
    for device in &config.devices {
        unprivileged::check_device_access(&device.permissions)?;
    }
    unprivileged::check_oom_score(config.oom_score_adj)
}

/// The program that `--init` makes process 1. It is looked for each time, so it can be installed while swarmd runs.
fn init_program(configured: Option<&Path>, find: impl Fn(&str) -> Option<PathBuf>) -> Result<PathBuf, Error> {
    let installed = || INIT_PROGRAMS.into_iter().find_map(find);
    configured.map(Path::to_owned).or_else(installed).ok_or(Error::NoInit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_init_program_is_found_once_it_is_installed() {
        let missing = init_program(None, |_| None).unwrap_err().to_string();
        assert!(missing.contains("--init") && missing.contains("package tini"), "{missing}");
        let tini = |name: &str| (name == "tini").then(|| PathBuf::from("/usr/bin/tini"));
        assert_eq!(init_program(None, tini).unwrap(), Path::new("/usr/bin/tini"));
        assert_eq!(init_program(Some(Path::new("/own")), tini).unwrap(), Path::new("/own"));
    }
}
