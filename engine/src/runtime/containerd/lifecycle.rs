//! Creates containers.
//!
//! The container is created in containerd before its snapshot, since the garbage collector may remove a snapshot
//! without a reference at any time. The snapshot is created at the start, so a container that never starts needs none.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use containerd_api::Mount;
use containerd_api::containers::{
    Container, CreateContainerRequest, GetContainerRequest, Shim, UpdateContainerRequest,
};
use containerd_api::snapshots::{MountsRequest, PrepareSnapshotRequest};
use prost_types::{Any, FieldMask};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Code;

use super::mounts::{self, MissingSubpath};
use super::record::Record;
use super::{Containerd, options};
use crate::Owner;
use crate::containerd::{failed, new_snapshot, or_absent};
use crate::image::store::{ImageConfig, ImageInfo, Name, holds_snapshot};
use crate::runtime::folders::Folders;
use crate::runtime::secrets::{self, Secrets};
use crate::runtime::spec::{self, Input};
use crate::runtime::supervisor::find_program;
use crate::runtime::{ContainerConfig, Error, Signal, Status, files, runc_wrapper};

const SHIM: &str = "io.containerd.runc.v2";
/// The static ones come first, since they run in every image.
const INIT_PROGRAMS: [&str; 3] = ["docker-init", "tini-static", "tini"];
const SPEC_TYPE: &str = "types.containerd.io/opencontainers/runtime-spec/1/Spec";

impl Containerd {
    pub(super) async fn create_container(&self, config: &ContainerConfig) -> Result<(), Error> {
        check_id(&config.id)?;
        let image = self.images.info(&config.image).await?;
        let missing = if Owner::User.has(&config.id) { MissingSubpath::Skip } else { MissingSubpath::Refuse };
        let spec = self.spec(config, &image.config, &image.snapshot, missing).await?;
        let record = Record {
            snapshot: image.snapshot.clone(),
            stop_signal: stop_signal(config, &image).map(Signal::number),
            health: image.config.health_check(&config.health),
            folders: Folders::plan(config, &self.rootfs, &image.snapshot).await?,
            image: Owner::User.has(&config.id).then(|| saved_settings(&image.config)),
            ..Record::default().with(config)
        };
        let container = Container {
            id: config.id.clone(),
            image: Name::parse(&config.image)?.full(),
            runtime: Some(self.shim(config)),
            spec: Some(spec),
            snapshotter: self.snapshotter.clone(),
            snapshot_key: config.id.clone(),
            extensions: record.extensions(),
            labels: self.held(&image.snapshot),
            ..Container::default()
        };
        failpoint::reached("container: make");
        match self.client.containers().create(CreateContainerRequest { container: Some(container) }).await {
            Ok(_) => Ok(()),
            Err(status) if status.code() == Code::AlreadyExists => {
                Err(Error::Exists { id: config.id.clone() })
            }
            Err(status) => Err(failed("make the container")(status)),
        }
    }

    /// Lets a container that does not run be started again, with its file system, volumes and log. The specification is
    /// written anew, so it follows changes of the settings and of the node.
    ///
    /// # Errors
    /// [`Error::Exists`] if the container runs.
    pub async fn reset(&self, config: &ContainerConfig) -> Result<(), Error> {
        let id = &config.id;
        let old = self.container(id).await?.ok_or_else(|| Error::NoSuchContainer { id: id.clone() })?;
        match self.status(id).await? {
            Some((Status::Running { .. }, _)) => return Err(Error::Exists { id: id.clone() }),
            Some(_) => drop(self.delete_task(id).await?),
            None => {}
        }
        self.exits.forget(id)?;
        let mut record = Record::of(&old).with(config);
        record.folders = Folders::plan(config, &self.rootfs, &record.snapshot).await?;
        let image = match record.image.as_ref().and_then(|saved| ImageConfig::deserialize(saved).ok()) {
            Some(image) => image,
            None => self.images.info(&config.image).await?.config.clone(),
        };
        let spec = Some(self.spec(config, &image, &record.snapshot, MissingSubpath::Refuse).await?);
        let extensions = record.extensions();
        if spec == old.spec && extensions == old.extensions {
            return Ok(());
        }
        let container = Container { id: id.clone(), spec, extensions, ..Container::default() };
        let mask = FieldMask { paths: vec!["spec".to_owned(), "extensions".to_owned()] };
        let request = UpdateContainerRequest { container: Some(container), update_mask: Some(mask) };
        self.client.containers().update(request).await.map_err(failed("reset the container")).map(drop)
    }

    /// Rewrites `/etc/hosts`, `/etc/resolv.conf` and `/etc/hostname` before a start.
    pub fn write_files(&self, config: &ContainerConfig) -> Result<(), Error> {
        check_id(&config.id)?;
        files::generate(&self.config.container_dir(&config.id), config).map(drop)
    }

    /// Updates these files while the container runs, and keeps its edits of them.
    pub fn update_files(&self, config: &ContainerConfig) -> Result<(), Error> {
        check_id(&config.id)?;
        files::update(&self.config.container_dir(&config.id), config)
    }

    /// Labels that protect the image's snapshot until the container starts, since the image may lose its name
    /// meanwhile.
    fn held(&self, snapshot: &str) -> HashMap<String, String> {
        let snapshot = Some(snapshot).filter(|snapshot| !snapshot.is_empty());
        snapshot.map(|name| (holds_snapshot(&self.snapshotter), name.to_owned())).into_iter().collect()
    }

