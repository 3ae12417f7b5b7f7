//! The main use case: a swarm of three machines, an overlay network, and replicas that reach each other.

use std::collections::BTreeSet;

use e2e::{Host, Lab, TIMEOUT, TaskRow, wait};

const NETWORK: &str = "my-multi-host-network";
const PREFIX: &str = "10.0.9.";

fn nodes_of(tasks: &[TaskRow]) -> BTreeSet<&str> {
    tasks.iter().map(|task| task.node.as_str()).collect()
}

/// Returns the one host without a task.
fn idle<'a>(lab: &'a Lab, tasks: &[TaskRow]) -> &'a Host {
    let used = nodes_of(tasks);
    lab.hosts().iter().find(|host| !used.contains(host.name())).unwrap()
}

/// Waits until the state of the host is the same as `before`.
fn wait_no_trace(host: &Host, before: &BTreeSet<String>) {
    wait(&format!("{} to have no trace", host.name()), TIMEOUT, || {
        let now = host.kernel_state();
        let (more, less): (Vec<_>, Vec<_>) =
            (now.difference(before).collect(), before.difference(&now).collect());
        if now == *before { Ok(()) } else { Err(format!("left over: {more:#?}, missing: {less:#?}")) }
    });
}

#[test]
fn the_commands_of_the_readme_make_replicas_that_reach_each_other() {
    let lab = Lab::new("the commands of the readme", 3);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    let h1 = lab.host(1);

    let output = h1.sh("swarmctl swarm init --advertise-addr 192.168.77.11").ok();
    let join =
        output.lines().map(str::trim).find(|line| line.starts_with("swarmctl swarm join --token SWMTKN-1-"));
    let join = join.unwrap_or_else(|| panic!("init prints no join command: {output}"));
    assert!(join.ends_with(" 192.168.77.11:2377"), "{output}");
    for host in [lab.host(2), lab.host(3)] {
        host.sh(join).ok();
    }
    h1.wait_nodes(3);
    assert_eq!(h1.node("h1").manager_status, "Leader");
    assert_eq!(h1.node("h2").manager_status, "");

    let network = h1.create_network(NETWORK, "10.0.9.0/24");
    assert!(network.len() == 25 && network.chars().all(|c| c.is_ascii_alphanumeric()), "no id: {network:?}");
    h1.sh(&format!("swarmctl service create --replicas 2 --network {NETWORK} --name my-web $IMG")).ok();

    // The command returns when the service has converged.
    let tasks = h1.running("my-web");
    assert_eq!(tasks.len(), 2, "{tasks:#?}");
    assert_eq!(nodes_of(&tasks).len(), 2, "two tasks, two nodes: {tasks:#?}");

    let [one, two] = [&tasks[0], &tasks[1]];
    assert_ne!(one.address(PREFIX), two.address(PREFIX));
    assert!(lab.enter(one).reaches(two.address(PREFIX)));
    assert!(lab.enter(two).reaches(one.address(PREFIX)));
    let page = lab.enter(one).get(two.address(PREFIX)).ok();
    assert!(
        page.contains("version=1") && page.contains(&format!("client={}", one.address(PREFIX))),
        "{page}"
    );
}

#[test]
fn a_network_exists_only_where_it_has_tasks() {
    let lab = Lab::swarm("a network exists only where it has tasks", 1, 2);
    let h1 = lab.host(1);
    let before: Vec<_> = lab.hosts().iter().map(Host::kernel_state).collect();
    let nothing_anywhere =
        || lab.hosts().iter().zip(&before).for_each(|(host, before)| wait_no_trace(host, before));

    let network = h1.create_network(NETWORK, "10.0.9.0/24");
    nothing_anywhere();

    let two = h1.create_web(&lab, "my-web", NETWORK, 2);
    let idle = idle(&lab, &two);
    let position = lab.hosts().iter().position(|host| host.name() == idle.name()).unwrap();
    wait_no_trace(idle, &before[position]);
    assert_eq!(idle.files_containing(&network), Vec::<String>::new(), "{} knows of the network", idle.name());

    h1.sh("swarmctl service scale my-web=3").ok();
    let three = h1.wait_running("my-web", 3);
    assert_eq!(nodes_of(&three).len(), 3, "{three:#?}");
    for (from, to) in three.iter().flat_map(|from| three.iter().map(move |to| (from, to))) {
        assert!(lab.enter(from).reaches(to.address(PREFIX)), "{} does not reach {}", from.name, to.name);
    }

    h1.sh("swarmctl service scale my-web=0").ok();
    h1.wait_running("my-web", 0);
    nothing_anywhere();
    h1.sh("swarmctl service rm my-web").ok();
    h1.sh(&format!("swarmctl network rm {NETWORK}")).ok();
    nothing_anywhere();
}

