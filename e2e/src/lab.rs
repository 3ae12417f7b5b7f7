//! Sets up what a story runs on: a bridge, hosts on it, and a registry.
//!
//! Labs run side by side: each has its own names, namespaces, folders and cgroups, and the addresses inside
//! are the same in all of them. When a story fails, its logs and the state of the kernel stay in
//! `target/e2e/<story>`. Every story ends with an `audit` of the swarm and of each node's kernel.

mod audit;
pub(crate) mod home;
mod platforms;
mod release;
mod software;
pub(crate) mod underlay;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::clean;
use crate::command::{Output, run, run_in_netns};
use crate::host::Host;
use crate::image;
use crate::paths::{LabPaths, Srv, build_folder};
use crate::registry::{self, Options, Registry};

#[derive(Debug)]
pub struct Lab {
    paths: LabPaths,
    hosts: Vec<Host>,
    registry: Option<Registry>,
    kept: bool,
    repairs_expected: AtomicBool,
}

impl Lab {
    /// Creates a network with `hosts` hosts, named from h1, and the registry. No `swarmd` runs yet.
    pub fn new(story: &str, hosts: u8) -> Self {
        Self::create(story, hosts, Srv::Machine)
    }

    /// Creates a lab like `new`, in which each host has its own mounts and its own, empty `/srv`.
    pub fn with_own_folders(story: &str, hosts: u8) -> Self {
        Self::create(story, hosts, Srv::PerHost)
    }

    fn create(story: &str, hosts: u8, srv: Srv) -> Self {
        clean::sweep();
        let folder = clean::create_folder();
        let name = folder.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let logs = create_log_folder(story);
        let mut lab = Self {
            paths: LabPaths { name, folder, logs, srv },
            hosts: Vec::new(),
            registry: None,
            kept: false,
            repairs_expected: AtomicBool::new(false),
        };

        make_bridge(&lab.paths);
        lab.registry =
            Some(Registry::start(&lab.paths.bridge_netns(), &lab.registry_folder(), &lab.registry_log()));
        (0..hosts).for_each(|_| lab.add_host());
        lab.registry.iter().for_each(Registry::wait_ready);
        lab
    }

    /// Adds the next host to the network.
    pub fn add_host(&mut self) {
        let number = u8::try_from(self.hosts.len() + 1).unwrap_or(u8::MAX);
        self.hosts.push(Host::new(&self.paths, number));
    }

    /// Adds a second network between all hosts, with the device `eth1` and the address 192.168.88.(10 +
    /// number).
    pub fn add_second_network(&self) {
        let bridge = self.paths.bridge_netns();
        run_in_netns(&bridge, "ip", &["link", "add", "br1", "type", "bridge"]).ok();
        run_in_netns(&bridge, "ip", &["link", "set", "br1", "up"]).ok();
        for host in &self.hosts {
            let (name, number) = (host.name(), host.addr().octets()[3]);
            let namespace = format!("{}-{name}", self.paths.name);
            let port = format!(
                "ip link add {name}b type veth peer name eth1 netns {namespace}
                 ip link set {name}b master br1 up"
            );
            run_in_netns(&bridge, "sh", &["-ec", &port]).ok();
            host.sh(&format!("ip address add 192.168.88.{number}/24 dev eth1; ip link set eth1 up")).ok();
        }
    }

    /// Returns host `number`, counted from 1.
    #[track_caller]
    pub fn host(&self, number: usize) -> &Host {
        &self.hosts[number - 1]
    }

    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Returns the path of the network namespace that holds the bridge.
    pub fn bridge_netns(&self) -> String {
        self.paths.bridge_netns()
    }

    /// Runs a shell script in the namespace of the bridge, where the device `h<n>` leads to host `n`.
    pub fn bridge_sh(&self, script: &str) -> Output {
        run_in_netns(&self.paths.bridge_netns(), "sh", &["-ec", script])
    }

    pub fn name(&self) -> &str {
        &self.paths.name
    }

    pub fn folder(&self) -> &Path {
        &self.paths.folder
    }

    /// Returns the reference of the test image with the web server.
    pub fn web_image(&self) -> String {
        self.image("web:latest")
    }

    /// Returns the reference of `name` in the lab's registry, whether it exists or not.
    pub fn image(&self, name: &str) -> String {
        format!("{}/{name}", registry::ADDRESS)
    }

    /// Returns the path of the registry's log, which has a line for each request.
    pub fn registry_log(&self) -> PathBuf {
        self.paths.logs.join("registry.log")
    }

    /// Starts another registry with the same images. The hosts are not set up to use it over plain HTTP.
    pub fn second_registry(&self, options: Options) -> Registry {
        let log = self.paths.logs.join("second-registry.log");
        Registry::start_second(&self.paths.bridge_netns(), &self.registry_folder(), options, &log)
    }

