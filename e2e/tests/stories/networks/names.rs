//! DNS inside tasks: which names resolve, from which networks, and for how long.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use e2e::{Host, Lab, NameServer, TIMEOUT, TaskProcess, TaskRow, wait};

const FRONT: &str = "10.0.9.";
/// A response code (RFC 1035 section 4.1.1).
const NO_SUCH_NAME: u16 = 3;

fn on<'a>(tasks: &'a [TaskRow], host: &str) -> &'a TaskRow {
    tasks.iter().find(|task| task.node == host).unwrap_or_else(|| panic!("no task on {host}: {tasks:#?}"))
}

fn addresses(tasks: &[TaskRow]) -> Vec<String> {
    let mut addresses: Vec<_> = tasks.iter().map(|task| task.address(FRONT).to_string()).collect();
    addresses.sort();
    addresses
}

/// Creates a service that only sleeps, with one task on each host.
fn create(host: &Host, image: &str, name: &str, arguments: &str) -> Vec<TaskRow> {
    host.sh(&format!("swarmctl service create --mode global --name {name} {arguments} {image} sleep 100000"))
        .ok();
    host.running(name)
}

/// Waits until `tasks.web` resolves to exactly the addresses of these tasks.
#[track_caller]
fn wait_web(client: TaskProcess, tasks: &[TaskRow]) {
    let expected = addresses(tasks);
    let seen = client.wait_lookup("tasks.web", TIMEOUT, "tasks.web.", |answer| answer.records == expected);
    assert_eq!(seen.code, 0);
}

#[test]
fn tasks_resolve_all_names_of_each_other_across_hosts() {
    let lab = Lab::swarm("names across hosts", 1, 2);
    let (h1, image) = (lab.host(1), lab.web_image());
    for (network, subnet) in [("front", "10.0.9.0/24"), ("back", "10.0.10.0/24")] {
        let create =
            format!("swarmctl network create --driver overlay --internal --subnet {subnet} {network}");
        h1.sh(&create).ok();
    }
    h1.sh(&format!(
        "swarmctl service create --replicas 3 --name web --network name=front,alias=shop \
         --hostname {{{{.Service.Name}}}}-on-{{{{.Node.Hostname}}}} {image}"
    ))
    .ok();
    let web = h1.running("web");
    let clients = create_client(h1, &image);
    create_hidden(h1, &image);

    let virtual_ip = h1.inspect("service", "web");
    let virtual_ip = virtual_ip.pointer("/Endpoint/VirtualIPs/0/Addr").unwrap().as_str().unwrap();
    let virtual_ip = virtual_ip.split('/').next().unwrap();
    for host in ["h1", "h2", "h3"] {
        let client = lab.enter(on(&clients, host));
        wait_web(client, &web);
        for name in ["web.", "WEB.", "shop.", "web.front."] {
            assert_eq!(client.lookup(name).records, [virtual_ip], "{name} on {host}");
        }
        assert_eq!(client.lookup("tasks.shop.").records, addresses(&web));
        for task in &web {
            let address = task.address(FRONT);
            let full = client.reverse_lookup(address).records[0].clone();
            assert!(full.ends_with(&format!("{}.front.", task.id)), "{full}");
            let hostname = format!("web-on-{}.", task.node);
            for name in [&full, &full.replace(".front.", "."), &format!("{}.", &task.id[..12]), &hostname] {
                assert_eq!(client.lookup(name).records, [address.to_string()], "{name} on {host}");
            }
        }
        // Services on other networks do not resolve, and no query leaves the swarm.
        for name in ["hidden.", "tasks.hidden.", "nobody.", "example.com."] {
            assert_eq!(client.lookup(name).code, NO_SUCH_NAME, "{name} on {host}");
        }
        // The image's own resolver works with its own configuration.
        assert!(client.get("tasks.web").ok().contains("version=1"));
    }

    let client = lab.enter(on(&clients, "h2"));
    for replicas in [5, 2] {
        h1.sh(&format!("swarmctl service scale web={replicas}")).ok();
        wait_web(client, &h1.wait_running("web", replicas));
    }
    h1.sh("swarmctl service rm web").ok();
    client.wait_lookup("web to be unknown", TIMEOUT, "web.", |answer| answer.code == NO_SUCH_NAME);
}

