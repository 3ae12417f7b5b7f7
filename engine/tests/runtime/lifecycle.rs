//! The life of a container, from its creation to its removal.

use std::path::Path;
use std::time::{Duration, Instant};

use engine::Error;
use engine::logs::LogSource;
use engine::runtime::{ContainerConfig, Runtime, Signal, Status};

use crate::node::{Node, until, within_limit};

#[tokio::test(flavor = "multi_thread")]
async fn a_container_runs_and_is_removed_completely() {
    let node = Node::start().await;
    let runtime = node.runtime();
    let mut config = node.script("life", "echo out; echo err >&2; exit 7");
    config.labels.insert("a.b".into(), "x".repeat(10_000));
    runtime.create(&config).await.unwrap();
    let state = runtime.inspect("life").await.unwrap().unwrap();
    assert_eq!((state.status, &state.labels), (Status::Created, &config.labels));
    assert!(matches!(runtime.create(&config).await, Err(Error::Exists { .. })));
    assert!(matches!(runtime.wait("life").await, Err(Error::NotRunning { .. })));

    runtime.start("life").await.unwrap();
    let exit = within_limit(runtime.wait("life")).await.unwrap();
    assert_eq!((exit.code, exit.oom), (7, false));
    let listed = runtime.list().await.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].status, Status::Exited(exit));
    assert!(matches!(runtime.kill("life", Signal::TERM).await, Err(Error::NotRunning { .. })));
    runtime.stop("life", None, Duration::ZERO).await.unwrap();

    runtime.remove("life").await.unwrap();
    runtime.remove("life").await.unwrap();
    assert_eq!(runtime.list().await.unwrap(), []);
    assert!(matches!(runtime.wait("life").await, Err(Error::NoSuchContainer { .. })));
    assert_eq!(node.place.mounts(), Vec::<std::path::PathBuf>::new());
    let processes = node.place.processes();
    assert_eq!(processes, [runtime.containerd_pid().unwrap()]);

    let lines = node.output("life").await;
    let mut found: Vec<_> = lines.iter().map(|line| (line.source, line.data.as_slice())).collect();
    found.sort_by_key(|(source, _)| *source == LogSource::Stderr);
    assert_eq!(found, [(LogSource::Stdout, &b"out\n"[..]), (LogSource::Stderr, b"err\n")]);
    runtime.remove_logs("life").await.unwrap();
    assert_eq!(node.output("life").await, []);
    assert!(!node.config.data_root.join("containers/life").exists());
    runtime.shutdown().await;
    assert_eq!(node.place.processes(), Vec::<u32>::new());
}

/// The state after the OCI runtime was killed when it had created only the cgroup.
#[tokio::test(flavor = "multi_thread")]
async fn a_control_group_without_a_task_is_removed_with_its_container() {
    let node = Node::start().await;
    let runtime = node.runtime();
    runtime.create(&node.script("early", "true")).await.unwrap();
    let group = Path::new("/sys/fs/cgroup/pids").join(node.config.cgroup_parent.trim_start_matches('/'));
    std::fs::create_dir_all(group.join("early")).unwrap();
    runtime.remove("early").await.unwrap();
    assert!(!group.join("early").exists());
    runtime.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_sends_the_signal_and_kills_after_the_grace_period() {
    let node = Node::start().await;
    let runtime = node.runtime();
    let trapping = |id: &str, signal: &str| {
        node.script(
            id,
            &format!("trap 'echo got {signal}; exit 3' {signal}; echo ready; while :; do sleep 0.1; done"),
        )
    };
    let stop = async |config: ContainerConfig, signal: Option<Signal>, grace: u64| {
        node.start_container(&config).await;
        node.wait_for_output(&config.id, "ready").await;
        let begun = Instant::now();
        within_limit(runtime.stop(&config.id, signal, Duration::from_secs(grace))).await.unwrap();
        let code = runtime.wait(&config.id).await.unwrap().code;
        (code, begun.elapsed() < Duration::from_secs(5))
    };
    // The signals come from the image, from the container's settings, and from the caller.
    assert_eq!(stop(trapping("image", "USR1"), None, 30).await, (3, true));
    let own = ContainerConfig { stop_signal: Some("INT".parse().unwrap()), ..trapping("own", "INT") };
    assert_eq!(stop(own, None, 30).await, (3, true));
    assert_eq!(stop(trapping("given", "TERM"), Some(Signal::TERM), 30).await, (3, true));
    // These containers ignore the signal.
    assert_eq!(stop(trapping("deaf", "TERM"), Some("HUP".parse().unwrap()), 0).await, (137, true));
    let deaf = node.script("deafer", "trap '' TERM; echo ready; while :; do sleep 0.1; done");
    assert_eq!(stop(deaf, Some(Signal::TERM), 1).await, (137, true));
    // A running container is removed.
    node.start_container(&node.script("running", "sleep 1000")).await;
    within_limit(runtime.remove("running")).await.unwrap();
    assert!(matches!(
        runtime.stop("running", None, Duration::ZERO).await,
        Err(Error::NoSuchContainer { .. })
    ));
    runtime.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn twenty_containers_run_concurrently() {
    let node = Node::start().await;
    let ids: Vec<String> = (0..20).map(|number| format!("many-{number}")).collect();
    let run = async |id: &String| {
        let config = node.script(id, "cat /etc/marker; exit 5");
        let (exit, lines) = node.run(&config).await;
        node.runtime().remove(id).await.unwrap();
        (exit.code, lines.len())
    };
    let outcomes = futures_util::future::join_all(ids.iter().map(run)).await;
    assert_eq!(outcomes, [(5, 1)].repeat(20));
    assert_eq!(node.runtime().list().await.unwrap(), []);
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_created_container_keeps_its_image() {
    let node = Node::start().await;
    let config = node.script("waiting", "echo here");
    node.runtime().create(&config).await.unwrap();
    let refused = node.images().remove_names(&config.image, false).await;
    assert!(matches!(refused, Err(Error::ImageInUse { .. })), "{refused:?}");
    // This call runs the garbage collector before it returns.
    node.images().remove_names(&config.image, true).await.unwrap();
    node.runtime().start("waiting").await.unwrap();
    assert_eq!(within_limit(node.runtime().wait("waiting")).await.unwrap().code, 0);
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_is_removed_during_a_garbage_collection_leaves_no_files() {
    let node = Node::start().await;
    let snapshots = node.config.data_root.join("containerd/io.containerd.snapshotter.v1.overlayfs/snapshots");
    let list =
        || -> Vec<_> { std::fs::read_dir(&snapshots).unwrap().flatten().map(|entry| entry.path()).collect() };
    node.run(&node.script("large", "echo >/marker")).await;
    let large = list().into_iter().find(|snapshot| snapshot.join("fs/marker").exists()).unwrap().join("fs");
    node.run(&node.script("small", "true")).await;
    // To delete so many files keeps the collection busy. Links are made faster than files.
    let links = Vec::from_iter((0..30_000).map(|number| large.join(number.to_string())));
    links.iter().for_each(|link| std::fs::hard_link(large.join("marker"), link).unwrap());

    node.runtime().remove("large").await.unwrap();
    until("the collection has begun", || links[..100].iter().any(|link| !link.exists())).await;
    node.runtime().remove("small").await.unwrap();
    until("only the two layers of the image are left", || list().len() == 2).await;
    node.runtime().shutdown().await;
}