    /// Gives the tag `latest` of the image `name` to one version of `web`; returns the image's reference.
    pub fn publish_web(&self, name: &str, version: &str) -> String {
        registry::publish_web(&self.registry_folder(), name, version)
            .unwrap_or_else(|error| panic!("cannot publish {name}: {error}"));
        self.image(&format!("{name}:latest"))
    }

    /// Adds an image like `web`, but larger by `bytes`, to the registry; returns its reference.
    pub fn large_image(&self, name: &str, bytes: usize) -> String {
        registry::publish_large(&self.registry_folder(), name, bytes)
            .unwrap_or_else(|error| panic!("cannot publish {name}: {error}"));
        self.image(name)
    }

    /// Adds an image with `/bin/graceful`, a web server that loses no request when it is stopped, with the
    /// tags 1 and 2; returns its reference without a tag.
    pub fn graceful_image(&self) -> String {
        registry::publish_program(&self.registry_folder(), "graceful", &build_folder().join("graceful"))
            .unwrap_or_else(|error| panic!("cannot publish graceful: {error}"));
        self.image("graceful")
    }

    /// Adds an image like `web` whose health check looks for the file `/tmp/ok`; returns its reference.
    pub fn healthcheck_image(&self) -> String {
        registry::publish_with_healthcheck(&self.registry_folder())
            .unwrap_or_else(|error| panic!("cannot publish healthcheck: {error}"));
        self.image("healthcheck")
    }

    pub(crate) fn registry_folder(&self) -> PathBuf {
        self.paths.folder.join("registry")
    }

    /// Writes version 2 of `web` to an archive for `image load`, under the name `reference`; returns its
    /// path.
    pub fn archive(&self, reference: &str) -> PathBuf {
        let scratch = self.paths.folder.join("archive");
        fs::create_dir_all(&scratch)
            .unwrap_or_else(|error| panic!("cannot make {}: {error}", scratch.display()));
        let layer = image::layer();
        image::archive(&image::web(&layer, "2"), reference, &scratch)
    }

    /// Checks now instead of at the end that no node had to repair its kernel, because from here on the story
    /// changes a node's kernel by hand.
    ///
    /// # Panics
    ///
    /// Panics if a node has repaired its kernel.
    #[track_caller]
    pub fn expect_repairs(&self) {
        let repairs = audit::repairs(&self.hosts);
        assert!(
            repairs.is_empty(),
            "nodes had repaired their kernel before the story changed it:\n{}",
            repairs.join("\n")
        );
        self.repairs_expected.store(true, Ordering::Relaxed);
    }

    /// Leaves everything running when the lab is dropped, until `clean::remove` is called with its name.
    pub fn keep(mut self) {
        clean::mark_kept(&self.paths.folder);
        self.kept = true;
        std::mem::forget(self.registry.take());
        self.hosts.drain(..).for_each(std::mem::forget);
    }

    /// Saves the daemons' and the kernel's state next to the logs.
    fn save_diagnostics(&self) {
        for host in &self.hosts {
            let path = self.paths.logs.join(format!("{}.state", host.name()));
            if let Err(error) = fs::write(&path, host.describe()) {
                eprintln!("cannot write {}: {error}", path.display());
            }
        }
        let (from, to) = (self.paths.folder.display(), self.paths.logs.display());
        let script =
            format!("cd {from} && find . -name '*.log' -size -20M -exec cp --parents -t {to} {{}} +");
        run("sh", &["-c", &script]);
        eprintln!("logs and state are in {}", self.paths.logs.display());
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if self.kept {
            return;
        }
        let panicking = std::thread::panicking();
        let mut problems = if panicking { Vec::new() } else { audit::problems(&self.hosts) };
        if !panicking && !self.repairs_expected.load(Ordering::Relaxed) {
            problems.extend(audit::repairs(&self.hosts));
        }
        let failed = panicking || !problems.is_empty();
        if failed {
            self.save_diagnostics();
        }
        self.registry = None;
        self.hosts.clear();
        clean::remove(&self.paths.name);
        if !failed {
            let _ = fs::remove_dir_all(&self.paths.logs);
        }
        assert!(problems.is_empty(), "the swarm is inconsistent:\n{}", problems.join("\n"));
    }
}

fn create_log_folder(story: &str) -> PathBuf {
    let slug: String = story.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    let target = build_folder().parent().map(Path::to_owned).unwrap_or_default();
    let logs = target.join("e2e").join(slug);
    let _ = fs::remove_dir_all(&logs);
    fs::create_dir_all(&logs).unwrap_or_else(|error| panic!("cannot make {}: {error}", logs.display()));
    logs
}

fn make_bridge(paths: &LabPaths) {
    let namespace = format!("{}-net", paths.name);
    run("ip", &["netns", "add", &namespace]).ok();
    let address = registry::ADDRESS.split(':').next().unwrap_or_default();
    let script = format!(
        "ip link set lo up
         ip link add br0 type bridge
         ip address add {address}/24 dev br0
         ip link set br0 up"
    );
    run("nsenter", &[&format!("--net={}", paths.bridge_netns()), "sh", "-ec", &script]).ok();
}
