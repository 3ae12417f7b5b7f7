//! A neighbour of the host has routes to its bridges. The gateway modes decide what it reaches, and whom it sees.

use e2e::{Host, Lab, TIMEOUT, wait};
use serde_json::json;

const MODE: &str = "com.docker.network.bridge.gateway_mode";

#[test]
fn a_bridge_routes_or_translates_each_family() {
    let lab = Lab::new("gateway modes", 2);
    let host = lab.host(1);
    let neighbour = lab.host(2);
    host.sh("ip address add fd77::1/64 dev eth0 nodad").ok();
    neighbour.sh("ip address add fd77::2/64 dev eth0 nodad; ip route add fd60::/16 via fd77::1").ok();
    neighbour.sh(&format!("ip route add 10.60.0.0/14 via {}", host.addr())).ok();
    host.start();

    only_ipv6_is_routed(host, neighbour);
    a_routed_network_takes_no_port_of_the_host(host, neighbour);
    an_unprotected_network_is_open(host, neighbour);
    an_isolated_network_leaves_the_host_out(host);
    an_interface_gets_its_sysctls(host);
}

fn is_served(client: &Host, address: &str) -> bool {
    client.sh(&format!("curl -sf --globoff --max-time 1 --noproxy '*' http://{address}/")).succeeded()
}

#[track_caller]
fn wait_served(client: &Host, address: &str) {
    wait(address, TIMEOUT, || is_served(client, address).then_some(()).ok_or("no page"));
}

/// Pings the neighbour from a container, and returns whether the request arrives from `source`.
fn is_seen_as(host: &Host, container: &str, neighbour: &Host, target: &str, source: &str) -> bool {
    let family = if source.contains(':') { "ip6" } else { "ip" };
    neighbour
        .sh(&format!(
            "nft 'add table inet seen; add chain inet seen input {{ type filter hook input priority 0; }}; \
             add rule inet seen input {family} saddr {source} counter'"
        ))
        .ok();

    host.sh(&format!("docker exec {container} ping -c 1 -W 5 {target}")).ok();

    !neighbour.sh("nft list table inet seen; nft delete table inet seen").ok().contains("packets 0 ")
}

fn only_ipv6_is_routed(host: &Host, neighbour: &Host) {
    host.sh(&format!(
        "docker network create --ipv6 --subnet 10.60.0.0/24 --subnet fd60::/64 -o {MODE}_ipv6=routed public
         docker run -d --name web --network public --ip 10.60.0.8 --ip6 fd60::8 -p 8080:80 $IMG
         docker run -d --name hidden --network public --ip6 fd60::9 $IMG"
    ))
    .ok();

    wait_served(neighbour, "[fd60::8]");
    wait_served(neighbour, &format!("{}:8080", host.addr()));
    wait_served(host, "[fd60::9]");
    for closed in ["[fd60::9]", "10.60.0.8", "[fd77::1]:8080"] {
        assert!(!is_served(neighbour, closed), "{closed}");
    }
    neighbour.sh("busybox ping -c 1 -W 5 fd60::9").ok();

    assert!(is_seen_as(host, "web", neighbour, "fd77::2", "fd60::8"));
    assert!(!is_seen_as(host, "web", neighbour, &neighbour.addr().to_string(), "10.60.0.8"));
    assert_eq!(
        host.request("GET /containers/web/json", "").1["NetworkSettings"]["Ports"]["80/tcp"],
        json!([{ "HostIp": "0.0.0.0", "HostPort": "8080" }, { "HostIp": "::", "HostPort": "" }])
    );

    // The next holder of the address does not inherit the open port.
    host.sh("docker rm --force web; docker run -d --network public --ip6 fd60::8 $IMG").ok();
    wait_served(host, "[fd60::8]");
    assert!(!is_served(neighbour, "[fd60::8]"));
}

fn a_routed_network_takes_no_port_of_the_host(host: &Host, neighbour: &Host) {
    host.sh(&format!(
        "docker network create --subnet 10.61.0.0/24 -o {MODE}_ipv4=routed lan
         docker run -d --name first --network lan --ip 10.61.0.8 -p 80:80 $IMG
         docker run -d --network lan --ip 10.61.0.9 -p 80:80 $IMG"
    ))
    .ok();

    wait_served(neighbour, "10.61.0.8");
    wait_served(neighbour, "10.61.0.9");
    assert!(!is_served(neighbour, &host.addr().to_string()));
    assert!(is_seen_as(host, "first", neighbour, &neighbour.addr().to_string(), "10.61.0.8"));
    assert!(
        host.sh("docker create --network lan -p 81:80 $IMG 2>&1").ok().contains("Host ports are ignored")
    );
    host.sh("docker run --rm --network lan -p 127.0.0.1:81:80 $IMG true").fails("network lan is routed");
}

fn an_unprotected_network_is_open(host: &Host, neighbour: &Host) {
    host.sh(&format!(
        "docker network create --subnet 10.62.0.0/24 -o {MODE}_ipv4=nat-unprotected open
         docker run -d --name exposed --network open --ip 10.62.0.8 $IMG"
    ))
    .ok();

    wait_served(neighbour, "10.62.0.8");
    assert!(!is_seen_as(host, "exposed", neighbour, &neighbour.addr().to_string(), "10.62.0.8"));
}

fn an_isolated_network_leaves_the_host_out(host: &Host) {
    let options =
        format!("-o {MODE}_ipv4=isolated -o {MODE}_ipv6=isolated -o com.docker.network.bridge.name=cell");
    host.sh(&format!("docker network create --ipv6 {options} cell")).fails("add --internal");

    host.sh(&format!(
        "docker network create --internal --ipv6 --subnet 10.63.0.0/31 {options} cell
         docker run -d --name inmate --network cell $IMG
         docker run --rm --network cell $IMG sh -c 'ping -4c1 inmate && ping -6c1 inmate'"
    ))
    .ok();
    assert_eq!(host.sh("ip -o address show cell").ok(), "");
}

fn an_interface_gets_its_sysctls(host: &Host) {
    let option = "com.docker.network.endpoint.sysctls=net.ipv4.conf.IFNAME";
    let read = |interface: &str| format!("cat /proc/sys/net/ipv4/conf/{interface}/arp_ignore");
    let run = |setting: &str| {
        host.sh(&format!(
            "docker run --rm --network name=open,driver-opt={option}.{setting} $IMG {}",
            read("eth0")
        ))
    };

    assert_eq!(run("arp_ignore=2").ok(), "2");
    run("no_such_thing=1").fails("no_such_thing=1\": this kernel has no such setting");

    host.sh(&format!("docker network connect --driver-opt {option}.arp_ignore=3 lan exposed")).ok();
    assert_eq!(host.sh(&format!("docker exec exposed {}", read("eth1"))).ok(), "3");
}
