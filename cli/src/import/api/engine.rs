//! The containers, images and volumes of one machine.

use std::collections::BTreeMap;

use docker_json::answer::common::Map;
use docker_json::answer::container::MountPoint;
use docker_json::answer::volume::Volume;
use serde_json::Value;

use super::Fields;

objects! {
    /// A container in a list.
    pub struct Summary {
        id: String = "Id",
        labels: Map = "Labels",
        state: String = "State",
    }

    /// A container, as `inspect` shows it.
    pub struct Inspected {
        id: String = "Id",
        name: String = "Name",
        image_id: String = "Image",
        state: State = "State",
        config: Config = "Config",
        host_config: HostConfig = "HostConfig",
        mounts: Vec<MountPoint> = "Mounts",
    }

    pub struct State {
        running: bool = "Running",
        health: Health = "Health",
    }

    pub struct Health {
        status: String = "Status",
    }

    /// The settings of a container or an image.
    pub struct Config {
        env: Vec<String> = "Env",
        labels: Map = "Labels",
        /// The keys are paths in the container.
        volumes: Fields = "Volumes",
    }

    pub struct HostConfig {
        /// The import only saves and restores it.
        restart_policy: Value = "RestartPolicy",
    }

    /// A container, as dockerd stores it in `config.v2.json`.
    pub struct Stored {
        id: String = "ID",
        image_id: String = "Image",
        /// By their paths in the container.
        mount_points: BTreeMap<String, MountPoint> = "MountPoints",
    }

    pub struct Image {
        id: String = "Id",
        repo_digests: Vec<String> = "RepoDigests",
        config: Config = "Config",
    }

    pub struct VolumeList {
        volumes: Vec<Volume> = "Volumes",
    }
}
