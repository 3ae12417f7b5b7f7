//! `network trace` names each of many faults. A wrong key is in `encryption.rs`, and a node that is down in
//! `load_balancing.rs`.

use std::net::Ipv4Addr;

use e2e::{Host, Lab, TIMEOUT, TaskRow, wait};
use serde_json::Value;

use super::tasks::create;

/// A lab with a client on h1 and a server on h2.
struct Setup {
    lab: Lab,
    network: String,
    client: TaskRow,
    web: TaskRow,
}

impl Setup {
    fn new(story: &str) -> Self {
        let lab = Lab::swarm(story, 1, 1);
        let h1 = lab.host(1);
        let network = h1.create_network("net", "10.0.9.0/24");
        for (name, host) in [("client", "h1"), ("web", "h2")] {
            let place = format!("node.hostname=={host}");
            h1.sh(&format!(
                "swarmctl service create --detach --network net --name {name} --constraint {place} $IMG"
            ))
            .ok();
        }
        let [client, web] = ["client", "web"].map(|name| h1.wait_running(name, 1).remove(0));
        Self { lab, network, client, web }
    }

    /// Runs a script in the namespace of the network on a host.
    fn on_network(&self, host: usize, script: &str) -> String {
        self.in_namespace(host, &format!("n-{}", self.network), script)
    }

    fn in_task(&self, host: usize, task: &TaskRow, script: &str) -> String {
        self.in_namespace(host, &format!("s-{}", task.id), script)
    }

    fn in_namespace(&self, host: usize, namespace: &str, script: &str) -> String {
        let host = self.lab.host(host);
        let path = host.exec_root().join("netns").join(namespace);
        host.sh(&format!("nsenter --net={} sh -ec '{script}'", path.display())).ok()
    }

    /// Checks that the trace from the client to `destination` names `step`, in an error that contains
    /// `words`.
    #[track_caller]
    fn assert_fault(&self, destination: &str, step: &str, words: &[&str]) {
        assert_names_fault(self.lab.host(1), "client", destination, step, words);
    }

    /// Waits until the trace finds nothing wrong.
    #[track_caller]
    fn wait_no_fault(&self) {
        wait("the trace to find nothing wrong", TIMEOUT, || {
            let output = self.lab.host(1).sh("swarmctl network trace client web:80");
            if output.succeeded() { Ok(()) } else { Err(output) }
        });
    }
}

fn wrong(traced: &Value) -> Option<&Value> {
    traced["Steps"].as_array()?.iter().find(|step| step["State"] == "wrong")
}

#[track_caller]
fn assert_names_fault(host: &Host, source: &str, destination: &str, step: &str, words: &[&str]) {
    let output = host.sh(&format!("swarmctl network trace --format json {source} {destination}"));
    let shown = output.to_string();
    assert!(!output.succeeded(), "nothing is wrong: {shown}");
    let traced: Value =
        serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {shown}"));
    let wrong = wrong(&traced).unwrap_or_else(|| panic!("no step is wrong: {shown}"));
    assert_eq!(wrong["Name"], step, "{shown}");
    let message = format!("{} {}", wrong["Fault"].as_str().unwrap(), wrong["Remedy"].as_str().unwrap());
    for word in words {
        assert!(message.contains(word), "{word:?} is not in {message:?}");
        assert!(output.stderr.contains(wrong["Fault"].as_str().unwrap()), "{shown}");
    }
}

fn add_drop_rule(chain: &str, rule: &str) -> String {
    format!(
        "nft \"add table inet fault; \
         add chain inet fault f {{ type filter hook {chain} priority 0; }}; \
         add rule inet fault f {rule} drop\""
    )
}

const REMOVE_DROP_RULE: &str = "nft delete table inet fault";

