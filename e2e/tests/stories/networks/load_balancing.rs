//! Virtual addresses: they lead to all tasks of a service, lose no request in a rolling update, and skip lost
//! nodes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use e2e::{Host, Lab, Load, Output, TIMEOUT, TaskProcess, TaskRow, wait};

const PREFIX: &str = "10.0.9.";
/// A short heartbeat keeps the stories short: what they wait for are multiples of it.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// Returns the virtual address of a service.
fn vip(host: &Host, service: &str) -> IpAddr {
    let shown = host.inspect("service", service);
    let address = shown.pointer("/Endpoint/VirtualIPs/0/Addr").and_then(|address| address.as_str());
    let address = address.unwrap_or_else(|| panic!("{service} has no virtual address: {shown:#}"));
    address.split('/').next().unwrap().parse().unwrap()
}

/// Returns the hostname in the answers of a task's web server, which is the beginning of the task's id.
fn hostname(task: &TaskRow) -> String {
    task.id[..12].to_owned()
}

/// Sends `times` requests to `to` from inside a task, and returns the hostnames that answer.
fn answering(from: TaskProcess, to: IpAddr, times: usize) -> BTreeSet<String> {
    let answers = (0..times).map(|_| from.get(to).ok());
    answers.map(|answer| answer.split(['=', ' ']).nth(1).unwrap().to_owned()).collect()
}

fn wait_answering(from: TaskProcess, to: IpAddr, tasks: &[TaskRow]) {
    let wanted: BTreeSet<_> = tasks.iter().map(hostname).collect();
    wait("exactly the tasks to answer at the service's address", TIMEOUT, || {
        let seen = answering(from, to, 10 * wanted.len());
        if seen == wanted { Ok(()) } else { Err(format!("{seen:?}, not {wanted:?}")) }
    });
}

/// Starts one client on each host.
fn clients(lab: &Lab) -> Vec<TaskProcess> {
    let h1 = lab.host(1);
    h1.sh("swarmctl service create --mode global --network net --name client $IMG").ok();
    h1.wait_running("client", 3).iter().map(|task| lab.enter(task)).collect()
}

fn create_graceful(lab: &Lab, replicas: usize) -> (String, IpAddr) {
    let (h1, image, count) = (lab.host(1), lab.graceful_image(), replicas.to_string());
    let first = format!("{image}:1");
    h1.sh(&format!(
        "swarmctl service create --replicas {count} --network net --name graceful \
         {first} /bin/graceful"
    ))
    .ok();
    h1.wait_running("graceful", replicas);
    (image, vip(h1, "graceful"))
}

fn wait_updated(host: &Host) {
    wait("the update to be completed", TIMEOUT * 2, || {
        let shown = host.inspect("service", "graceful");
        match shown.pointer("/UpdateStatus/State").and_then(|state| state.as_str()) {
            Some("completed") => Ok(()),
            _ => Err(format!("{:#}", shown["UpdateStatus"])),
        }
    });
}

#[test]
fn a_virtual_address_leads_to_all_current_tasks() {
    let lab = Lab::swarm("a virtual address", 1, 1);
    let h1 = lab.host(1);
    h1.create_network("net", "10.0.9.0/24");
    let web = h1.create_web(&lab, "web", "net", 3);
    let other = h1.create_web(&lab, "other", "net", 1);
    let (from, address) = (lab.enter(&other[0]), vip(h1, "web"));
    wait_answering(from, address, &web);
    wait_answering(lab.enter(&web[0]), address, &web);
    assert!(from.reaches(address), "the address answers to ping");
    let page = from.get(address).ok();
    assert!(page.contains(&format!("client={}", other[0].address(PREFIX))), "the client is hidden: {page}");

    h1.sh("swarmctl service scale web=4").ok();
    wait_answering(from, address, &h1.wait_running("web", 4));
    h1.sh("swarmctl service scale web=1").ok();
    wait_answering(from, address, &h1.wait_running("web", 1));
    h1.sh("swarmctl service scale web=0").ok();
    h1.wait_running("web", 0);
    assert_refused(&from.get(address));
}