/// Six addresses less the gateway's and the service's leave room for three tasks, so a second and third round
/// only work when the addresses of the round before are free again.
pub fn addresses_of_removed_tasks_are_reused(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("small", "10.2.1.0/29");
    h1.create_web(lab, "small-web", "small", 3);
    for _ in 0..2 {
        h1.sh("swarmctl service scale small-web=0").ok();
        h1.wait_running("small-web", 0);
        h1.sh("swarmctl service scale small-web=3").ok();
        let tasks = h1.wait_running("small-web", 3);
        let addresses: BTreeSet<_> = tasks.iter().map(|task| task.address("10.2.1.")).collect();
        assert_eq!(addresses.len(), 3, "{tasks:#?}");
    }
}

pub fn tasks_reach_the_outside_except_on_an_internal_network(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("open", "10.2.2.0/24");
    h1.sh("swarmctl network create --driver overlay --subnet 10.2.3.0/24 --internal closed").ok();

    let open = h1.create_web(lab, "open-web", "open", 2);
    for task in &open {
        assert!(
            lab.enter(task).get("192.168.77.1:5000").succeeded(),
            "{} does not reach the outside",
            task.name
        );
    }
    let closed = h1.create_web(lab, "closed-web", "closed", 2);
    for task in &closed {
        assert!(!lab.enter(task).reaches("192.168.77.1"), "{} reaches the outside", task.name);
    }
    assert!(lab.enter(&closed[0]).reaches(closed[1].address("10.2.3.")));
    assert!(!lab.enter(&open[0]).reaches(closed[0].address("10.2.3.")), "networks reach each other");
}

pub fn large_packets_pass_between_hosts(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("large-net", "10.2.4.0/24");
    let tasks = h1.create_web(lab, "large-web", "large-net", 2);
    let (inside, to) = (lab.enter(&tasks[0]), tasks[1].address("10.2.4.").to_string());

    // The MTU is 1500 less 50 for VXLAN; a ping adds 28 bytes of headers (RFC 7348, RFC 791, RFC 792).
    let device = inside.net("ip", &["-o", "link"]).ok();
    assert!(device.contains("mtu 1450"), "{device}");
    inside.net("ping", &["-n", "-c1", "-W2", "-M", "do", "-s", "1422", &to]).ok();
    assert!(!inside.net("ping", &["-n", "-c1", "-W2", "-M", "do", "-s", "1423", &to]).succeeded());
}

pub fn network_inspect_has_dockers_format(lab: &Lab) {
    let h1 = lab.host(1);
    let id = h1.create_network("inspected-net", "10.2.5.0/24");
    let tasks = h1.create_web(lab, "inspected", "inspected-net", 2);

    let shown = h1.inspect("network", &id[..10]);
    for (pointer, value) in [
        ("/Name", serde_json::json!("inspected-net")),
        ("/Id", serde_json::json!(id)),
        ("/Scope", serde_json::json!("swarm")),
        ("/Driver", serde_json::json!("overlay")),
        ("/IPAM/Config/0/Subnet", serde_json::json!("10.2.5.0/24")),
        ("/IPAM/Config/0/Gateway", serde_json::json!("10.2.5.1")),
        ("/Internal", serde_json::json!(false)),
        ("/Attachable", serde_json::json!(false)),
    ] {
        assert_eq!(shown.pointer(pointer), Some(&value), "{pointer} of {shown:#}");
    }
    assert!(
        shown["Created"].is_string() && shown["Options"].is_object() && shown["Labels"].is_object(),
        "{shown:#}"
    );

    let peers: BTreeSet<_> =
        shown["Peers"].as_array().unwrap().iter().map(|peer| peer["IP"].as_str().unwrap()).collect();
    assert_eq!(peers, BTreeSet::from(["192.168.77.11", "192.168.77.12"]));
    let containers = shown["Containers"].as_object().unwrap();
    assert!(!containers.is_empty(), "{shown:#}");
    for container in containers.values() {
        assert!(container["EndpointID"].is_string() && container["MacAddress"].is_string(), "{container:#}");
        let address = container["IPv4Address"].as_str().unwrap();
        let known = tasks.iter().any(|task| address == format!("{}/24", task.address("10.2.5.")));
        assert!(known, "{address} is of no task: {tasks:#?}");
    }
}
