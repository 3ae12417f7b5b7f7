//! The volumes and bind mounts of tasks.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use engine::Verdict;
use engine::runtime::{
    BindOptions, ContainerConfig, Mount, MountKind, Propagation, Runtime, Signal, VolumeOptions,
};
use engine::volume::VolumeSpec;
use nix::mount::{MsFlags, mount};

use crate::node::{Node, within_limit};
use crate::plugin::{self, Plugin};

const NONE: Option<&str> = None;

fn volume(name: Option<&str>, target: &str, options: VolumeOptions) -> Mount {
    let kind = MountKind::Volume { name: name.map(str::to_owned), copy: true, options };
    Mount { target: target.into(), read_only: false, kind }
}

fn options(driver: &str, options: &[(&str, &str)]) -> VolumeOptions {
    let driver_options =
        options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    VolumeOptions { driver: driver.to_owned(), driver_options, ..VolumeOptions::default() }
}

fn in_memory(o: &str) -> VolumeOptions {
    options("", &[("type", "tmpfs"), ("device", "tmpfs"), ("o", o)])
}

fn task(node: &Node, id: &str, script: &str, mounts: &[Mount]) -> ContainerConfig {
    ContainerConfig { mounts: mounts.to_vec(), ..node.script(id, script) }
}

async fn rejection(node: &Node, mount: Mount) -> String {
    let error = node.runtime().create(&task(node, "rejected", "true", &[mount])).await.unwrap_err();
    assert_eq!(error.verdict(), Verdict::Reject, "{error}");
    node.runtime().remove("rejected").await.unwrap();
    proto::with_causes(&error)
}

async fn names(node: &Node) -> Vec<String> {
    node.runtime().volumes().list().await.unwrap().0.into_iter().map(|volume| volume.name).collect()
}

