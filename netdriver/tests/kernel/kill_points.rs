//! Kills a process at each of its changes to the kernel in turn. Another process must then reach its own desired state,
//! whether that is the same or an empty one.
//!
//! The killed process is this program again. The variable `SWARMD_DIE_AT` names the step at which it is killed.

use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use crate::lab::*;
use netdriver::{Config, Desired, Netdriver, Netns, Sandbox, Scope, Service, Services};
use nix::libc::SIGKILL;

const HOST: &str = "ND_HOST";
const DIR: &str = "ND_DIR";
const STATE: &str = "ND_STATE";

/// The desired state with this name.
fn desired_state(name: &str) -> Desired {
    let vtep = "192.168.77.1".parse().unwrap();
    let sandbox = |attachments| Sandbox {
        attachments,
        outbound: true,
        resolver: true,
        host_ports: Vec::new(),
        ingress: None,
        local: None,
        egress: Default::default(),
        reaches_metadata: false,
    };
    let service = |backends: &[u16]| {
        let backends = backends.iter().map(|number| addresses(9, *number)[0].addr()).collect();
        let service = Arc::new(Service { backends, ..Service::default() });
        Services::unit(addresses(9, 200)[0].addr(), service)
    };
    let mut red = overlay(9, vtep);
    red.peers = [11, 12].map(|number| peer(9, number, "192.168.77.2".parse().unwrap())).into_iter().collect();
    red.services = service(&[10, 11]);
    match name {
        "nothing" => Desired::default(),
        "task" => Desired {
            networks: [("red".into(), red.into())].into(),
            sandboxes: [("t0".into(), sandbox(vec![attachment("red", 9, 10)]))].into(),
            mesh: Default::default(),
            local: Default::default(),
        },
        // The VTEP is another one, one peer has moved, one was removed and one added; tasks were added and changed.
        "other" => {
            red.port = 4790;
            red.peers =
                [11, 13].map(|number| peer(9, number, "192.168.77.3".parse().unwrap())).into_iter().collect();
            red.services = service(&[11, 13]);
            let both = vec![attachment("red", 9, 10), attachment("blue", 10, 10)];
            Desired {
                networks: [("red".into(), red.into()), ("blue".into(), overlay(10, vtep).into())].into(),
                sandboxes: [("t0".into(), sandbox(both)), ("t1".into(), sandbox(vec![]))].into(),
                mesh: Default::default(),
                local: Default::default(),
            }
        }
        other => panic!("there is no desired state {other}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the process that is killed: started by the other tests"]
async fn child() {
    let of = |name: &str| std::env::var(name).unwrap();
    let config = Config { host_netns: Some(of(HOST).into()), ..Config::new(PathBuf::from(of(DIR))) };
    let driver = Netdriver::open(config).await.unwrap();
    let report = driver.ensure(&desired_state(&of(STATE)), Scope::All).await;
    assert!(report.errors.is_empty(), "{:?}", report.errors);
}

struct Node {
    host: Host,
    _switch: Switch,
}

impl Node {
    async fn new() -> Self {
        let (mut hosts, switch) = hosts(1).await;
        Self { host: hosts.remove(0), _switch: switch }
    }

    /// Starts a process that applies the state `name` and is killed at its `n`-th step. Returns whether it had so many
    /// steps.
    fn kill_at(&self, name: &str, n: usize) -> bool {
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "--exact", "kill_points::child", "--nocapture"])
            .env(HOST, format!("/run/netns/{}", self.host.netns))
            .env(DIR, self.host.dir())
            .env(STATE, name)
            .env(failpoint::VARIABLE, format!("@{n}"))
            .output()
            .unwrap();
        let died = child.status.signal() == Some(SIGKILL);
        let stderr = String::from_utf8_lossy(&child.stderr);
        assert!(died || child.status.success(), "step {n} towards {name}: {}: {stderr}", child.status);
        died
    }

    /// Applies the state `name` by a new process, checks that a second call changes nothing, and returns the kernel's
    /// state.
    async fn apply(&mut self, name: &str) -> String {
        self.host.restart().await;
        ensure_all(&self.host, &desired_state(name)).await;
        assert_eq!(
            ensure_all(&self.host, &desired_state(name)).await,
            [""; 0],
            "a second call made changes: {name}"
        );
        self.snapshot().await
    }

    async fn snapshot(&self) -> String {
        let mut kernel_state = self.host.driver.observe().await.unwrap();
        for (netns, namespace) in &mut kernel_state {
            // The kernel chooses these values at random.
            let drawn = |name: &String| matches!(netns, Netns::Network(_)) && name != "br0";
            namespace.links.iter_mut().filter(|(name, _)| drawn(name)).for_each(|(_, link)| link.mac = None);
        }
        let views = kernel_state.keys().map(|netns| {
            let shown = match netns {
                Netns::Host => self.host.traces(),
                Netns::Network(_) => String::new(),
                Netns::Sandbox(key) => succeeded(&self.host.in_sandbox(key.as_str(), "nft list ruleset")),
            };
            // The order of chains and the indices of devices depend on the order of their creation.
            let mut lines: Vec<_> =
                shown.lines().map(|line| line.trim().split("@if").next().unwrap()).collect();
            lines.sort_unstable();
            format!("{netns}:\n{}", lines.join("\n"))
        });
        format!("{kernel_state:#?}\n{}", views.collect::<Vec<_>>().join("\n"))
    }

    /// Kills a process at its `n`-th step towards the state `name`, and then applies the state `then`. Returns whether
    /// there is such a step.
    async fn kill_towards(&mut self, name: &str, n: usize, then: &str, expected: &str) -> bool {
        let died = self.kill_at(name, n);
        let snapshot = self.apply(then).await;
        assert!(
            snapshot == expected,
            "after a kill at step {n} towards {name}, {then} differs:\n{}",
            difference(expected, &snapshot)
        );
        died
    }
}

fn difference(expected: &str, found: &str) -> String {
    let (expected, found): (BTreeSet<_>, BTreeSet<_>) = (expected.lines().collect(), found.lines().collect());
    format!(
        "missing {:#?}, left over {:#?}",
        expected.difference(&found).collect::<Vec<_>>(),
        found.difference(&expected).collect::<Vec<_>>()
    )
}

/// Kills a process between two states at its first step, its second and so on. After each, another process applies one
/// of the states.
async fn kill_at_each_step(one: &str, other: &str, then: &str) {
    let mut node = Node::new().await;
    let wanted = node.apply(then).await;
    let mut n = 1;
    loop {
        ensure_all(&node.host, &desired_state(one)).await;
        if !node.kill_towards(other, n, then, &wanted).await {
            break;
        }
        n += 1;
    }
    eprintln!("{} steps from {one} to {other}", n - 1);
    assert!(n > 8, "too few steps were reached: {n}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_attachment_is_completed() {
    kill_at_each_step("nothing", "task", "task").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_attachment_is_removed_if_it_is_not_desired() {
    kill_at_each_step("nothing", "task", "nothing").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_removal_is_completed() {
    kill_at_each_step("task", "nothing", "nothing").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_removal_is_undone_if_the_task_is_desired() {
    kill_at_each_step("task", "nothing", "task").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_change_is_completed() {
    kill_at_each_step("task", "other", "other").await;
}
