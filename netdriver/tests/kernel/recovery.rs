//! Repairs of damaged states, restarts, and many calls at the same time.

use std::time::Instant;

use crate::lab::*;
use netdriver::{Desired, HostChange, NetworkKey, Sandbox, SandboxKey, Scope};

/// A sandbox with outbound access on one network, and a peer on another host.
async fn pair() -> (Vec<Host>, Switch, Vec<Desired>) {
    let (hosts, switch) = hosts(2).await;
    let mut desired = joined(&hosts, "red", 9);
    desired.iter_mut().flat_map(|d| d.sandboxes.values_mut()).for_each(|sandbox| sandbox.outbound = true);
    for (host, desired) in hosts.iter().zip(&desired) {
        ensure_all(host, desired).await;
    }
    (hosts, switch, desired)
}

fn has_connectivity(host: &Host) -> bool {
    host.ping("t0", "10.9.0.11") && host.ping("t0", "fd00:9::11") && host.ping("t0", "192.168.77.254")
}

/// Commands that damage the network's namespace, the sandbox, or the files in the directory `DIR`. `PORT` is the
/// sandbox's port on the network's bridge.
const DAMAGES: [(Where, &str); 18] = [
    (Where::Network, "ip link del br0"),
    (Where::Network, "ip link del vx0"),
    (Where::Network, "ip link set vx0 down"),
    (Where::Network, "ip link set vx0 nomaster"),
    (Where::Network, "ip link set vx0 mtu 1280"),
    (Where::Network, "ip link add v0123456789ab type veth"),
    (Where::Network, "ip neigh flush dev vx0 nud permanent"),
    (Where::Network, "bridge fdb del 02:42:0a:09:00:0b dev vx0 self"),
    (Where::Network, "ip link del PORT"),
    (Where::Network, "ip link set PORT nomaster"),
    (Where::Network, "bridge fdb del 02:42:0a:09:00:0a dev PORT master"),
    (Where::Sandbox, "ip link set eth0 down"),
    (Where::Sandbox, "ip addr flush dev eth0"),
    (Where::Sandbox, "ip route del default"),
    (Where::Sandbox, "ip link del eth1"),
    (Where::Files, "umount -l DIR/s-t0"),
    // The VXLAN device is deleted before its namespace is unmounted, since it would otherwise keep its VNI for a while.
    (Where::Network, "sh -c ip${IFS}link${IFS}del${IFS}vx0&&umount${IFS}-l${IFS}DIR/n-red"),
    (Where::Files, "touch DIR/s-stray"),
];

