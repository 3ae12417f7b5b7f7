//! Networks without devices, and calls that leave a part of the node to others.

use netdriver::{Desired, Netns, Network, Sandbox, Scope};

use crate::lab::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn none_gives_no_interface_and_host_no_sandbox() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let on = |network| Sandbox { attachments: vec![attachment(network, 9, 2)], ..Sandbox::default() };
    let mut desired = Desired {
        networks: [("host".into(), Network::Host), ("none".into(), Network::None)].into(),
        sandboxes: [("shares".into(), on("host")), ("alone".into(), on("none"))].into(),
        ..Desired::default()
    };
    ensure_all(host, &desired).await;
    assert_eq!(host.driver.namespaces.existing_netns().unwrap(), [Netns::Sandbox("alone".into())]);
    assert_eq!(succeeded(&host.in_sandbox("alone", "ip -o link")).lines().count(), 1);
    assert!(ensure_all(host, &desired).await.is_empty());

    desired.sandboxes.insert("shares".into(), Sandbox { outbound: true, ..on("host") });
    let report = host.driver.ensure(&desired, Scope::All).await;
    assert!(sandbox_error(&report, "shares").unwrap().to_string().contains("no other network"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spared_networks_and_sandboxes_stay_as_they_are() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let mut desired = joined(&hosts, "red", 9).remove(0);
    desired.sandboxes.values_mut().for_each(|sandbox| sandbox.outbound = true);
    ensure_all(host, &desired).await;
    let spared = host.driver.namespaces.existing_netns().unwrap().into_iter().collect();
    desired.sandboxes.insert("stray".into(), Sandbox { outbound: true, ..Sandbox::default() });
    ensure_all(host, &desired).await;

    ensure(host, &Desired::default(), Scope::AllExcept(spared)).await;
    desired.sandboxes.remove(&"stray".into());
    assert!(ensure_all(host, &desired).await.is_empty(), "only the stray has gone");
}
