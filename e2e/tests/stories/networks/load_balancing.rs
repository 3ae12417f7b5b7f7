//! Virtual addresses: they lead to all tasks of a service, lose no request in a rolling update, and skip lost
//! nodes.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use e2e::{Host, Lab, Load, TIMEOUT, TaskRow, netns, wait};

use super::published_ports::get_within;
use super::tasks::{
    SILENCE, create, create_replicas, replace_tasks, scale, virtual_addresses, wait_ping, wait_resolves,
    wait_until,
};

/// The network namespace of a client, and the address that it calls.
type Path = (String, SocketAddr);

fn get((client, to): &Path) -> io::Result<String> {
    netns::run_in(client, || get_within(SILENCE, *to, "/"))
}

/// Returns the hostname of a task, which is the beginning of its id.
fn hostname(task: &TaskRow) -> String {
    task.id[..12].to_owned()
}

/// Waits until a whole series of requests is answered, by all of `tasks` and by no others.
#[track_caller]
fn wait_answering(path: &Path, tasks: &[TaskRow]) {
    let wanted = BTreeSet::from_iter(tasks.iter().map(hostname));
    let requests = (5 * tasks.len()).max(20);

    wait(&format!("{wanted:?} to answer at {}", path.1), TIMEOUT, || {
        let mut seen = BTreeSet::new();
        for _ in 0..requests {
            let page = get(path).map_err(|error| error.to_string())?;
            let name = page.split_whitespace().find_map(|word| word.strip_prefix("hostname="));
            seen.insert(name.ok_or_else(|| format!("no hostname in {page:?}"))?.to_owned());
        }
        if seen == wanted { Ok(()) } else { Err(format!("{seen:?} have answered")) }
    });
}

/// Waits until the surplus tasks of a service have ended.
#[track_caller]
fn wait_only_running(manager: &Host, service: &str, count: usize) {
    manager.wait_tasks("the surplus tasks to end", TIMEOUT, service, |tasks| {
        let running = tasks.iter().filter(|task| task.current_state.starts_with("Running"));
        (running.count() == count).then_some(())
    });
}

pub fn virtual_addresses_of_both_families_lead_to_all_current_tasks(lab: &Lab) {
    lab.host(1)
        .sh("swarmctl network create -d overlay --subnet 10.2.12.0/24 --subnet fd00:12::/64 vip-net")
        .ok();
    let web = create_replicas(lab, "vip-web", 2, "--network vip-net");
    let client = create_replicas(lab, "vip-client", 1, "--network vip-net").remove(0);
    let from = lab.enter(&client);
    let vips = virtual_addresses(lab, "vip-web");
    let paths: [Path; 2] = [vips[0], vips[1]].map(|vip| (from.netns(), (vip, 80).into()));

    paths.iter().for_each(|path| wait_answering(path, &web));
    vips.iter().for_each(|vip| wait_ping(from, vip));
    from.get(vips[0]).prints(&format!("client={}", client.addresses[0]));
    // A task reaches its own service too.
    wait_answering(&(lab.enter(&web[0]).netns(), (vips[0], 80).into()), &web);

    wait_until("the names to have IPv6 addresses", || {
        let of_tasks = from.lookup_v6("tasks.vip-web.").records;
        of_tasks.len() == 2 && of_tasks.iter().all(|address| address.starts_with("fd00:12::"))
    });
    assert_eq!(from.lookup_v6("vip-web.").records, [vips[1].to_string()]);

    for replicas in [3, 1] {
        wait_answering(&paths[0], &scale(lab, "vip-web", replicas));
    }

    scale(lab, "vip-web", 0);
    wait_only_running(lab.host(1), "vip-web", 0);
    for path in &paths {
        wait_until("a refusal", || {
            get(path).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        });
    }
}

#[test]
fn a_node_with_many_tasks_applies_new_backends_without_a_repair() {
    let lab = Lab::swarm("many backends", 1, 0);
    let h1 = lab.host(1);
    h1.create_network("net", "10.0.9.0/24");
    let web = create_replicas(&lab, "web", 10, "--network net");
    let path = (lab.enter(&web[0]).netns(), (virtual_addresses(&lab, "web")[0], 80).into());

    wait_answering(&path, &web);
    assert_eq!(h1.sh("swarmctl network audit").ok(), "this node's network is as it should be");
    wait_answering(&path, &scale(&lab, "web", 11));
}

