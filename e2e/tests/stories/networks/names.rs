//! DNS inside tasks: which names resolve, from which networks, and for how long.
//!
//! These stories follow names from a command to a task. The tests of `engine::dns` have the rules for
//! each form of a name.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use e2e::{Host, Lab, NameServer, TIMEOUT, TaskProcess};

use super::tasks::{
    addresses, create, create_replicas, replace_tasks, scale, virtual_addresses, wait_ping, wait_resolves,
    wait_until,
};

/// A response code (RFC 1035 section 4.1.1).
const NO_SUCH_NAME: u16 = 3;

/// Waits until the image's own resolver, with its own configuration, leads to a web server.
#[track_caller]
fn wait_page(client: TaskProcess, name: &str) {
    wait_until(&format!("the page of {name}"), || client.get(name).stdout.contains("version=1"));
}

pub fn tasks_resolve_all_names_of_each_other_across_hosts(lab: &Lab) {
    const PREFIX: &str = "10.2.13.";
    let h1 = lab.host(1);
    h1.sh("swarmctl network create --driver overlay --internal --subnet 10.2.13.0/24 dns-front
           swarmctl network create --driver overlay --internal --subnet 10.2.14.0/24 dns-back")
        .ok();
    let flags = "--network name=dns-front,alias=shop --hostname {{.Service.Name}}-on-{{.Node.Hostname}} \
                 --restart-condition none";
    let web = create_replicas(lab, "dns-web", 2, flags);
    create(lab, "dns-hidden", "h2", "--network dns-back");
    let client = create(lab, "dns-client", "h2", "--network dns-front");

    for name in ["tasks.dns-web.", "tasks.shop."] {
        wait_resolves(client, name, &web, PREFIX);
    }
    wait_page(client, "tasks.dns-web");

    let vip = virtual_addresses(lab, "dns-web")[0].to_string();
    for name in ["dns-web.", "DNS-WEB.", "shop.", "dns-web.dns-front."] {
        assert_eq!(client.lookup(name).records, [vip.as_str()], "{name}");
    }
    assert_eq!(client.lookup_tcp("dns-web.").records, [vip]);

    for task in &web {
        let address = task.address(PREFIX);
        let full = client.reverse_lookup(address).records.remove(0);
        assert!(full.ends_with(&format!("{}.dns-front.", task.id)), "{full}");

        let without_network = full.replace(".dns-front.", ".");
        let short_id = format!("{}.", &task.id[..12]);
        let hostname = format!("dns-web-on-{}.", task.node);
        for name in [full, without_network, short_id, hostname] {
            assert_eq!(client.lookup(&name).records, [address.to_string()], "{name}");
        }
    }

    // Services on other networks do not resolve, and no query leaves the swarm.
    for name in ["dns-hidden.", "tasks.dns-hidden.", "nobody.", "example.com."] {
        assert_eq!(client.lookup(name).code, NO_SUCH_NAME, "{name}");
    }

    // The address of a dead task goes although nothing replaces the task.
    let (remote, local): (Vec<_>, Vec<_>) = web.into_iter().partition(|task| task.node == "h1");
    h1.sh(&format!("kill -KILL {}", lab.enter(&remote[0]).pid)).ok();
    wait_resolves(client, "tasks.dns-web.", &local, PREFIX);

    h1.sh("swarmctl service rm dns-web").ok();
    client.wait_lookup("the name to go", TIMEOUT, "dns-web.", |answer| answer.code == NO_SUCH_NAME);
}

/// The column for DNS of the table in `SECURITY.md`.
#[test]
fn only_the_members_of_a_network_resolve_its_names() {
    let lab = Lab::swarm("closed names", 1, 1);
    let h1 = lab.host(1);
    h1.sh("swarmctl network create --driver overlay --attachable --subnet 10.2.1.0/24 plain
           swarmctl network create --driver overlay --attachable --internal --subnet 10.2.2.0/24 internal
           swarmctl network create --driver overlay --attachable --opt multicast --subnet 10.2.3.0/24 multicast
           swarmctl network create --driver overlay --attachable --subnet 10.3.0.0/24 other")
        .ok();
    let target = create(&lab, "db", "h1", "--network plain --network internal --network multicast");

    // No query leaves the host, since nothing listens at the upstream address.
    let ask = "sh -c 'for name in db. tasks.db. db.plain.; do timeout 1 nslookup -type=a $name 127.0.0.11; done; true'";
    let resolves = |host: &Host, network: &str| {
        host.sh(&format!("docker run --rm --dns 127.0.0.1 --network {network} $IMG {ask}"))
            .ok()
            .contains("10.2.")
    };
    for network in ["plain", "internal", "multicast"] {
        wait_until("a member to resolve the names", || resolves(h1, network));
    }

    for host in lab.hosts() {
        host.sh("docker network create own; docker network create --internal closed
                 docker network create --driver macvlan --opt parent=eth0 --subnet 192.168.77.0/24 \
                     --ip-range 192.168.77.240/29 lan")
            .ok();
        for network in ["other", "bridge", "own", "closed", "lan", "host"] {
            assert!(!resolves(host, network), "{network} on {}", host.name());
        }
        // So neither a user of the node nor a stranger has a server to ask.
        assert_eq!(host.sh("ss -Hltun sport = :53").ok(), "");
    }

    let sockets =
        target.net("ss", &["-Hltun", "not", "src", "127.0.0.0/8", "and", "not", "sport", "=", ":80"]);
    assert_eq!(sockets.ok(), "", "a task's name server listens on its loopback device only");
}

#[test]
fn dns_queries_survive_a_restart_of_swarmd_and_port_53_stays_free() {
    const PREFIX: &str = "10.0.9.";
    let lab = Lab::swarm("names during restarts", 1, 1);
    let h2 = lab.host(2);
    lab.host(1).create_network("front", "10.0.9.0/24");
    let web = create_replicas(&lab, "web", 1, "--network front --constraint node.hostname==h1");
    let client = create(&lab, "client", "h2", "--network front");
    wait_resolves(client, "tasks.web.", &web, PREFIX);
    let _application = NameServer::start(client, Ipv4Addr::new(192, 0, 2, 1));

    // A clean stop saves the names, so the answer does not depend on how soon the node has a session again.
    assert!(h2.terminate().success());
    h2.start();

    h2.kill();
    h2.launch();
    // The query comes while the name server is down or does not have the names yet.
    assert_eq!(client.lookup("tasks.web.").records, [web[0].address(PREFIX).to_string()]);

    h2.wait_ready();
    wait_resolves(client, "tasks.web.", &scale(&lab, "web", 2), PREFIX);
}

pub fn dns_options_of_a_service_apply_to_its_tasks(lab: &Lab) {
    lab.host(1).create_network("resolver-net", "10.2.15.0/24");
    // The external name server is itself a task, on the other host.
    let server = create(lab, "resolver", "h2", "--network resolver-net");
    let _serving = NameServer::start(server, Ipv4Addr::new(192, 0, 2, 7));
    let address = addresses(server)[0].to_string();
    let options = format!(
        "--network resolver-net --dns {address} --dns-search example.com --dns-option timeout:3 \
         --hostname box --host db:192.0.2.9 --stop-grace-period 0s"
    );
    let client = create(lab, "resolver-client", "h1", &options);

    let conf = "nameserver 127.0.0.11\nsearch example.com\noptions timeout:3 ndots:0";
    assert_eq!(client.sh("cat /etc/resolv.conf").ok(), conf);
    let hosts = client.sh("cat /etc/hosts").ok();
    assert!(["192.0.2.9\tdb", "10.2.15.", "\tbox"].iter().all(|part| hosts.contains(part)), "{hosts}");
    assert_eq!(client.sh("hostname").ok(), "box");

    wait_ping(client, &address);
    assert_eq!(client.lookup("example.com.").records, ["192.0.2.7"]);
    client.wait_lookup("an answer that is not forwarded", TIMEOUT, "tasks.resolver.", |answer| {
        answer.records == [address.as_str()]
    });

    let changes = format!(
        "--dns-rm {address} --dns-search-rm example.com --dns-search-add . --dns-option-rm timeout:3 \
         --host-rm db:192.0.2.9 --host-add cache:192.0.2.8"
    );
    let changed = lab.enter(&replace_tasks(lab, "resolver-client", &changes)[0]);
    let conf = changed.sh("cat /etc/resolv.conf").ok();
    assert!(conf.starts_with("nameserver 127.0.0.11\n") && !conf.contains("search"), "{conf}");
    let hosts = changed.sh("cat /etc/hosts").ok();
    assert!(hosts.contains("192.0.2.8\tcache") && !hosts.contains("\tdb"), "{hosts}");
}

pub fn the_name_of_a_dnsrr_service_resolves_to_its_tasks(lab: &Lab) {
    const PREFIX: &str = "10.2.16.";
    let h1 = lab.host(1);
    h1.create_network("dnsrr-net", "10.2.16.0/24");
    let web =
        create_replicas(lab, "dnsrr", 2, "--network dnsrr-net --endpoint-mode dnsrr --restart-delay 0s");
    let client = create(lab, "dnsrr-client", "h2", "--network dnsrr-net");

    let shown = h1.inspect("service", "dnsrr");
    assert!(shown.pointer("/Endpoint/VirtualIPs/0").is_none(), "{shown:#}");
    wait_resolves(client, "dnsrr.", &web, PREFIX);
    wait_page(client, "dnsrr");

    // Each address comes first in some answers, which spreads the clients that use only the first one.
    let first = BTreeSet::from_iter((0..40).map(|_| client.lookup("dnsrr.").in_order.remove(0)));
    assert_eq!(first.len(), web.len(), "{first:?}");

    let victim = &web[0];
    h1.sh(&format!("kill -KILL {}", lab.enter(victim).pid)).ok();
    let again = h1.wait_running_without(victim, "dnsrr", 2);
    assert!(again.iter().all(|task| task.addresses != victim.addresses), "released addresses are used last");
    wait_resolves(client, "dnsrr.", &again, PREFIX);
    wait_resolves(client, "dnsrr.", &scale(lab, "dnsrr", 1), PREFIX);

    // A service can get a virtual address later.
    h1.sh("swarmctl service update --detach --endpoint-mode vip dnsrr").ok();
    let vip = virtual_addresses(lab, "dnsrr")[0].to_string();
    client.wait_lookup("the virtual address", TIMEOUT, "dnsrr.", |answer| answer.records == [vip.as_str()]);
    wait_page(client, "dnsrr");
}
