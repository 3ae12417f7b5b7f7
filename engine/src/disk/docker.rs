//! Looks into the data root of a dockerd on this machine, for a project that Compose has run there. It only reads files, so
//! dockerd need not run.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::paths;

/// The label with which Compose marks the containers of a project.
pub(super) const PROJECT_LABEL: &str = "com.docker.compose.project";
const DEFAULT_ROOT: &str = "/var/lib/docker";
const CONFIG: &str = "/etc/docker/daemon.json";

pub(super) struct Docker {
    root: PathBuf,
    is_running: bool,
}

/// The parts of a container's `config.v2.json` that matter here.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Container {
    name: String,
    state: State,
    config: Config,
    mount_points: BTreeMap<String, MountPoint>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct State {
    running: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Config {
    labels: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct MountPoint {
    source: PathBuf,
    #[serde(rename = "RW")]
    is_writable: bool,
}

impl Docker {
    pub fn find() -> Self {
        let command_line = command_line_of_daemon();
        let from_flag = command_line.as_deref().and_then(data_root_flag).map(PathBuf::from);
        let root = from_flag.or_else(configured_root).unwrap_or_else(|| DEFAULT_ROOT.into());
        Self { root, is_running: command_line.is_some() }
    }

    pub fn has_volume(&self, name: &str) -> bool {
        let files = self.root.join("volumes").join(name).join("_data");
        files.is_dir() && !paths::is_empty(&files)
    }

    /// The project's containers that run, each once for every path that it may write to.
    pub fn writers(&self, project: &str) -> Vec<(String, PathBuf)> {
        if !self.is_running {
            return Vec::new();
        }
        let mut writers = Vec::new();
        for entry in fs::read_dir(self.root.join("containers")).into_iter().flatten().flatten() {
            let Some(container) = read::<Container>(&entry.path().join("config.v2.json")) else { continue };
            let labels = container.config.labels.unwrap_or_default();
            if !container.state.running || labels.get(PROJECT_LABEL).is_none_or(|own| own != project) {
                continue;
            }
            let name = format!("{} of dockerd", container.name.trim_start_matches('/'));
            let writable = container.mount_points.into_values().filter(|mount| mount.is_writable);
            writers.extend(writable.map(|mount| (name.clone(), mount.source)));
        }
        writers
    }
}

/// A dockerd in another network namespace runs in a container, or is another host's.
fn command_line_of_daemon() -> Option<Vec<String>> {
    let own_network = fs::read_link("/proc/self/ns/net").ok()?;
    let is_daemon = |process: &PathBuf| {
        fs::read(process.join("comm")).is_ok_and(|name| name == b"dockerd\n")
            && fs::read_link(process.join("ns/net")).is_ok_and(|network| network == own_network)
    };
    let process = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path()).find(is_daemon)?;
    Some(fs::read_to_string(process.join("cmdline")).ok()?.split('\0').map(String::from).collect())
}

fn data_root_flag(arguments: &[String]) -> Option<&str> {
    arguments.iter().enumerate().find_map(|(index, argument)| match argument.strip_prefix("--data-root")? {
        "" => arguments.get(index + 1).map(String::as_str),
        value => value.strip_prefix('='),
    })
}

fn configured_root() -> Option<PathBuf> {
    Some(read::<serde_json::Value>(Path::new(CONFIG))?["data-root"].as_str()?.into())
}

fn read<T: serde::de::DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}