#[test]
fn trace_names_the_cause_of_lost_packets() {
    let setup = Setup::new("trace of lost packets");
    let (h1, h2) = (setup.lab.host(1), setup.lab.host(2));
    setup.wait_no_fault();
    let shown = h1.sh("swarmctl network trace client web:80").ok();
    assert!(shown.ends_with("All is well."), "{shown}");
    let shown = h1.sh("swarmctl network trace client 192.168.77.1").ok();
    assert!(shown.contains("outside the swarm") && shown.ends_with("All is well."), "{shown}");

    // A packet filter on either node, and one between them in either direction.
    let (from, to) = (h1.addr().to_string(), h2.addr().to_string());
    h2.sh(&add_drop_rule("input", "udp dport 4789")).ok();
    setup.assert_fault("web", "probe", &["it arrived at h2", "h2's packet filter drops UDP 4789", &from]);
    h2.sh(REMOVE_DROP_RULE).ok();
    h1.sh(&add_drop_rule("output", "udp dport 4789")).ok();
    setup.assert_fault("web", "probe", &["h1 does not send it", "UDP 4789", &to]);
    h1.sh(REMOVE_DROP_RULE).ok();
    for (host, words) in [("h2", "it left h1"), ("h1", "the answer is lost: it left h2")] {
        let rule = format!("add rule bridge fault f oifname {host} udp dport 4789 drop");
        let chain = "add chain bridge fault f { type filter hook forward priority 0; }";
        setup.lab.bridge_sh(&format!("nft 'add table bridge fault; {chain}; {rule}'")).ok();
        setup.assert_fault("web:80", "probe", &[words, "never arrived", "UDP 4789 is dropped on the way"]);
        setup.lab.bridge_sh("nft delete table bridge fault").ok();
    }

    // The underlay's real MTU is smaller than its devices say.
    setup.lab.bridge_sh("ip link set h2 mtu 1400").ok();
    setup.assert_fault(
        "web:80",
        "mtu",
        &["full packets (1450 bytes) are lost", "packets of 1352 bytes arrive", "driver.mtu=1352"],
    );
    setup.lab.bridge_sh("ip link set h2 mtu 1500").ok();

    // Packet filter rules inside the task.
    setup.in_task(2, &setup.web, &add_drop_rule("input", "ip saddr 10.0.9.0/24"));
    setup.assert_fault("web:80", "probe", &["it reached web.1 on h2, which did not answer"]);
    setup.in_task(2, &setup.web, REMOVE_DROP_RULE);
    setup.in_task(2, &setup.web, &add_drop_rule("input", "ip protocol icmp"));
    setup.wait_no_fault();
    setup.in_task(2, &setup.web, REMOVE_DROP_RULE);

    // A wrong MAC address in the task's own neighbour table.
    let entry = format!("{} dev eth0", setup.web.address("10.0.9."));
    setup.in_task(1, &setup.client, &format!("ip neigh replace {entry} lladdr 02:02:02:02:02:02 nud noarp"));
    setup.assert_fault("web", "probe", &["(ARP) table of client.1 on h1 has 02:02:02:02:02:02"]);
    setup.in_task(1, &setup.client, &format!("ip neigh del {entry}"));

    // No program listens on the port.
    setup.assert_fault(
        "web:81",
        "port",
        &["nobody listens on TCP port 81 of web.1 on h2", "the task listens on"],
    );

    // The node hangs, and the managers have not noticed yet.
    h2.freeze();
    setup.assert_fault("web", "nodes", &["node h2 does not answer for web.1", "within 5 s"]);
    h2.resume();
}