    /// Determines the user, prepares volumes, files and secrets, and writes the specification.
    async fn spec(
        &self,
        config: &ContainerConfig,
        image: &ImageConfig,
        snapshot: &str,
        missing: MissingSubpath,
    ) -> Result<Any, Error> {
        let config = &*self.with_stand_ins(config);
        let directory = self.config.container_dir(&config.id);
        let accounts = self.rootfs.accounts(snapshot).await?;
        let wanted = if config.user.is_empty() { image.user.as_deref() } else { Some(&*config.user) };
        let user = spec::resolve_user(wanted.unwrap_or_default(), &config.groups, &accounts)?;
        let init = config.init.then(|| self.init_program()).transpose()?;
        let (secrets, cdi) = (Secrets::of(config)?, self.cdi_edits(config).await?);
        let apparmor_profile = self.apparmor.profile(config).await?;
        mounts::create_bind_sources(config)?;
        let mut provided = Box::pin(self.provide_volumes(config, image, snapshot, missing)).await?;
        provided.extend(self.provide_shared_memory(config).await?);
        provided.extend(secrets::binds(&self.host_mounts.directory(&config.id), &config.secret_files));
        let spec = spec::write(Input {
            config,
            image,
            user,
            provided,
            generated: files::generate(&directory, config)?,
            init,
            cdi,
            apparmor_profile,
            cgroup: self.cgroups.group(&config.id),
            node: self.cgroups.node(),
        })?;
        let value = spec.to_string().into_bytes();
        if let Some(secrets) = secrets {
            let spec_bytes = value.len();
            self.host_mounts.add(&config.id, move |mounts| secrets.write(mounts, spec_bytes)).await?;
        }
        Ok(Any { type_url: SPEC_TYPE.to_owned(), value })
    }

    pub(super) fn init_program(&self) -> Result<PathBuf, Error> {
        init_program(self.config.init_binary.as_deref(), find_program)
    }

    async fn cdi_edits(&self, config: &ContainerConfig) -> Result<Vec<spec::CdiEdits>, Error> {
        if config.cdi_devices.is_empty() {
            return Ok(Vec::new());
        }
        let (directories, names) = (self.config.cdi_dirs.clone(), config.cdi_devices.clone());
        let resolved = tokio::task::spawn_blocking(move || spec::resolve_cdi(&directories, &names));
        resolved.await.expect("reading files does not panic")
    }

    fn shim(&self, config: &ContainerConfig) -> Shim {
        let binary = match config.secret_env.is_empty() {
            true => self.config.runtime_binary.clone().expect("it was settled at the start"),
            false => runc_wrapper::path(&self.config.exec_root),
        };
        let options = options::options(&binary, &self.config.runc_root());
        Shim { name: SHIM.to_owned(), options: Some(options) }
    }

    pub(super) async fn record(&self, id: &str) -> Result<Option<Record>, Error> {
        Ok(self.container(id).await?.map(|container| self.record_of(&container)))
    }

    /// The record, with the exit of a container that has ended while containerd did not run.
    pub(super) fn record_of(&self, container: &Container) -> Record {
        let record = Record::of(container);
        Record { exit: record.exit.or_else(|| self.exits.saved(&container.id)), ..record }
    }

    pub(super) async fn container(&self, id: &str) -> Result<Option<Container>, Error> {
        let request = GetContainerRequest { id: id.to_owned() };
        let found = or_absent(self.client.containers().get(request).await);
        let found = found.map_err(failed("find the container"))?;
        Ok(found.and_then(|found| found.into_inner().container))
    }

    /// The mounts of the container's writable file system, which is created if it is missing.
    pub(super) async fn snapshot(&self, id: &str, parent: &str) -> Result<Vec<Mount>, Error> {
        const ACTION: &str = "make the container's file system";
        let snapshotter = self.snapshotter.clone();
        let request = PrepareSnapshotRequest {
            snapshotter: snapshotter.clone(),
            key: id.to_owned(),
            parent: parent.to_owned(),
            ..PrepareSnapshotRequest::default()
        };
        match new_snapshot(|| async { self.client.snapshots().prepare(request.clone()).await }).await {
            Ok(answer) => Ok(answer.into_inner().mounts),
            Err(status) if status.code() == Code::AlreadyExists => {
                let request = MountsRequest { snapshotter, key: id.to_owned() };
                let answer = self.client.snapshots().mounts(request).await.map_err(failed(ACTION))?;
                Ok(answer.into_inner().mounts)
            }
            Err(status) => Err(failed(ACTION)(status)),
        }
    }
}

/// The program that `--init` makes process 1. It is looked for each time, so it can be installed while swarmd runs.
fn init_program(configured: Option<&Path>, find: impl Fn(&str) -> Option<PathBuf>) -> Result<PathBuf, Error> {
    let installed = || INIT_PROGRAMS.into_iter().find_map(find);
    configured.map(Path::to_owned).or_else(installed).ok_or(Error::NoInit)
}

/// Ids are used as file names and in names of containerd.
fn check_id(id: &str) -> Result<(), Error> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    match !id.is_empty() && id.len() <= 76 && id.chars().all(plain) {
        true => Ok(()),
        false => {
            Err(Error::config("container id", format!("{id:?}: letters, digits, '_' and '-' are allowed")))
        }
    }
}

/// The settings that the specification depends on, in the format of an image.
fn saved_settings(image: &ImageConfig) -> Value {
    json!({
        "User": image.user,
        "Env": image.env,
        "Entrypoint": image.entrypoint,
        "Cmd": image.cmd,
        "WorkingDir": image.working_dir,
        "Volumes": image.volumes,
    })
}

fn stop_signal(config: &ContainerConfig, image: &ImageInfo) -> Option<Signal> {
    let image = || image.config.stop_signal.as_ref()?.parse().ok();
    config.stop_signal.or_else(image)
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