#[test]
fn a_rolling_update_under_load_and_restarts_of_swarmd_lose_no_request() {
    // With two managers, nodes confirm changes to different ones.
    let lab = Lab::swarm("a rolling update under load", 2, 1);
    let h1 = lab.host(1);
    let image = lab.graceful_image();
    h1.sh(&format!(
        "swarmctl network create --driver overlay --subnet 10.0.9.0/24 --subnet fd00:9::/64 net
         swarmctl service create -d --replicas 2 --network net --name graceful {image}:1 /bin/graceful"
    ))
    .ok();
    let paths = start_clients(&lab, "graceful");
    let mut all_tasks = h1.wait_running("graceful", 2);
    paths.iter().for_each(|path| wait_answering(path, &all_tasks));

    let load = Load::between(&paths);
    load.wait_for_more(200);
    let mut put_under_load = |tasks: Vec<TaskRow>| {
        paths.iter().for_each(|path| wait_answering(path, &tasks));
        load.wait_for_more(200);
        all_tasks.extend(tasks);
    };

    for (version, order) in [(2, "stop-first"), (1, "start-first")] {
        let flags = format!("--image {image}:{version} --update-order {order}");
        put_under_load(replace_tasks(&lab, "graceful", &flags));
    }
    for replicas in [3, 2] {
        put_under_load(scale(&lab, "graceful", replicas));
    }
    wait_only_running(h1, "graceful", 2);
    lab.hosts().iter().for_each(assert_all_stops_were_confirmed);

    for host in lab.hosts() {
        host.kill();
        load.wait_for_more(100);
        host.start();
    }
    h1.wait_nodes(3);
    load.wait_for_more(200);

    let tally = load.finish();
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);
    assert!(tally.reused > 100, "{tally:#?}");
    for name in all_tasks.iter().map(hostname) {
        assert!(tally.answers.keys().any(|answer| answer.contains(&name)), "no answer of {name}: {tally:#?}");
    }
}

/// Starts a client of the service on each host. They alternate between IPv4 and IPv6.
fn start_clients(lab: &Lab, service: &str) -> Vec<Path> {
    let clients = create_replicas(lab, "client", lab.hosts().len(), "--network net");
    let vips = virtual_addresses(lab, service);
    assert!(matches!(vips[..], [IpAddr::V4(_), IpAddr::V6(_)]), "{vips:?}");

    let pairs = clients.iter().zip(vips.into_iter().cycle());
    pairs.map(|(client, vip)| (lab.enter(client).netns(), (vip, 80).into())).collect()
}

/// Before a task stops, every node confirms that it sends the task no more connections.
fn assert_all_stops_were_confirmed(host: &Host) {
    const A_NODE_WAS_LATE: &str = "before all nodes have confirmed";
    const NO_MANAGER_ANSWERED: &str = "to which other nodes may still send new connections";

    let log = host.read_log();
    let line = log.lines().find(|line| line.contains(A_NODE_WAS_LATE) || line.contains(NO_MANAGER_ANSWERED));
    assert_eq!(line, None, "on {}", host.name());
}

#[test]
fn a_node_that_is_cut_off_leaves_virtual_addresses_the_mesh_and_dns_until_it_is_back() {
    let lab = Lab::swarm_with("a node leaves load balancing", 1, 1, "--dispatcher-heartbeat 2s");
    let h1 = lab.host(1);
    let h2 = lab.host(2);
    h1.create_network("net", "10.0.9.0/24");
    h1.sh("swarmctl service create -d --mode global --network net -p 8080:80 --name web $IMG").ok();
    create(&lab, "far", "h2", "--network net");
    let web = h1.wait_running("web", 2);
    let near = web.iter().find(|task| task.node == "h1").unwrap();

    let client = lab.enter(near);
    let answer =
        client.wait_lookup("the virtual address", TIMEOUT, "web.", |answer| answer.records.len() == 1);
    let vip: IpAddr = answer.records[0].parse().unwrap();
    let mesh_of = |entry: &Host| (lab.bridge_netns(), SocketAddr::from((entry.addr(), 8080)));
    let wait_served_by = |tasks: &[TaskRow]| {
        wait_answering(&(client.netns(), (vip, 80).into()), tasks);
        wait_answering(&mesh_of(h1), tasks);
        wait_resolves(client, "tasks.web.", tasks, "10.0.9.");
    };
    wait_served_by(&web);

    h2.disconnect();
    h1.wait_status("h2", "Down", TIMEOUT);
    wait_served_by(std::slice::from_ref(near));
    h1.sh(&format!("swarmctl network trace {} far", near.id)).fails("no task of far is ready");

    h2.reconnect();
    h1.wait_status("h2", "Ready", TIMEOUT);
    let web = h1.wait_running("web", 2);
    wait_served_by(&web);
    wait_answering(&mesh_of(h2), &web);
}

#[test]
fn a_node_that_hangs_holds_up_no_stop_for_long() {
    // The stop must not have to wait until the node counts as down.
    let lab = Lab::swarm_with("a node that hangs", 1, 1, "--dispatcher-heartbeat 60s");
    let h1 = lab.host(1);
    let h2 = lab.host(2);
    h1.create_network("net", "10.0.9.0/24");
    create(&lab, "goes", "h1", "--network net --stop-grace-period 1s");
    create(&lab, "stays", "h2", "--network net");

    h2.freeze();
    let asked = Instant::now();
    scale(&lab, "goes", 0);
    wait_only_running(h1, "goes", 0);
    h2.resume();

    // Load only makes this longer. The manager's tests prove that confirmations end the wait earlier.
    assert!(asked.elapsed() >= Duration::from_secs(4), "the stop has not waited for the node");
}