/// Returns the MAC address that an overlay network gives to the task with this address.
fn mac(address: Ipv4Addr) -> String {
    let [a, b, c, d] = address.octets();
    format!("02:42:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// Returns the command that adds the neighbour entry of a task on another node.
fn add_neighbour(address: Ipv4Addr) -> String {
    format!("ip neigh replace {address} lladdr {} dev vx0 nud permanent", mac(address))
}

/// Removes a forwarding entry and a neighbour entry.
fn remove_entries(setup: &Setup) {
    let (client, web) = (setup.client.address("10.0.9."), setup.web.address("10.0.9."));
    let vtep = setup.lab.host(2).addr();
    setup.on_network(1, &format!("bridge fdb del {} dev vx0 dst {vtep} self", mac(web)));
    setup.assert_fault("web:80", "forwarding", &["h1 has no forwarding (FDB) entry", &mac(web), "web.1"]);
    setup.on_network(1, &format!("bridge fdb add {} dev vx0 dst {vtep} self permanent", mac(web)));

    setup.on_network(2, &format!("ip neigh del {client} dev vx0"));
    setup.assert_fault(
        "web:80",
        "neighbour",
        &["h2 has no neighbour (ARP) entry", &client.to_string(), "client.1 on h1"],
    );
    setup.on_network(2, &add_neighbour(client));
}

/// Changes the rules that lead from the service's virtual address to its task.
fn change_load_balancing(setup: &Setup) {
    let web = setup.web.address("10.0.9.");
    setup.in_task(1, &setup.client, "nft add rule inet swarmd ip_output counter comment fault");
    setup.assert_fault(
        "web:80",
        "service",
        &["the table of service addresses of client.1 on h1 was altered"],
    );
    let rule = "nft -a list chain inet swarmd ip_output | sed -n \"s/.*fault.*handle //p\"";
    setup.in_task(1, &setup.client, &format!("nft delete rule inet swarmd ip_output handle $({rule})"));

    let backend = "inet swarmd ip_backends | grep -o \"[0-9.]* \\. [0-9x]* : [0-9.]*\" | grep";
    let backend = setup.in_task(1, &setup.client, &format!("nft list map {backend} \" {web}$\""));
    let key = backend.split(" : ").next().unwrap();
    let becomes = |address: &str| {
        let map = "element inet swarmd ip_backends";
        let change = format!("delete {map} {{ {key} }}; add {map} {{ {key} : {address} }}");
        setup.in_task(1, &setup.client, &format!("nft \"{change}\""));
    };
    becomes("10.0.9.250");
    setup.assert_fault("web:80", "service", &["client.1 on h1 lacks", &web.to_string(), "web.1"]);
    becomes(&web.to_string());
}

/// Takes the interface of each task and the VXLAN device down.
fn take_interfaces_down(setup: &Setup) {
    let web = setup.web.address("10.0.9.");
    let port = setup.on_network(2, "ip -o link show type veth | sed \"s/^[0-9]*: //; s/@.*//\"");
    setup.on_network(2, &format!("ip link set {port} down"));
    setup.assert_fault("web:80", "interface", &["the port of web.1 on h2", &port, "is down"]);
    setup.on_network(2, &format!("ip link set {port} up"));
    setup.in_task(1, &setup.client, "ip link set eth0 down");
    setup.assert_fault("web:80", "interface", &["the interface of client.1 on h1, eth0, is down"]);
    setup.in_task(1, &setup.client, "ip link set eth0 up");
    setup.on_network(1, "ip link set vx0 down");
    setup.assert_fault("web:80", "tunnel", &["the VXLAN device vx0 of network net on h1 is down"]);
    // The kernel forgets the neighbours of a device that goes down.
    setup.on_network(1, &format!("ip link set vx0 up; {}", add_neighbour(web)));
}

/// Requests traces that fail although the network has no fault.
fn trace_mistakes(setup: &Setup) {
    let h1 = setup.lab.host(1);
    h1.create_network("other", "10.0.8.0/24");
    create(&setup.lab, "db", "h1", "--network other");
    setup.assert_fault(
        "db",
        "network",
        &["client.1 is on net and db on other", "--network-add other client"],
    );
    setup.assert_fault("nobody", "name", &["nobody has no address"]);
    setup.assert_fault("10.0.9.99", "network", &["nobody has 10.0.9.99"]);
    let missing = setup.lab.image("missing:1");
    h1.sh(&format!("swarmctl service create --detach --network net --name sick {missing}")).ok();
    h1.wait_tasks("a task that was refused", TIMEOUT, "sick", |tasks| {
        tasks.iter().any(|task| !task.error.is_empty()).then_some(())
    });
    setup.assert_fault("sick:80", "destination", &["no task of sick is ready", "missing"]);

    // Invalid arguments.
    for (source, destination, words) in [
        ("nobody", "web", "task or service \"nobody\" was not found"),
        ("client", "web:x", "a port is a number from 1 to 65535"),
    ] {
        let refused = h1.sh(&format!("swarmctl network trace {source} {destination}")).refused();
        assert!(refused.contains(words), "{refused}");
    }
}

/// Checks that `network inspect --verbose` shows the services, tasks and peers of the network.
fn assert_inspect_is_complete(setup: &Setup) {
    let (h1, vtep) = (setup.lab.host(1), setup.lab.host(2).addr());
    let web = setup.web.address("10.0.9.");
    let shown = h1.sh("swarmctl network inspect --verbose net").ok();
    let shown: Value = serde_json::from_str(&shown).unwrap();
    let service = &shown[0]["Services"]["web"];
    assert_eq!((&service["EndpointMode"], &service["Tasks"][0]["Node"]), (&"vip".into(), &"h2".into()));
    assert_eq!(service["Tasks"][0]["EndpointIP"], web.to_string());
    assert_eq!(service["Tasks"][0]["State"], "Running");
    let peer = shown[0]["Peers"].as_array().unwrap().iter().find(|peer| peer["Hostname"] == "h2").unwrap();
    assert_eq!(
        (peer["IP"].as_str().unwrap(), peer["Tasks"].as_array().unwrap().len()),
        (&*vtep.to_string(), 1)
    );
}

#[test]
fn trace_names_changes_of_a_nodes_network() {
    let setup = Setup::new("trace of a changed network");
    setup.wait_no_fault();

    setup.lab.expect_repairs();
    for change in [remove_entries, change_load_balancing, take_interfaces_down] {
        change(&setup);
        // The next periodic audit, which would undo a change before it is traced, comes a minute after this one.
        setup.lab.hosts().iter().for_each(|host| _ = host.sh("swarmctl network audit"));
    }
    setup.wait_no_fault();

    trace_mistakes(&setup);
    assert_inspect_is_complete(&setup);
}

#[test]
fn any_manager_traces_over_ipv4_and_ipv6() {
    let lab = Lab::swarm("trace on any manager", 3, 0);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    h1.sh("swarmctl network create --driver overlay --ipv6 net").ok();
    for (name, host) in [("client", "h1"), ("web", "h3")] {
        let place = format!("node.hostname=={host}");
        h1.sh(&format!(
            "swarmctl service create --detach --network net --name {name} --constraint {place} $IMG"
        ))
        .ok();
    }
    let [client, web] = ["client", "web"].map(|name| h1.wait_running(name, 1).remove(0));
    let address = h1.inspect("task", &web.id)["NetworksAttachments"][0]["Addresses"][1].clone();
    let address = address.as_str().unwrap().split('/').next().unwrap().to_owned();
    // h2 runs neither of the two tasks.
    for destination in ["web:80".to_owned(), web.name, format!("[{address}]:80")] {
        wait(&format!("the trace to {destination} to find nothing wrong"), TIMEOUT, || {
            let output = h2.sh(&format!("swarmctl network trace {} {destination}", client.name));
            if output.succeeded() { Ok(()) } else { Err(output) }
        });
    }

    lab.expect_repairs();
    let namespaces = h1.namespaces().into_iter();
    let mut networks =
        namespaces.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("n-"));
    let network = networks.next().unwrap();
    h1.sh(&format!("nsenter --net={} ip neigh del {address} dev vx0", network.display())).ok();
    let to = format!("[{address}]:80");
    assert_names_fault(h3, "client", &to, "neighbour", &["h1 has no neighbour", &address, "web.1 on h3"]);
    assert_names_fault(h2, "client", &to, "neighbour", &["h1 has no neighbour", &address, "web.1 on h3"]);
}
