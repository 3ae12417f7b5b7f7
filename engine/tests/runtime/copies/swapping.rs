//! Side copies travel, become live, and never replace data by surprise.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use engine::copies::{
    Access, Activation, Inspection, Job, LastPass, ReceiveMode, Retirement, SideCopyRef, VolumeRef,
};
use engine::runtime::{BindOptions, ContainerConfig, Mount, MountKind, Propagation, Runtime};
use engine::volume::VolumeSpec;
use nix::mount::{MsFlags, mount};

use super::{IDLE, Site, assert_fails, frozen, read, side};
use crate::node::within_limit;

const EPOCH: u64 = 5;

fn activations(copies: &[SideCopyRef], generation: u64, aside: Option<&str>) -> Vec<Activation> {
    let activation = |copy: &SideCopyRef| Activation {
        copy: copy.clone(),
        generation,
        epoch: EPOCH,
        set_aside_as: aside.map(|id| SideCopyRef { id: id.into(), ..copy.clone() }),
        labels: [].into(),
    };
    copies.iter().map(activation).collect()
}

fn of_path(path: &Path, id: &str) -> SideCopyRef {
    let volume = VolumeRef { name: format!("shop:{}", path.display()), host_path: Some(path.into()) };
    SideCopyRef { volume, id: id.into() }
}

impl Site {
    async fn side_copy_ids(&self) -> Vec<String> {
        let all = Inspection { all_side_copies: true, ..Inspection::default() };
        let found = self.copies.inspect(all, &Job::default()).await.unwrap().side_copies;
        found.into_iter().map(|state| state.copy.unwrap().id).collect()
    }