fn create_client(host: &Host, image: &str) -> Vec<TaskRow> {
    create(host, image, "client", "--network front")
}

fn create_hidden(host: &Host, image: &str) {
    create(host, image, "hidden", "--network back");
}

#[test]
fn dns_stops_returning_dead_tasks() {
    let lab = Lab::swarm("names of dead tasks", 1, 2);
    let (h1, image) = (lab.host(1), lab.web_image());
    h1.create_network("front", "10.0.9.0/24");
    let web = h1.create_web(&lab, "web", "front", 3);
    let clients = create_client(h1, &image);
    let client = lab.enter(on(&clients, "h1"));
    wait_web(client, &web);

    // The address of a dead task is gone before there is a replacement.
    let victim = on(&web, "h2");
    let address = victim.address(FRONT).to_string();
    let pid = lab.enter(victim).pid.to_string();
    lab.host(2).sh(&format!("kill -9 {pid}")).ok();
    let died = Instant::now();
    let gone = |answer: &e2e::Answer| !answer.records.contains(&address);
    client.wait_lookup("the address of a dead task to go", TIMEOUT, "tasks.web.", gone);
    assert!(died.elapsed() < Duration::from_secs(5), "the address resolved for {:?}", died.elapsed());
    let again = h1.wait_running_without(victim, "web", 3);
    wait_web(client, &again);

    // The addresses on a dead node are gone as soon as the managers know of its death.
    let address = on(&again, "h3").address(FRONT).to_string();
    lab.host(3).power_off();
    h1.wait_status("h3", "Down", TIMEOUT);
    let gone = |answer: &e2e::Answer| !answer.records.contains(&address);
    client.wait_lookup("the address on a dead node to go", Duration::from_secs(3), "tasks.web.", gone);
}

#[test]
fn dns_queries_survive_a_restart_of_swarmd_and_port_53_stays_free() {
    let lab = Lab::swarm("names during restarts", 1, 1);
    let (h1, image) = (lab.host(1), lab.web_image());
    h1.create_network("front", "10.0.9.0/24");
    let web = h1.create_web(&lab, "web", "front", 2);
    let client = lab.enter(on(&create_client(h1, &image), "h2"));
    wait_web(client, &web);
    let application = NameServer::start(client, Ipv4Addr::new(192, 0, 2, 1));

    for restart in 0..3 {
        lab.host(2).kill();
        lab.host(2).launch();
        // The query comes while the name server is down or does not have the names yet.
        let answer = client.lookup("tasks.web.");
        assert_eq!((answer.code, answer.records), (0, addresses(&web)), "restart {restart}");
        lab.host(2).wait_ready();
    }
    h1.sh("swarmctl service scale web=3").ok();
    wait_web(client, &h1.wait_running("web", 3));
    drop(application);
}

