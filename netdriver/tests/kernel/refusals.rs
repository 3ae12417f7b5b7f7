//! Errors: each is reported in one line, and does not affect the rest of the node.

use crate::lab::*;
use netdriver::{Config, Desired, Netdriver, Sandbox, Scope};

async fn ensure_errors(host: &Host, desired: &Desired) -> Vec<String> {
    let report = host.driver.ensure(desired, Scope::All).await;
    report.errors.iter().map(|(subject, error)| format!("{subject}: {error}")).collect()
}

fn single_network(host: &Host, change: impl Fn(&mut netdriver::Overlay)) -> Desired {
    let mut overlay = overlay(9, host.vtep);
    change(&mut overlay);
    Desired { networks: [("red".into(), overlay.into())].into(), ..Desired::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_names_a_vni_in_use() {
    let (hosts, _switch) = hosts(1).await;
    succeeded(&hosts[0].inside("ip link add other type vxlan id 9 dstport 4789 local 192.168.77.1"));
    assert_eq!(
        ensure_errors(&hosts[0], &single_network(&hosts[0], |_| {})).await,
        [
            "network red: VXLAN network identifier 9 is in use by another VXLAN device of this host on UDP port 4789; \
             \"ip -d link show type vxlan\" lists them"
        ]
    );

    succeeded(&hosts[0].inside("ip link delete other"));
    ensure_all(&hosts[0], &joined(&hosts, "red", 9)[0]).await;
    assert!(hosts[0].ping("t0", "10.9.0.1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_names_a_port_in_use() {
    let (hosts, _switch) = hosts(1).await;
    let squatter = hosts[0].bind_udp("0.0.0.0:4789");
    let errors = ensure_errors(&hosts[0], &single_network(&hosts[0], |_| {})).await;
    drop(squatter);
    let own = format!("PID {}", std::process::id());
    let [error] = &errors[..] else { panic!("{errors:?}") };
    assert!(error.starts_with("network red: UDP port 4789 is in use by another program of this host, "));
    assert!(error.contains(&own) && error.ends_with("; stop it, VXLAN needs the port"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_networks_are_refused_without_any_change() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let before = host.traces();
    let cases: Vec<(Desired, &str)> = vec![
        (
            single_network(host, |o| o.local = "192.168.77.200".parse().unwrap()),
            "no device of this host has the address 192.168.77.200",
        ),
        (single_network(host, |o| o.vni = 1 << 24), "vni \"16777216\": 1 to 16777215 is allowed"),
        (single_network(host, |o| o.mtu = Some(67)), "mtu \"67\""),
        (
            single_network(host, |o| o.subnets[0].gateway = "10.8.0.1".parse().unwrap()),
            "gateway \"10.8.0.1\"",
        ),
        (
            Desired {
                networks: [("../red".into(), overlay(9, host.vtep).into())].into(),
                ..Desired::default()
            },
            "network \"../red\"",
        ),
    ];
    for (desired, expected) in cases {
        let errors = ensure_errors(host, &desired).await;
        assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
        assert_eq!(host.traces(), before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_sandbox_does_not_affect_others() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let mut desired = joined(&hosts, "red", 9).remove(0);
    let lost = Sandbox {
        attachments: vec![attachment("nowhere", 9, 50)],
        outbound: false,
        resolver: false,
        host_ports: Vec::new(),
        ingress: None,
        local: None,
        egress: Default::default(),
        reaches_metadata: false,
    };
    desired.sandboxes.insert("lost".into(), lost);
    let report = host.driver.ensure(&desired, Scope::All).await;
    let error = sandbox_error(&report, "lost").unwrap();
    assert_eq!(
        error.to_string(),
        "the sandbox is attached to network nowhere, which is not configured on this node"
    );
    assert!(sandbox_error(&report, "t0").is_none());
    assert!(host.ping("t0", "10.9.0.1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_peer_with_a_vtep_of_the_other_family_is_skipped() {
    let (hosts, _switch) = hosts(2).await;
    let mut desired = joined(&hosts, "red", 9);
    let red = overlays(&mut desired[0]).next().unwrap();
    red.peers.extend([peer(9, 99, "fd77::9".parse().unwrap())]);
    ensure_all(&hosts[1], &desired[1]).await;
    let report = hosts[0].driver.ensure(&desired[0], Scope::All).await;
    let errors: Vec<String> = report.errors.iter().map(|(_, error)| error.to_string()).collect();
    let expected = "peer e99 cannot be reached: its VXLAN tunnel endpoint fd77::9 and this node's, 192.168.77.1, are of \
                    different address families";
    assert_eq!(errors, [expected]);
    assert!(sandbox_error(&report, "t0").is_none() && hosts[0].ping("t0", "10.9.0.11"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sandbox_reports_the_error_of_its_network() {
    let (hosts, _switch) = hosts(1).await;
    let mut desired = joined(&hosts, "red", 9).remove(0);
    overlays(&mut desired).for_each(|overlay| overlay.local = "192.168.77.200".parse().unwrap());
    let report = hosts[0].driver.ensure(&desired, Scope::sandbox("t0")).await;
    let error = sandbox_error(&report, "t0").unwrap().to_string();
    assert!(error.starts_with("network red: no device of this host has"), "{error}");
}

#[tokio::test]
async fn an_invalid_gateway_is_refused_at_once() {
    let config =
        Config { gateway_bridge: "much_too_long_a_name".into(), ..Config::new("/nonexistent/nd-netns") };
    let error = Netdriver::open(config).await.unwrap_err().to_string();
    assert_eq!(error, "gateway bridge \"much_too_long_a_name\": a device name of 1 to 15 bytes is allowed");
}

/// On a kernel with all features, the network is created.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_kernel_support_encrypted_networks_are_refused() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let lacks = host.driver.missing_for_encryption().to_string();
    let before = host.traces();
    let encryption = netdriver::Encryption {
        keys: [(1, netdriver::Secret::new([7; 32]))].into(),
        sending: 1,
        ..netdriver::Encryption::without_keys()
    };
    let sealed = single_network(host, |overlay| overlay.encryption = Some(encryption.clone()));
    let errors = ensure_errors(host, &sealed).await;
    if lacks.is_empty() {
        assert!(errors.is_empty(), "{errors:?}");
        return;
    }
    let expected = "network red: the network is encrypted, and this node's kernel lacks";
    assert_eq!(errors, [format!("{expected} {lacks}")]);
    assert_eq!(host.traces(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_encrypted_network_without_keys_is_refused() {
    let (hosts, _switch) = hosts(1).await;
    let sealed = single_network(&hosts[0], |o| o.encryption = Some(netdriver::Encryption::without_keys()));
    let errors = ensure_errors(&hosts[0], &sealed).await;
    assert_eq!(errors, ["network red: sending \"0\": it must be one of the keys"]);
}
