//! Tasks in the network namespace of their node, and tasks without a network.

use netdriver::SandboxKey;
use proto::wire::{self, TaskState};

use super::manager::Manager;
use super::node::{Node, desired, task};

/// The task has the name of its mode, and a port in host mode.
fn in_mode(mode: &str) -> wire::Task {
    let mut task = task(mode, 3);
    task.networks.clear();
    let network = wire::NetworkAttachmentConfig { target: mode.into(), ..Default::default() };
    task.spec.as_mut().unwrap().networks = vec![network];
    let port = wire::PortConfig {
        target_port: 80,
        published_port: 80,
        publish_mode: wire::port_config::PublishMode::Host.into(),
        ..Default::default()
    };
    task.endpoint = Some(wire::Endpoint { ports: vec![port], ..Default::default() });
    task
}

#[tokio::test]
async fn host_has_no_sandbox_and_none_an_empty_one_also_after_a_restart() {
    let node = Node::new();
    for is_last in [false, true] {
        let manager = Manager::start("m1").await;
        manager.assign(vec![in_mode("host"), in_mode("none")]);
        let worker = node.start(&[&manager]);
        manager.reported("host", TaskState::Running).await;
        manager.reported("none", TaskState::Running).await;
        let (host, none) = (node.runtime.config("host").unwrap(), node.runtime.config("none").unwrap());
        assert!(host.host_network && host.hostname == "h1" && host.nameservers.is_some());
        assert!(!none.host_network && none.netns.ends_with("s-none"));
        assert!(worker.networks().sandbox_state(&"host".into(), None).await.is_none());
        assert!(worker.networks().sandbox_state(&"none".into(), None).await.unwrap().network.loopback_only);
        let sandbox = &node.kernel.state().sandboxes[&SandboxKey::new("none")];
        assert!(!sandbox.outbound && !sandbox.resolver && sandbox.host_ports.is_empty());
        if is_last {
            manager.assign(["host", "none"].map(|mode| desired(in_mode(mode), TaskState::Shutdown)).into());
            manager.reported("host", TaskState::Shutdown).await;
            manager.reported("none", TaskState::Shutdown).await;
            assert!(node.kernel.state().sandboxes.is_empty());
        }
        worker.stop().await;
    }
}

#[tokio::test]
async fn a_task_takes_its_host_port_only_when_it_may_run() {
    let web = wire::Task { endpoint: in_mode("none").endpoint, ..task("web", 3) };
    let node = Node::new();
    let manager = Manager::start("m1").await;
    let worker = node.start(&[&manager]);

    manager.assign(vec![desired(web.clone(), TaskState::Ready)]);
    manager.reported("web", TaskState::Ready).await;
    assert!(node.runtime.config("web").is_some());
    assert!(node.kernel.state().sandboxes.is_empty());

    manager.assign(vec![web]);
    manager.reported("web", TaskState::Running).await;
    assert_eq!(node.kernel.state().sandboxes[&SandboxKey::new("web")].host_ports.len(), 1);
    worker.stop().await;
}
