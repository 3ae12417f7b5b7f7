//! Containers go on when containerd or swarmd is killed.

use std::time::Duration;

use engine::Error;
use engine::runtime::containerd::Containerd;
use engine::runtime::{Runtime, Status};
use nix::sys::signal::{Signal as Kill, kill};
use nix::unistd::Pid;

use crate::node::{Node, until, within_limit};

const COUNTING: &str = "i=0; while [ ! -e /tmp/stop ]; do i=$((i+1)); echo $i; sleep 0.05; done; exit 4";

#[tokio::test(flavor = "multi_thread")]
async fn containers_survive_a_restart_of_containerd() {
    let node = Node::start().await;
    let runtime = node.runtime();
    let pid = node.start_container(&node.script("lives", COUNTING)).await;
    node.wait_for_output("lives", "3").await;
    let old = runtime.containerd_pid().unwrap();
    let waiting = runtime.wait("lives");
    let crash = async {
        kill(Pid::from_raw(old.try_into().unwrap()), Kill::SIGKILL).unwrap();
        until("another containerd runs", || runtime.containerd_pid().is_some_and(|pid| pid != old)).await;
        within_limit(async {
            while runtime.list().await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
        let state = runtime.inspect("lives").await.unwrap().unwrap();
        assert_eq!(state.status, Status::Running { pid });
        std::fs::write(format!("/proc/{pid}/root/tmp/stop"), "").unwrap();
    };
    let (exit, ()) = tokio::join!(within_limit(waiting), crash);
    assert_eq!(exit.unwrap().code, 4);
    let numbers: Vec<usize> = node
        .output("lives")
        .await
        .iter()
        .map(|line| String::from_utf8_lossy(&line.data).trim().parse().unwrap())
        .collect();
    assert_eq!(numbers, (1..=numbers.len()).collect::<Vec<_>>());
    runtime.remove("lives").await.unwrap();
    runtime.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_ends_while_containerd_is_stopped_keeps_its_exit_code() {
    let mut node = Node::start().await;
    let config = node.script("job", COUNTING);
    let pid = node.start_container(&config).await;
    node.runtime().shutdown().await;
    std::fs::write(format!("/proc/{pid}/root/tmp/stop"), "").unwrap();
    until("the container has ended", || !std::fs::exists(format!("/proc/{pid}")).unwrap()).await;
    // The second containerd finds no shim any more.
    for _ in 0..2 {
        node.restart().await;
        let status = node.runtime().inspect("job").await.unwrap().unwrap().status;
        assert!(matches!(&status, Status::Exited(exit) if exit.code == 4), "{status:?}");
    }
    let runtime = node.runtime();
    assert!(matches!(runtime.start("job").await, Err(Error::Exists { .. })));
    assert_eq!(within_limit(runtime.wait("job")).await.unwrap().code, 4);
    runtime.reset(&node.script("job", "exit 5")).await.unwrap();
    runtime.start("job").await.unwrap();
    assert_eq!(within_limit(runtime.wait("job")).await.unwrap().code, 5);
    runtime.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_containerd_of_the_operator_keeps_an_exit_code_over_its_restart() {
    let mut operator = Node::start().await;
    let socket = operator.config.exec_root.join("containerd/containerd.sock");
    let node = Node::start_with(|config| config.containerd = Some(socket)).await;
    let pid = node.start_container(&node.script("job", COUNTING)).await;
    std::fs::write(format!("/proc/{pid}/root/tmp/stop"), "").unwrap();
    until("the container has ended", || !std::fs::exists(format!("/proc/{pid}")).unwrap()).await;
    operator.restart().await;
    assert_eq!(within_limit(node.runtime().wait("job")).await.unwrap().code, 4);
    node.runtime().remove("job").await.unwrap();
    operator.runtime().shutdown().await;
}

/// Cancels the start of a container at different times, as if the process that requested it was killed.
#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_start_leaves_no_process() {
    let node = Node::start().await;
    let runtime = node.runtime();
    for delay_ms in (0..200).step_by(10) {
        let id = format!("broken-off-after-{delay_ms}");
        runtime.create(&node.script(&id, "sleep 1000")).await.unwrap();
        let _ = tokio::time::timeout(Duration::from_millis(delay_ms), runtime.start(&id)).await;
        within_limit(removed(&node, &id)).await;
    }
    wait_until_only_containerd_runs(&node).await;
    runtime.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shims_that_containerd_has_lost_are_killed() {
    let mut node = Node::start().await;
    for id in ["waited-for", "removed", "found"] {
        node.start_container(&node.script(id, "sleep 1000")).await;
        remove_from_state(&node, id);
    }
    let old = node.runtime().containerd_pid().unwrap();
    let waiting = async {
        let (exit, ()) = tokio::join!(node.runtime().wait("waited-for"), async {
            kill(Pid::from_raw(old.try_into().unwrap()), Kill::SIGKILL).unwrap();
            until("another containerd runs", || {
                node.runtime().containerd_pid().is_some_and(|pid| pid != old)
            })
            .await;
            removed(&node, "removed").await;
        });
        exit
    };
    assert_eq!(within_limit(waiting).await.unwrap().code, 137);
    let left: Vec<_> = node.runtime().list().await.unwrap().into_iter().map(|state| state.id).collect();
    assert_eq!(left.len(), 2, "{left:?}");
    assert_eq!(shims(&node).len(), 1, "the shim of the container that no call has concerned");

    node.runtime().shutdown().await;
    node.runtime = Some(Containerd::start(node.config.clone()).await.unwrap().into());
    wait_until_only_containerd_runs(&node).await;
    node.runtime().shutdown().await;
}

/// Repeats a call like the runner of a task, since containerd may not run, or may still work on an interrupted request.
async fn removed(node: &Node, id: &str) {
    while node.runtime().remove(id).await.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Removes a running container from containerd's state, so that the next containerd does not know it.
fn remove_from_state(node: &Node, id: &str) {
    let tasks = node.config.exec_root.join("containerd/state/io.containerd.runtime.v2.task/swarm");
    std::fs::rename(tasks.join(id), node.place.root.join(id)).unwrap();
}

fn shims(node: &Node) -> Vec<u32> {
    let name = |pid: &u32| std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    node.place.processes().into_iter().filter(|pid| name(pid).starts_with("containerd-shim")).collect()
}

async fn wait_until_only_containerd_runs(node: &Node) {
    let containerd = node.runtime().containerd_pid().unwrap();
    until("only containerd is left", || node.place.processes() == [containerd]).await;
}

/// Drops an async runtime with everything in it, as if its process was killed.
#[test]
fn another_process_adopts_containerd_and_containers() {
    let mut node = Node::stopped();
    let start = || tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let (first, config) = (start(), node.config.clone());
    let (old, pid) = first.block_on(async {
        let archive = crate::image::plain().oci_archive(crate::node::IMAGE);
        node.runtime = Some(Containerd::start(config).await.unwrap().into());
        node.images().load_named(Box::new(std::io::Cursor::new(archive))).await.unwrap();
        let pid = node.start_container(&node.script("adopted", COUNTING)).await;
        node.start_container(&node.script("ended", "exit 9")).await;
        within_limit(node.runtime().wait("ended")).await.unwrap();
        (node.runtime().containerd_pid().unwrap(), pid)
    });
    first.shutdown_timeout(Duration::ZERO);
    node.runtime = None;

    start().block_on(async {
        node.runtime = Some(Containerd::start(node.config.clone()).await.unwrap().into());
        let runtime = node.runtime();
        assert_eq!(runtime.containerd_pid(), Some(old));
        let mut states = runtime.list().await.unwrap();
        states.sort_by(|one, other| one.id.cmp(&other.id));
        assert_eq!(states[0].status, Status::Running { pid });
        assert!(matches!(&states[1].status, Status::Exited(exit) if exit.code == 9));
        std::fs::write(format!("/proc/{pid}/root/tmp/stop"), "").unwrap();
        assert_eq!(within_limit(runtime.wait("adopted")).await.unwrap().code, 4);
        // The adopted containerd is supervised as well.
        kill(Pid::from_raw(old.try_into().unwrap()), Kill::SIGKILL).unwrap();
        until("another containerd runs", || runtime.containerd_pid().is_some_and(|pid| pid != old)).await;
        runtime.shutdown().await;
        assert_eq!(runtime.containerd_pid(), None);
    });
}