async fn end(node: &Node, id: &str) {
    node.runtime().kill(id, Signal::KILL).await.unwrap();
    within_limit(node.runtime().wait(id)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_is_in_use_until_the_task_ends_also_over_a_restart() {
    let mut node = Node::start().await;
    let labelled = VolumeOptions { labels: [("app".into(), "shop".into())].into(), ..in_memory("size=1m") };
    let mounts = [volume(Some("db"), "/www", labelled), volume(None, "/scratch", in_memory("size=2m"))];
    node.start_container(&task(&node, "holder", "sleep 1000", &mounts)).await;
    // The creation of this container is interrupted by the restart.
    let stray = ContainerConfig { dir: "x".into(), ..task(&node, "stray", "true", &mounts) };
    node.runtime().create(&stray).await.unwrap_err();
    assert_eq!(names(&node).await.len(), 3);
    node.restart().await;
    assert_eq!(names(&node).await.len(), 2);

    let volumes = node.runtime().volumes();
    assert_eq!(volumes.inspect("db").await.unwrap().labels["app"], "shop");
    let refusal = volumes.remove("db").await.unwrap_err().to_string();
    assert!(refusal.starts_with("remove db: volume is in use - [holder]"), "{refusal}");
    let as_it_is = [volume(Some("db"), "/d", VolumeOptions::default())];
    let reader = task(&node, "reader", "cat /d/index.html; df -k /d | tail -n 1 | tr -s ' '", &as_it_is);
    assert!(node.stdout_of(&reader).await.starts_with("hello\ntmpfs 1024 "));
    assert_eq!(
        rejection(&node, volume(Some("db"), "/d", in_memory("password=hush"))).await,
        "volume db already exists with other options (\"o\" differs): choose another name, or delete it with its data by \
         \"swarmctl volume rm --discard db\" on this node"
    );
    let other = rejection(&node, volume(Some("db"), "/d", options("nas", &[]))).await;
    assert!(other.contains("with the driver \"local\", not \"nas\""), "{other}");

    end(&node, "holder").await;
    assert!(node.place.mounts().is_empty(), "{:?}", node.place.mounts());
    volumes.remove("db").await.unwrap();
    node.runtime().remove("holder").await.unwrap();
    assert_eq!(names(&node).await, [""; 0]);
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subpath_does_not_lead_out_of_its_volume() {
    let node = Node::start().await;
    let spec = VolumeSpec { name: Some("db".into()), ..VolumeSpec::default() };
    let files = node.runtime().volumes().create(spec, None).await.unwrap().mountpoint;
    fs::create_dir(files.join("part")).unwrap();
    fs::write(files.join("file"), "one file\n").unwrap();
    symlink(&node.place.root, files.join("out")).unwrap();
    symlink("part", files.join("within")).unwrap();
    let part = |subpath: &str, target| {
        volume(Some("db"), target, VolumeOptions { subpath: subpath.into(), ..VolumeOptions::default() })
    };
    assert!(rejection(&node, part("out", "/d")).await.ends_with("a link leads out of the volume"));
    assert!(rejection(&node, part("none", "/d")).await.ends_with("it does not exist; create it first"));

    let config = task(&node, "parts", "ls /www; cat /f", &[part("within", "/www"), part("file", "/f")]);
    node.runtime().create(&config).await.unwrap();
    // Another container could do this between the creation and the start.
    fs::rename(files.join("part"), files.join("moved")).unwrap();
    symlink(&node.place.root, files.join("part")).unwrap();
    node.runtime().start("parts").await.unwrap();
    within_limit(node.runtime().wait("parts")).await.unwrap();
    let output = Vec::from_iter(node.output("parts").await.into_iter().flat_map(|line| line.data));
    assert_eq!(String::from_utf8(output).unwrap(), "index.html\none file\n");
    assert!(node.place.mounts().is_empty() && files.join("moved/index.html").exists());
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plugin_gets_one_mount_and_one_unmount_for_each_task() {
    let mut node = Node::start().await;
    let mounts = [volume(Some("db"), "/www", options(plugin::NAME, &[("size", "5")]))];
    let plugin = Plugin::start(&node);
    node.start_container(&task(&node, "first", "sleep 1000", &mounts)).await;
    assert!(plugin.volumes.join("db/index.html").exists());
    node.restart().await;
    end(&node, "first").await;
    assert_eq!(plugin.calls(), ["Create db 5", "Mount db first", "Unmount db first"]);

    // Another node has created this one.
    fs::create_dir_all(plugin.volumes.join("shared/found")).unwrap();
    assert_eq!(names(&node).await, ["db", "shared"]);
    let volumes = node.runtime().volumes();
    let shared = volumes.inspect("shared").await.unwrap();
    assert!(
        shared.is_global && shared.status["rack"] == 4 && shared.mountpoint == plugin.volumes.join("shared")
    );
    let by_name = [volume(Some("shared"), "/d", VolumeOptions::default())];
    assert_eq!(node.stdout_of(&task(&node, "second", "ls /d", &by_name)).await, "found\n");
    assert!(volumes.prune(|_| true).await.unwrap().removed.is_empty());
    assert_eq!(
        rejection(&node, volume(Some("broken"), "/d", options(plugin::NAME, &[]))).await,
        "volume broken: plugin shelf: VolumeDriver.Mount: the disk is attached elsewhere"
    );
    fs::remove_dir_all(plugin.volumes.join("shared")).unwrap();
    for name in ["shared", "broken"] {
        volumes.remove(name).await.unwrap();
    }
    assert_eq!(names(&node).await, ["db"]);

    // A plugin that is away at the end of a task gets the call later.
    node.start_container(&task(&node, "third", "sleep 1000", &mounts)).await;
    drop(plugin);
    end(&node, "third").await;
    assert!(volumes.remove("db").await.is_err());
    let plugin = Plugin::start(&node);
    volumes.remove("db").await.unwrap();
    assert_eq!(plugin.calls(), ["Unmount db third", "Remove db"]);
    node.runtime().shutdown().await;
}

fn mount_tmpfs(path: &Path) {
    fs::create_dir_all(path).unwrap();
    mount(Some("tmpfs"), path, Some("tmpfs"), MsFlags::empty(), NONE).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_options_of_bind_mounts_apply() {
    let node = Node::start().await;
    let [tree, shared, missing] = ["tree", "shared", "new/source"].map(|name| node.place.root.join(name));
    [&tree.join("below"), &shared].into_iter().for_each(|path| mount_tmpfs(path));
    mount(NONE, &shared, NONE, MsFlags::MS_SHARED, NONE).unwrap();
    let bind = |source: &Path, target: &str, propagation, read_only_recursive| {
        let options = BindOptions { create_source: true, read_only_recursive, ..BindOptions::default() };
        let kind = MountKind::Bind { source: source.into(), propagation, recursive: true, options };
        Mount { target: target.into(), read_only: source == tree, kind }
    };
    let mounts = [
        bind(&tree, "/default", Propagation::RPrivate, None),
        bind(&tree, "/writable", Propagation::RPrivate, Some(false)),
        bind(&missing, "/new", Propagation::RPrivate, None),
        bind(&shared, "/shared", Propagation::RShared, None),
    ];
    let script = "touch /default/below/a 2>&1; touch /writable/below/b /new/c && mkdir /shared/d && mount -t tmpfs x /shared/d";
    let config = ContainerConfig { privileged: true, ..task(&node, "binds", script, &mounts) };
    assert_eq!(node.stdout_of(&config).await, "touch: /default/below/a: Read-only file system\n");
    assert!(missing.join("c").exists() && node.place.mounts().contains(&shared.join("d")));
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_keeps_the_restrictions_of_its_source_and_a_slave_sees_later_mounts() {
    let node = Node::start().await;
    let source = node.place.root.join("source");
    mount_tmpfs(&source);
    let restricted = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(NONE, &source, NONE, MsFlags::MS_REMOUNT | MsFlags::MS_BIND | restricted, NONE).unwrap();
    mount(NONE, &source, NONE, MsFlags::MS_SHARED, NONE).unwrap();
    let bind = |target: &str, read_only, propagation| {
        let options = BindOptions::default();
        let kind = MountKind::Bind { source: source.clone(), propagation, recursive: true, options };
        Mount { target: target.into(), read_only, kind }
    };
    let device =
        options("", &[("type", "none"), ("device", source.to_str().unwrap()), ("o", "bind,ro,nosuid")]);
    let mounts = [
        volume(Some("device"), "/volume", device),
        bind("/ro", true, Propagation::RPrivate),
        bind("/slave", false, Propagation::RSlave),
    ];
    let pid = node.start_container(&task(&node, "flags", "sleep 1000", &mounts)).await;
    mount_tmpfs(&source.join("later"));
    let table = fs::read_to_string(format!("/proc/{pid}/mounts")).unwrap();
    for expected in [
        " /volume tmpfs ro,nosuid",
        " /ro tmpfs ro,nosuid,nodev,noexec",
        " /slave tmpfs rw,nosuid,nodev,noexec",
        " /slave/later tmpfs",
    ] {
        assert!(table.contains(expected), "no {expected:?} in {table}");
    }
    node.runtime().shutdown().await;
}
