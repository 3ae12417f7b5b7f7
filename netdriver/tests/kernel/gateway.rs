//! The gateway: NAT, isolation between tasks, and addresses.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::lab::*;
use netdriver::{Config, Desired, Netdriver, Sandbox, Scope, SubnetPool};

fn outbound(count: usize) -> Desired {
    let sandbox = Sandbox {
        attachments: Vec::new(),
        outbound: true,
        resolver: false,
        host_ports: Vec::new(),
        ingress: None,
        local: None,
        egress: Default::default(),
        reaches_metadata: false,
    };
    Desired {
        sandboxes: (0..count).map(|n| (format!("t{n}").into(), sandbox.clone())).collect(),
        ..Desired::default()
    }
}

fn address(host: &Host, sandbox: &str) -> String {
    let line = succeeded(&host.in_sandbox(sandbox, "ip -4 -br addr show eth0"));
    line.split_whitespace().nth(2).unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_reach_the_outside_by_nat_and_not_each_other() {
    let (hosts, switch) = hosts(1).await;
    let host = &hosts[0];
    ensure_all(host, &outbound(2)).await;
    assert_eq!([address(host, "t0"), address(host, "t1")], ["172.18.0.2/16", "172.18.0.3/16"]);
    // The underlay has no route to 172.18.0.0/16, so a reply proves that the address was translated.
    assert!(host.ping("t0", "192.168.77.254"), "out");
    assert!(host.ping("t0", "172.18.0.1"), "the host itself");
    assert!(!host.ping("t0", "172.18.0.3"), "another task");
    // The host does not forward packets between them either.
    succeeded(&host.in_sandbox("t0", "ip route add 172.18.0.3/32 via 172.18.0.1"));
    assert!(!host.ping("t0", "172.18.0.3"), "another task, routed");
    // Nor can other hosts reach them.
    succeeded(&switch.inside("ip route add 172.18.0.0/16 via 192.168.77.1"));
    assert!(!switch.inside("ping -c 1 -W 1 172.18.0.2").status.success(), "inwards");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unprivileged_task_may_ping_and_bind_low_ports() {
    let (hosts, _switch) = hosts(1).await;
    ensure_all(&hosts[0], &outbound(1)).await;
    let sysctl = |name: &str| succeeded(&hosts[0].in_sandbox("t0", &format!("sysctl -n {name}")));
    assert_eq!(sysctl("net.ipv4.ip_unprivileged_port_start").trim(), "0");
    assert_eq!(sysctl("net.ipv4.ping_group_range").split_whitespace().last(), Some("2147483647"));
    assert_eq!(sysctl("net.ipv4.ip_forward").trim(), "0", "a task on two networks does not connect them");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn addresses_survive_a_restart_and_are_unique() {
    let (mut hosts, _switch) = hosts(1).await;
    let mut desired = outbound(3);
    ensure_all(&hosts[0], &desired).await;
    let before: Vec<String> = (0..3).map(|n| address(&hosts[0], &format!("t{n}"))).collect();

    desired.sandboxes.remove(&"t0".into());
    hosts[0].restart().await;
    desired.sandboxes.extend(outbound(6).sandboxes.into_iter().skip(3));
    ensure_all(&hosts[0], &desired).await;
    let after: Vec<String> = (1..6).map(|n| address(&hosts[0], &format!("t{n}"))).collect();
    assert_eq!(before[1..], after[..2]);
    assert_eq!(after.iter().collect::<BTreeSet<_>>().len(), after.len(), "{after:?}");
}

/// Gives the host a network of its own. Without a port the bridge has no carrier, but there is a route.
fn add_lan(host: &Host, address: &str) {
    for line in
        ["ip link add lan0 type bridge", &format!("ip addr add {address} dev lan0"), "ip link set lan0 up"]
    {
        succeeded(&host.inside(line));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_gets_a_subnet_that_the_host_does_not_use() {
    let (mut hosts, _switch) = hosts(1).await;
    add_lan(&hosts[0], "172.18.0.9/16");
    let routes = hosts[0].driver.routes().await.unwrap();
    assert!(routes.contains(&net("172.24.0.0/16")), "the managers avoid it as well: {routes:?}");
    ensure_all(&hosts[0], &outbound(1)).await;
    assert_eq!(address(&hosts[0], "t0"), "172.24.0.2/16");
    assert!(hosts[0].ping("t0", "192.168.77.254") && hosts[0].ping("t0", "172.18.0.9"));

    // The operator chooses other pools.
    let pool = SubnetPool::new("10.55.0.0/16".parse().unwrap(), 24).unwrap();
    let host_netns = Some(format!("/run/netns/{}", hosts[0].netns).into());
    let config = Config { host_netns, gateway_pools: vec![pool], ..Config::new(hosts[0].dir()) };
    hosts[0].driver = Arc::new(Netdriver::open(config).await.unwrap());
    ensure_all(&hosts[0], &outbound(1)).await;
    assert_eq!(address(&hosts[0], "t0"), "10.55.0.2/24");
    assert!(hosts[0].ping("t0", "192.168.77.254"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_moves_when_the_host_needs_its_subnet() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let mut desired = joined(&hosts, "red", 9).remove(0);
    desired.sandboxes.extend(outbound(3).sandboxes.split_off(&"t1".into()));
    desired.sandboxes.values_mut().for_each(|sandbox| sandbox.outbound = true);
    ensure_all(host, &desired).await;
    assert!(!host.driver.gateway.must_move_gateway().await.unwrap());

    add_lan(host, "172.18.7.9/24");
    assert!(host.driver.gateway.must_move_gateway().await.unwrap());
    ensure_all(host, &desired).await;
    assert!(["t1", "t2"].iter().all(|sandbox| address(host, sandbox).starts_with("172.24.0.")));
    for sandbox in ["t0", "t1", "t2"] {
        assert!(host.ping(sandbox, "192.168.77.254") && host.ping(sandbox, "172.18.7.9"), "{sandbox}");
    }
    assert!(!host.driver.gateway.must_move_gateway().await.unwrap());
    assert_eq!(ensure_all(host, &desired).await, [""; 0], "it stays there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_reach_the_outside_although_docker_drops_forwarded_packets() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    // As Docker sets it up.
    for line in [
        "nft add table ip filter",
        "nft add chain ip filter DOCKER-USER",
        "nft add chain ip filter FORWARD { type filter hook forward priority filter ; policy drop ; }",
        "nft add rule ip filter FORWARD jump DOCKER-USER",
        "nft add rule ip filter DOCKER-USER counter return",
    ] {
        succeeded(&host.inside(line));
    }
    let before = host.traces();
    ensure_all(host, &outbound(1)).await;
    assert!(host.ping("t0", "192.168.77.254"));
    assert_eq!(host.driver.forwarding_obstacles().await.unwrap(), [""; 0]);
    assert_eq!(ensure_all(host, &outbound(1)).await, [""; 0]);

    // Docker or ufw loads its rules again.
    let added = ["host: add exceptions to nftables table filter"];
    let mut reports = host.driver.host_changes().await.unwrap();
    for is_reported in [true, false] {
        succeeded(&host.inside("nft flush chain ip filter DOCKER-USER"));
        assert!(!host.ping("t0", "192.168.77.254"));
        let changes = match is_reported {
            true => restore(host, &mut reports).await,
            false => ensure_all(host, &outbound(1)).await,
        };
        assert_eq!(changes, added, "reported: {is_reported}");
        assert!(host.ping("t0", "192.168.77.254"));
    }

    // The operator adds a rule.
    succeeded(&host.inside("nft add rule ip filter DOCKER-USER ip daddr 192.168.77.254 drop"));
    assert_eq!(restore(host, &mut reports).await, added);
    assert!(!host.ping("t0", "192.168.77.254"));
    assert_eq!(ensure_all(host, &outbound(1)).await, [""; 0]);

    succeeded(&host.inside("nft flush chain ip filter DOCKER-USER"));
    assert_eq!(ensure_all(host, &outbound(1)).await, added);
    succeeded(&host.inside("nft add rule ip filter DOCKER-USER counter return"));
    ensure_all(host, &Desired::default()).await;
    assert_eq!(host.traces(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rule_that_drops_packets_of_tasks_is_named_with_its_remedy() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    succeeded(&host.inside("nft add table inet mine"));
    let chain = "{ type filter hook forward priority filter ; policy drop ; }";
    succeeded(&host.inside(&format!("nft add chain inet mine forward {chain}")));
    ensure_all(host, &outbound(1)).await;
    assert!(!host.ping("t0", "192.168.77.254"));
    let obstacles = host.driver.forwarding_obstacles().await.unwrap();
    let [obstacle] = &obstacles[..] else { panic!("{obstacles:?}") };
    assert!(obstacle.contains("\"policy drop\" in chain forward of table inet mine"), "{obstacle}");
    let (_, remedy) = obstacle.split_once("let them pass with: ").unwrap();
    succeeded(&try_run("nsenter", &[&format!("--net=/run/netns/{}", host.netns), "sh", "-c", remedy]));
    assert!(host.ping("t0", "192.168.77.254"));
    assert_eq!(host.driver.forwarding_obstacles().await.unwrap(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_exists_while_a_sandbox_needs_it() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let before = host.traces();
    let mut desired = outbound(2);
    for name in ["t0", "t1"] {
        ensure(host, &desired, Scope::sandbox(name)).await;
    }
    desired.sandboxes.remove(&"t0".into());
    ensure(host, &desired, Scope::sandbox("t0")).await;
    assert!(host.ping("t1", "192.168.77.254"));
    // A sandbox may lose its outbound access and stay.
    desired.sandboxes.values_mut().for_each(|sandbox| sandbox.outbound = false);
    ensure(host, &desired, Scope::sandbox("t1")).await;
    assert!(
        host.inside("ip link show swarm_gwbridge").status.code() == Some(1),
        "the bridge is removed with its last port"
    );
    desired.sandboxes.clear();
    ensure(host, &desired, Scope::sandbox("t1")).await;
    assert_eq!(host.traces(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_rules_and_a_missing_bridge_are_repaired() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let desired = outbound(1);
    ensure_all(host, &desired).await;
    for damage in [
        "nft flush ruleset",
        "nft flush table ip swarmd_gateway",
        "sysctl -qw net.ipv4.ip_forward=0",
        "ip addr flush dev swarm_gwbridge",
        "ip link del swarm_gwbridge",
    ] {
        succeeded(&host.inside(damage));
        assert!(!host.in_sandbox("t0", "ping -c 1 -W 0.2 192.168.77.254").status.success(), "{damage}");
        ensure_all(host, &desired).await;
        assert!(host.ping("t0", "192.168.77.254"), "not repaired: {damage}");
        assert_eq!(ensure_all(host, &desired).await, [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_foreign_device_is_kept_and_named_in_the_error() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    succeeded(&host.inside("ip link add swarm_gwbridge type bridge"));
    succeeded(&host.inside("ip address add 10.77.0.1/24 dev swarm_gwbridge"));
    let report = host.driver.ensure(&Desired::default(), Scope::All).await;
    assert!(report.errors.is_empty(), "it is not in the way: {:?}", report.errors);
    let mut desired = joined(&hosts, "red", 9).remove(0);
    desired.sandboxes.values_mut().for_each(|sandbox| sandbox.outbound = true);
    for scope in [Scope::sandbox("t0"), Scope::All] {
        let report = host.driver.ensure(&desired, scope).await;
        let error = sandbox_error(&report, "t0").unwrap().to_string();
        let expected = "the device name swarm_gwbridge is in use by a device of this host that is not swarmd's; \
                        rename or delete it";
        assert_eq!(error, expected);
    }
    assert!(succeeded(&host.inside("ip address show swarm_gwbridge")).contains("10.77.0.1"));
    succeeded(&host.inside("ip link del swarm_gwbridge"));
    ensure_all(host, &desired).await;
    assert!(host.ping("t0", "192.168.77.254"));
}