#[test]
fn dns_options_of_a_service_apply_to_its_tasks() {
    let lab = Lab::swarm("dns options of a service", 1, 1);
    let (h1, image) = (lab.host(1), lab.web_image());
    h1.create_network("front", "10.0.9.0/24");
    // The external name server is itself a task, on the other host.
    let servers = create(h1, &image, "ns", "--network front");
    let server = on(&servers, "h2");
    let _serving = NameServer::start(lab.enter(server), Ipv4Addr::new(192, 0, 2, 7));
    let address = server.address(FRONT).to_string();
    let options = format!(
        "--network front --dns {address} --dns-search example.com --dns-option timeout:3 \
         --hostname box --host db:192.0.2.9"
    );
    let client = lab.enter(on(&create(h1, &image, "client", &options), "h1"));
    let conf = "nameserver 127.0.0.11\nsearch example.com\noptions timeout:3 ndots:0";
    assert_eq!(client.sh("cat /etc/resolv.conf").ok(), conf);
    let hosts = client.sh("cat /etc/hosts").ok();
    assert!(hosts.contains("192.0.2.9\tdb") && hosts.contains(FRONT) && hosts.contains("\tbox"), "{hosts}");
    assert_eq!(client.sh("hostname").ok(), "box");
    assert_eq!(client.lookup("example.com.").records, ["192.0.2.7"]);
    assert_eq!(
        client.lookup("tasks.ns.").records.len(),
        2,
        "queries for names of the swarm are not forwarded"
    );

    h1.sh(&format!(
        "swarmctl service update --dns-rm {address} --dns-search-rm example.com \
         --dns-search-add . --dns-option-rm timeout:3 --host-rm db:192.0.2.9 \
         --host-add cache:192.0.2.8 client"
    ))
    .ok();
    let changed = wait("the tasks to be replaced", TIMEOUT, || {
        let tasks = h1.running("client");
        let inside = tasks.iter().find(|task| task.node == "h1").map(|task| lab.enter(task));
        inside.filter(|inside| *inside != client).ok_or_else(|| format!("{tasks:#?}"))
    });
    let conf = changed.sh("cat /etc/resolv.conf").ok();
    assert!(conf.starts_with("nameserver 127.0.0.11\n") && !conf.contains("search"), "{conf}");
    let hosts = changed.sh("cat /etc/hosts").ok();
    assert!(hosts.contains("192.0.2.8\tcache") && !hosts.contains("\tdb"), "{hosts}");
}

#[test]
fn the_name_of_a_dnsrr_service_resolves_to_its_tasks() {
    let lab = Lab::swarm("a dnsrr service", 1, 2);
    let (h1, image) = (lab.host(1), lab.web_image());
    h1.create_network("front", "10.0.9.0/24");
    h1.sh(&format!(
        "swarmctl service create --endpoint-mode dnsrr --replicas 3 --network front \
         --restart-delay 0s --name web {image}"
    ))
    .ok();
    let web = h1.running("web");
    let shown = h1.inspect("service", "web");
    assert!(shown.pointer("/Endpoint/VirtualIPs/0").is_none(), "{shown:#}");
    let clients = create_client(h1, &image);
    let clients = ["h1", "h2", "h3"].map(|host| lab.enter(on(&clients, host)));

    // Each address comes first in some answers, which spreads the clients that use only the first one.
    for client in clients {
        wait_web(client, &web);
        let answers: Vec<_> = (0..60).map(|_| client.lookup("web.")).collect();
        assert!(answers.iter().all(|answer| answer.records == addresses(&web)), "{answers:?}");
        let first: BTreeSet<_> = answers.iter().map(|answer| answer.in_order[0].clone()).collect();
        assert_eq!(first.into_iter().collect::<Vec<_>>(), addresses(&web));
        assert!(client.get("web").ok().contains("version=1"));
    }

    for replicas in [5, 2] {
        h1.sh(&format!("swarmctl service scale web={replicas}")).ok();
        let expected = addresses(&h1.wait_running("web", replicas));
        for client in clients {
            client.wait_lookup("the name to follow", TIMEOUT, "web.", |answer| answer.records == expected);
        }
    }
    let web = h1.running("web");
    let (victim, gone) = (lab.enter(&web[0]), web[0].address(FRONT).to_string());
    h1.sh(&format!("kill -9 {}", victim.pid)).ok();
    for client in clients {
        client.wait_lookup("the address of a dead task to go", TIMEOUT, "web.", |answer| {
            !answer.records.contains(&gone)
        });
    }
    let again = addresses(&h1.wait_running_without(&web[0], "web", 2));
    assert!(!again.contains(&gone), "released addresses are used last");
    for client in clients {
        client.wait_lookup("the task in its place", TIMEOUT, "web.", |answer| answer.records == again);
    }
    // A service can get a virtual address later.
    h1.sh("swarmctl service update --endpoint-mode vip web").ok();
    let shown = h1.inspect("service", "web");
    let address = shown.pointer("/Endpoint/VirtualIPs/0/Addr").and_then(|addr| addr.as_str()).unwrap();
    let address = address.split('/').next().unwrap().to_owned();
    for client in clients {
        client.wait_lookup("its address", TIMEOUT, "web.", |answer| answer.records == [address.as_str()]);
        assert!(client.get("web").ok().contains("version=1"));
    }
}