    fn second_disk(&self) -> PathBuf {
        let disk = self.node.place.root.join("disk");
        fs::create_dir(&disk).unwrap();
        mount(Some("tmpfs"), &disk, Some("tmpfs"), MsFlags::empty(), Some("size=4g")).unwrap();
        disk
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_moves_with_its_labels_and_merge_state_and_late_commands_do_no_harm() {
    let (source, target) = tokio::join!(Site::start(), Site::start());
    let incoming = [side("a", "incoming")];
    source.write("a", "1").await;
    fs::write(source.live("a", "../archive-digest"), "v7").unwrap();

    source.send(&target, &incoming, LastPass::Deferred, ReceiveMode::InPlace).await;
    assert_fails(target.copies.activate(activations(&incoming, 0, None)).await, "no complete copy");
    source.write("a", "2").await;
    let generation =
        source.send(&target, &incoming, LastPass::Stopped, ReceiveMode::InPlace).await.generation;
    assert_fails(target.copies.activate(activations(&incoming, generation ^ 1, None)).await, "has changed");

    target.copies.activate(activations(&incoming, generation, None)).await.unwrap();
    target.run("task", IDLE, &["a"]).await;
    target.copies.activate(activations(&incoming, generation, None)).await.unwrap();
    target.copies.remove(&incoming[0]).await.unwrap();
    let old = [side("a", "old")];
    let retirement = vec![Retirement { copy: old[0].clone(), epoch: EPOCH }];
    target.copies.retire(retirement.clone()).await.unwrap();

    assert_eq!(read(target.live("a", "row")), "2");
    assert_eq!(read(target.live("a", "../archive-digest")), "v7");
    assert_eq!(target.node.runtime().volumes().inspect("a").await.unwrap().labels["tier"], "gold");
    assert!(target.side_copy_ids().await.is_empty());

    let retired = source.copies.retire(retirement.clone()).await.unwrap();
    assert_eq!(source.copies.retire(retirement).await.unwrap(), retired);
    assert_fails(source.copy(&incoming, frozen()).await, "is missing on this node");

    // The old data is the base of a standby.
    assert_eq!(target.send(&source, &old, frozen(), ReceiveMode::Journalled).await.sent_bytes, 0);
    assert_eq!(source.side_copy_ids().await, ["old"]);
    source.copies.remove(&old[0]).await.unwrap();
    assert!(source.side_copy_ids().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_swapped_as_a_whole_and_can_be_swapped_back() {
    let site = Site::start().await;
    let runtime = site.node.runtime();
    let restored = [side("a", "restored"), side("b", "restored")];
    for copy in &restored {
        let access = site.copies.fill(copy, 1).await.unwrap();
        fs::create_dir(access.folder().join(Access::DATA)).unwrap();
        fs::write(access.folder().join(Access::DATA).join("row"), "restored").unwrap();
        access.seal(7, SystemTime::now()).await.unwrap();
    }
    site.write("b", "live").await;

    assert_fails(site.copies.activate(activations(&restored, 7, None)).await, "holds other data");
    site.run("running", IDLE, &["b"]).await;
    assert_fails(site.copies.activate(activations(&restored, 7, Some("old"))).await, "in use by running");
    assert!(!site.live("a", "row").exists());

    runtime.remove("running").await.unwrap();
    runtime.create(&site.task("stopped", "cat /b/row; echo", &["b"])).await.unwrap();
    let aside = site.copies.activate(activations(&restored, 7, Some("old"))).await.unwrap().copies;
    runtime.start("stopped").await.unwrap();
    site.node.wait_for_output("stopped", "restored").await;
    within_limit(runtime.wait("stopped")).await.unwrap();

    assert_eq!(aside.len(), 1);
    site.copies.activate(activations(&[side("b", "old")], aside[0].generation, Some("older"))).await.unwrap();
    assert_eq!(read(site.live("b", "row")), "live");
    assert_eq!(site.copied(&side("b", "older"), "row").await, "restored");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_paths_are_copied_and_replaced_even_if_nested_or_single_files_or_on_another_disk() {
    let site = Site::start().await;
    let disk = site.second_disk();
    let files = [disk.join("db/row"), disk.join("db/wal/row"), site.node.place.root.join("app.sqlite")];
    fs::create_dir_all(disk.join("db/wal")).unwrap();
    files.iter().for_each(|file| fs::write(file, "before").unwrap());
    let group = [&disk.join("db/wal"), &disk.join("db"), &files[2]].map(|path| of_path(path, "checkpoint"));

    let options = BindOptions::default();
    let kind = MountKind::Bind {
        source: disk.clone(),
        propagation: Propagation::RPrivate,
        recursive: true,
        options,
    };
    let mounts = vec![Mount { target: "/disk".into(), read_only: false, kind }];
    site.node.start_container(&ContainerConfig { mounts, ..site.node.script("above", IDLE) }).await;
    let copied = site.copy(&group, frozen()).await.unwrap();
    assert!(copied.pause.is_some());
    site.node.runtime().remove("above").await.unwrap();

    files.iter().for_each(|file| fs::write(file, "after").unwrap());
    let aside = site.copies.activate(activations(&group, copied.generation, Some("old"))).await.unwrap();
    assert_eq!(files.clone().map(read), ["before"; 3]);

    let old = group.map(|copy| SideCopyRef { id: "old".into(), ..copy });
    site.copies.activate(activations(&old, aside.copies[0].generation, Some("older"))).await.unwrap();
    assert_eq!(files.map(read), ["after"; 3]);
    assert_fails(site.copies.fill(&of_path(&disk, "restored"), 1).await, "it is a mount point");
}

#[tokio::test(flavor = "multi_thread")]
async fn data_that_cannot_be_copied_is_refused() {
    let site = Site::start().await;
    let root = &site.node.place.root;

    let options = ["type", "device"].map(|option| (option.into(), "tmpfs".into())).into();
    let spec = VolumeSpec { name: Some("device".into()), options, ..VolumeSpec::default() };
    site.node.runtime().volumes().create(spec, None).await.unwrap();
    assert_fails(site.copy(&[side("device", "x")], frozen()).await, "mounts a device or file server");
    assert_fails(site.copy(&[of_path(root, "x")], frozen()).await, "overlaps the node's directory");
    assert_fails(site.copies.fill(&side("huge", "x"), u64::MAX).await, "not enough space");

    fs::create_dir(root.join("outer")).unwrap();
    std::os::unix::fs::symlink(site.second_disk(), root.join("outer/inner")).unwrap();
    for path in ["outer/inner", "outer/inner/below"] {
        assert_fails(site.copy(&[of_path(&root.join(path), "x")], frozen()).await, "inner is a symlink");
    }

    site.write("a", "1").await;
    fs::remove_file(site.live("a", "row")).unwrap();
    assert_fails(site.copies.check_not_emptied(vec![side("a", "x").volume]).await, "although it had files");
    assert!(site.side_copy_ids().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_blocks_no_other_copy_and_yields_to_a_newer_command() {
    let site = Site::start().await;
    let shadow = [side("a", "shadow")];
    site.write("a", "1").await;
    site.copy(&shadow, frozen()).await.unwrap();

    let access = site.copies.read(&shadow[0]).await.unwrap();
    fs::write(access.folder().with_extension("json"), "a damaged record is no obstacle").unwrap();
    site.write("a", "2").await;
    site.send(&site, &[side("a", "standby")], frozen(), ReceiveMode::Journalled).await;

    let reading = async move {
        access.superseded().await;
        assert_eq!(read(access.folder().join(Access::DATA).join("row")), "1");
    };
    tokio::join!(site.copy(&shadow, frozen()), reading).0.unwrap();
    assert_eq!(site.copied(&shadow[0], "row").await, "2");
}