#[test]
fn a_node_with_many_tasks_applies_new_backends_without_a_repair() {
    let lab = Lab::swarm("many backends", 1, 0);
    let h1 = lab.host(1);
    h1.create_network("net", "10.0.9.0/24");
    let web = h1.create_web(&lab, "web", "net", 10);
    assert_eq!(h1.sh("swarmctl network audit").ok(), "this node's network is as it should be");
    h1.sh("swarmctl service scale --detach web=11").ok();
    wait_answering(lab.enter(&web[0]), vip(h1, "web"), &h1.wait_running("web", 11));
}

/// Checks that a client was refused at once, instead of waiting for an answer.
fn assert_refused(answer: &Output) {
    assert!(answer.stderr.contains("Connection refused"), "{answer}");
}

#[test]
fn a_rolling_update_under_load_loses_no_request() {
    // With three managers, nodes confirm changes to different ones.
    let lab = Lab::swarm("a rolling update under load", 3, 0);
    let h1 = lab.host(1);
    h1.create_network("net", "10.0.9.0/24");
    let (image, address) = create_graceful(&lab, 3);
    let load = Load::start(&clients(&lab), address);
    wait("requests to be answered", TIMEOUT, || {
        if load.answered() > 200 { Ok(()) } else { Err("too few requests were answered") }
    });

    for (version, order) in [("2", "stop-first"), ("1", "start-first")] {
        let image = format!("{image}:{version}");
        h1.sh(&format!(
            "swarmctl service update --update-monitor 1s --update-order {order} --image {image} \
             --detach graceful"
        ))
        .ok();
        wait_updated(h1);
        let answered = load.answered();
        wait("the new tasks to answer", TIMEOUT, || {
            if load.answered() > answered + 200 { Ok(()) } else { Err("few do") }
        });
    }
    h1.sh("swarmctl service scale graceful=5").ok();
    h1.wait_running("graceful", 5);
    h1.sh("swarmctl service scale --detach graceful=2").ok();
    h1.wait_tasks("three tasks to have ended", TIMEOUT, "graceful", |tasks| {
        (tasks.iter().filter(|task| task.current_state.starts_with("Running")).count() == 2).then_some(())
    });
    // Every node has confirmed in time that it sends the ending tasks no more connections. Otherwise a
    // manager logs the first text. If no manager answers, the task's node logs the second.
    let unconfirmed =
        ["before all nodes have confirmed", "to which other nodes may still send new connections"];
    for host in lab.hosts() {
        let log = host.read_log();
        let line = log.lines().find(|line| unconfirmed.iter().any(|text| line.contains(*text)));
        assert!(line.is_none(), "{}: {line:?}", host.name());
    }
    let tally = load.finish();
    println!("{} requests, {} on open connections: {:#?}", tally.answered, tally.reused, tally.answers);
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);
    assert!(tally.reused > 100 && tally.answers.len() >= 9, "{tally:#?}");
}

#[test]
fn an_ipv6_virtual_address_leads_to_all_tasks_and_loses_no_request_in_an_update() {
    let lab = Lab::swarm("an ipv6 address", 1, 1);
    let h1 = lab.host(1);
    h1.sh("swarmctl network create --driver overlay --subnet 10.0.9.0/24 --subnet fd00:9::/64 net").ok();
    let (image, _) = create_graceful(&lab, 3);
    let shown = h1.inspect("service", "graceful");
    let address = shown.pointer("/Endpoint/VirtualIPs/1/Addr").and_then(|address| address.as_str());
    let address = address.unwrap().split('/').next().unwrap().to_owned();
    let vip: IpAddr = address.parse().unwrap();
    assert!(vip.is_ipv6(), "{shown:#}");
    h1.sh("swarmctl service create --mode global --network net --name client $IMG").ok();
    let clients: Vec<_> = h1.wait_running("client", 2).iter().map(|task| lab.enter(task)).collect();

    let tasks = h1.running("graceful");
    for client in &clients {
        assert_eq!(client.lookup_v6("graceful.").records, [address.as_str()]);
        let of_tasks = client.lookup_v6("tasks.graceful.").records;
        assert!(
            of_tasks.len() == 3 && of_tasks.iter().all(|own| own.starts_with("fd00:9::")),
            "{of_tasks:?}"
        );
        assert!(client.reaches(vip), "the address answers to ping");
        let answers: BTreeSet<_> = (0..40).map(|_| client.get(format!("[{address}]")).ok()).collect();
        for task in &tasks {
            assert!(answers.iter().any(|answer| answer.contains(&hostname(task))), "{answers:?}");
        }
    }
    let load = Load::start(&clients, vip);
    wait("requests to be answered", TIMEOUT, || {
        if load.answered() > 200 { Ok(()) } else { Err("too few requests were answered") }
    });
    h1.sh(&format!("swarmctl service update --detach --update-monitor 1s --image {image}:2 graceful")).ok();
    wait_updated(h1);
    let updated = h1.wait_running("graceful", 3);
    let answered = load.answered();
    wait("the new tasks to answer", TIMEOUT, || {
        if load.answered() > answered + 200 { Ok(()) } else { Err("few do") }
    });
    let tally = load.finish();
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);
    for task in tasks.iter().chain(&updated) {
        assert!(tally.answers.keys().any(|answer| answer.contains(&hostname(task))), "{:#?}", tally.answers);
    }

    h1.sh("swarmctl service scale graceful=0").ok();
    h1.wait_running("graceful", 0);
    assert_refused(&clients[0].get(format!("[{address}]")));
}