enum Where {
    Network,
    Sandbox,
    Files,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_damaged_state_is_repaired() {
    let (mut hosts, _switch, desired) = pair().await;
    let links = succeeded(&hosts[0].in_network("red", "ip -br link"));
    let port = links.lines().find(|line| line.starts_with('v') && !line.starts_with("vx0")).unwrap();
    let port = port.split('@').next().unwrap();
    let dir = hosts[0].dir().to_string_lossy().into_owned();
    for (place, command) in DAMAGES {
        let command = command.replace("PORT", port).replace("DIR", &dir);
        succeeded(&match place {
            Where::Network => hosts[0].in_network("red", &command),
            Where::Sandbox => hosts[0].in_sandbox("t0", &command),
            Where::Files => hosts[0].inside(&command),
        });
        hosts[0].restart().await;
        let changes = ensure_all(&hosts[0], &desired[0]).await;
        assert!(!changes.is_empty(), "the damage was not noticed: {command}");
        assert!(has_connectivity(&hosts[0]), "not repaired: {command}; did {changes:#?}");
        assert_eq!(
            ensure_all(&hosts[0], &desired[0]).await,
            [""; 0],
            "a second call made changes: {command}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outbound_access_returns_when_the_kernel_reports_that_its_rules_are_gone() {
    let (mut hosts, _switch, desired) = pair().await;
    // As long as the new process reaches no manager, it does not call the driver for the whole node.
    hosts[0].restart().await;
    let mut reports = hosts[0].driver.host_changes().await.unwrap();
    for damage in
        ["nft flush ruleset", "nft delete table ip swarmd_gateway", "nft flush table ip swarmd_gateway"]
    {
        succeeded(&hosts[0].inside(damage));
        // The kernel may report another table of the driver first.
        while !restore(&hosts[0], &mut reports).await.contains(&"host: set nftables table".into()) {}
        assert!(has_connectivity(&hosts[0]), "not restored: {damage}");
        assert_eq!(ensure_all(&hosts[0], &desired[0]).await, [""; 0], "an audit finds nothing: {damage}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_are_reported_after_more_than_the_socket_has_room_for() {
    let (hosts, _switch, _) = pair().await;
    let mut reports = hosts[0].driver.host_changes().await.unwrap();
    let flood = "{ echo 'add table ip flood; add chain ip flood c'
        yes 'add rule ip flood c ip saddr 192.0.2.1 accept' | head -n 20000; } | nft -f -";
    let netns = format!("--net=/run/netns/{}", hosts[0].netns);
    succeeded(&try_run("nsenter", &[&netns, "sh", "-c", flood]));
    wait_reported(&mut reports, HostChange::Rules).await;
    succeeded(&hosts[0].inside("nft delete table ip swarmd_gateway"));
    assert_eq!(restore(&hosts[0], &mut reports).await, ["host: set nftables table"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_network_is_repaired_for_a_new_sandbox() {
    let (hosts, _switch, mut desired) = pair().await;
    succeeded(&hosts[0].in_network("red", "ip link del br0"));
    let late = Sandbox {
        attachments: vec![attachment("red", 9, 50)],
        outbound: false,
        resolver: false,
        host_ports: Vec::new(),
        ingress: None,
        local: None,
        egress: Default::default(),
        reaches_metadata: false,
    };
    desired[0].sandboxes.insert("late".into(), late);
    ensure(&hosts[0], &desired[0], Scope::sandbox("late")).await;
    assert!(hosts[0].ping("late", "10.9.0.1"));
    ensure_all(&hosts[0], &desired[0]).await;
    assert!(has_connectivity(&hosts[0]), "the next audit repairs the other sandboxes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_loses_no_packet() {
    let (mut hosts, _switch, desired) = pair().await;
    let mut pings = hosts[0].start_pings("t0", "10.9.0.11");
    for _ in 0..5 {
        for (host, desired) in hosts.iter_mut().zip(&desired) {
            host.restart().await;
            assert_eq!(ensure_all(host, desired).await, [""; 0]);
        }
        pings.wait_for_answers();
    }
    pings.assert_none_lost();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn twenty_sandboxes_are_created_concurrently() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let before = host.traces();
    let mut desired = joined(&hosts, "red", 9).remove(0);
    desired.networks.insert("blue".into(), overlay(10, host.vtep).into());
    desired.sandboxes = (0..20)
        .map(|n| {
            // The networks come in both orders, so that a wrong order of locks would lead to a deadlock.
            let mut attachments = vec![attachment("red", 9, 100 + n), attachment("blue", 10, 100 + n)];
            attachments.rotate_left(usize::from(n) % 2);
            (
                SandboxKey::new(format!("t{n}")),
                Sandbox {
                    attachments,
                    outbound: true,
                    resolver: false,
                    host_ports: Vec::new(),
                    ingress: None,
                    local: None,
                    egress: Default::default(),
                    reaches_metadata: false,
                },
            )
        })
        .collect();

    // Each sandbox is created by its own call, like those of tasks, and the networks do not exist before.
    let start = Instant::now();
    let calls = desired.sandboxes.keys().map(|key| ensure(host, &desired, Scope::sandbox(key.clone())));
    futures_util::future::join_all(calls).await;
    eprintln!("20 sandboxes with 3 interfaces each: {:?}", start.elapsed());
    assert_eq!(ensure_all(host, &desired).await, [""; 0]);
    for n in 1..20 {
        assert!(host.ping("t0", &format!("10.9.0.{}", 100 + n)), "t{n}");
    }

    let calls = desired.sandboxes.keys().map(|key| {
        let rest = Desired { networks: desired.networks.clone(), ..Desired::default() };
        async move { ensure(host, &rest, Scope::sandbox(key.clone())).await }
    });
    futures_util::future::join_all(calls).await;
    ensure_all(host, &Desired::default()).await;
    assert_eq!(host.traces(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undesired_networks_and_sandboxes_are_removed() {
    let (hosts, _switch, desired) = pair().await;
    let mut less = desired[0].clone();
    less.networks.insert(NetworkKey::new("blue"), overlay(10, hosts[0].vtep).into());
    less.sandboxes.insert(
        "t9".into(),
        Sandbox {
            attachments: vec![attachment("blue", 10, 9)],
            outbound: false,
            resolver: false,
            host_ports: Vec::new(),
            ingress: None,
            local: None,
            egress: Default::default(),
            reaches_metadata: false,
        },
    );
    ensure_all(&hosts[0], &less).await;
    ensure_all(&hosts[0], &desired[0]).await;
    assert!(has_connectivity(&hosts[0]));
    assert!(!hosts[0].dir().join("n-blue").exists() && !hosts[0].dir().join("s-t9").exists());
}
