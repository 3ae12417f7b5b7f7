//! Volumes without devices and plugins, in a temporary directory.

use super::*;
use crate::services::fake;

fn named(name: &str) -> VolumeSpec {
    VolumeSpec { name: Some(name.to_owned()), ..VolumeSpec::default() }
}

#[tokio::test]
async fn a_volume_stays_until_its_last_user_has_gone() {
    let root = tempfile::tempdir().unwrap();
    let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
    for container in ["a", "b"] {
        volumes.create(named("db"), Some(container)).await.unwrap();
    }
    volumes.remove_user("a");
    let refused = volumes.remove("db").await.unwrap_err();
    assert!(refused.to_string().starts_with("remove db: volume is in use - [b]; a task keeps it until"));
    assert!(volumes.prune(|_| true).await.unwrap().removed.is_empty());
    volumes.remove_user("b");
    volumes.remove("db").await.unwrap();
    assert!(matches!(volumes.remove("db").await, Err(Error::NotFound { .. })));
    volumes.unmount("db", "b").await.unwrap();
}

#[tokio::test]
async fn a_restart_finds_all_volumes_and_finishes_a_removal() {
    let root = tempfile::tempdir().unwrap();
    let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
    let anonymous = volumes.create(VolumeSpec::default(), None).await.unwrap();
    for directory in ["volumes/restored/_data", "volumes/.tmp-1/_data"] {
        std::fs::create_dir_all(root.path().join(directory)).unwrap();
    }
    let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
    let (listed, warnings) = volumes.list().await.unwrap();
    assert!(listed[0] == anonymous && anonymous.is_anonymous && warnings.is_empty());
    assert_eq!((listed.len(), listed[1].name.as_str(), listed[1].is_anonymous), (2, "restored", false));
    assert!(!root.path().join("volumes/.tmp-1").exists());
}

#[tokio::test]
async fn a_damaged_record_is_read_from_its_spare_copy_or_reported() {
    let root = tempfile::tempdir().unwrap();
    let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
    let db = volumes.create(named("db"), None).await.unwrap();

    std::fs::write(root.path().join("volumes/db/volume.json"), "{").unwrap();
    let (listed, warnings) = volumes.list().await.unwrap();
    assert!(listed == [db] && warnings.is_empty(), "{warnings:?}");

    std::fs::write(root.path().join("volumes/db/spare/volume.json"), "").unwrap();
    let (_, warnings) = volumes.list().await.unwrap();
    assert!(warnings[0].contains("db/volume.json") && warnings[0].contains("damaged"), "{warnings:?}");
}

#[tokio::test]
async fn a_name_does_not_lead_out_of_the_directory() {
    let root = tempfile::tempdir().unwrap();
    let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
    for name in ["", ".", "..", "../volumes", "a/b", &"a".repeat(256)] {
        assert!(matches!(volumes.create(named(name), None).await, Err(Error::Name { .. })), "{name}");
        assert!(matches!(volumes.remove(name).await, Err(Error::NotFound { .. })), "{name}");
    }
}

#[tokio::test]
async fn a_node_without_a_manager_keeps_what_a_service_may_need() {
    let root = tempfile::tempdir().unwrap();
    let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
    volumes.keep_for(fake::node());
    let anonymous = volumes.create(VolumeSpec::default(), None).await.unwrap();
    for name in ["own", "shared"] {
        volumes.create(named(name), None).await.unwrap();
    }
    for name in ["shared", "of-task"] {
        volumes.acquire(named(name), "task", Path::new("/data")).await.unwrap();
    }
    volumes.release("task").await;

    let pruned = volumes.prune(|_| true).await.unwrap();
    assert_eq!((pruned.removed, pruned.unanswered.is_some()), (vec![anonymous.name], true));
    volumes.remove("own").await.unwrap();
    for name in ["shared", "of-task"] {
        assert!(matches!(volumes.remove(name).await, Err(Error::MayBeNeeded { .. })), "{name}");
        volumes.discard(name).await.unwrap();
        assert!(matches!(volumes.remove(name).await, Err(Error::NotFound { .. })), "{name}");
    }
}

#[tokio::test]
async fn a_shutdown_interrupts_the_wait_for_a_plugin() {
    let root = tempfile::tempdir().unwrap();
    let volumes = Volumes::open(root.path(), Vec::new()).await.unwrap();
    let spec = VolumeSpec { driver: "missing".into(), ..named("db") };
    let mut creation = Box::pin(volumes.create(spec, None));
    assert!(futures_util::poll!(&mut creation).is_pending());

    volumes.shutdown();

    assert!(matches!(creation.await, Err(Error::Interrupted)));
    assert!(!root.path().join("volumes/db").exists());
}