#[test]
fn a_node_that_is_cut_off_gets_no_connections_until_it_is_back() {
    let lab = Lab::swarm_with("a node leaves load balancing", 1, 2, "--dispatcher-heartbeat 2s");
    let (h1, h3) = (lab.host(1), lab.host(3));
    h1.create_network("net", "10.0.9.0/24");
    h1.sh("swarmctl service create --mode global --network net --name web $IMG").ok();
    let web = h1.wait_running("web", 3);
    let here = web.iter().find(|task| task.node == "h1").unwrap();
    let (from, address) = (lab.enter(here), vip(h1, "web"));
    wait_answering(from, address, &web);

    h3.disconnect();
    h1.wait_status("h3", "Down", HEARTBEAT * 6);
    let left: Vec<_> = web.iter().filter(|task| task.node != "h3").cloned().collect();
    wait_answering(from, address, &left);

    h3.reconnect();
    h1.wait_status("h3", "Ready", TIMEOUT);
    wait_answering(from, address, &h1.wait_running("web", 3));
}

#[test]
fn a_node_that_hangs_holds_up_no_stop_for_long() {
    let lab = Lab::swarm("a node that hangs", 1, 2);
    let (h1, h3) = (lab.host(1), lab.host(3));
    h1.create_network("net", "10.0.9.0/24");
    let (image, on_h2, on_h3) = (lab.web_image(), "node.hostname==h2", "node.hostname==h3");
    for (name, place) in [("stays", on_h3), ("goes", on_h2)] {
        h1.sh(&format!(
            "swarmctl service create --network net --stop-grace-period 1s --constraint {place} \
             --name {name} {image}"
        ))
        .ok();
        h1.wait_running(name, 1);
    }

    h3.freeze();
    let asked = Instant::now();
    h1.sh("swarmctl service scale --detach goes=0").ok();
    h1.wait_tasks("the task to have ended", TIMEOUT, "goes", |tasks| {
        tasks.iter().all(|task| !task.current_state.starts_with("Running")).then_some(())
    });
    h3.resume();

    // Load only makes this longer. The manager's tests prove that confirmations end the wait earlier.
    assert!(asked.elapsed() >= Duration::from_secs(4), "the stop has not waited for the node");
}

#[test]
fn a_restart_of_swarmd_disturbs_no_connection() {
    let lab = Lab::swarm("a restart and load balancing", 1, 2);
    let h1 = lab.host(1);
    h1.create_network("net", "10.0.9.0/24");
    let (_, address) = create_graceful(&lab, 3);
    let load = Load::start(&clients(&lab), address);
    for host in lab.hosts() {
        host.kill();
        let answered = load.answered();
        wait("requests to be answered", TIMEOUT, || {
            if load.answered() > answered + 100 { Ok(()) } else { Err("too few requests were answered") }
        });
        host.start();
    }
    h1.wait_nodes(3);
    let answered = load.answered();
    wait("requests to be answered", TIMEOUT, || {
        if load.answered() > answered + 200 { Ok(()) } else { Err("too few requests were answered") }
    });
    let tally = load.finish();
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);
}
