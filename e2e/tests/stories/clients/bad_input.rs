//! Bad input leads to one clear error that names the problem, to exit code 1, and to no change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use e2e::{Host, Lab, Output, TIMEOUT};

const CREATE_NETWORK: &str = "swarmctl network create --driver overlay --subnet";

/// Checks many refusals on one swarm. At the end, it reports all that are wrong, and checks that the swarm
/// still has the same objects.
struct Refusals<'a> {
    manager: &'a Host,
    objects_before: BTreeMap<&'static str, BTreeSet<String>>,
    wrong: Vec<String>,
}

impl<'a> Refusals<'a> {
    fn of(manager: &'a Host) -> Self {
        Self { manager, objects_before: manager.object_ids(), wrong: Vec::new() }
    }

    /// Checks that `arguments` are refused with an error that has all of `names`.
    fn check(&mut self, arguments: &str, names: &[&str]) {
        self.check_on(self.manager, arguments, names);
    }

    /// Checks `network create --subnet` with these arguments.
    fn check_network(&mut self, arguments: &str, names: &[&str]) {
        self.check(&format!("{CREATE_NETWORK} {arguments} net"), names);
    }

    fn check_on(&mut self, host: &Host, arguments: &str, names: &[&str]) {
        let output = host.sh(arguments);
        if let Some(complaint) = complaint(&output, names) {
            self.wrong.push(format!("{complaint}\n  {output}"));
        }
    }
}

impl Drop for Refusals<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            assert!(
                self.wrong.is_empty(),
                "{} refusals are wrong:\n{}",
                self.wrong.len(),
                self.wrong.join("\n")
            );
            assert_eq!(self.manager.object_ids(), self.objects_before, "a refused command has had an effect");
        }
    }
}

fn complaint(output: &Output, names: &[&str]) -> Option<String> {
    if output.code != 1 {
        return Some(format!("exit code {} instead of 1", output.code));
    }
    if output.stderr.trim_end().lines().count() != 1 {
        return Some("not one line".to_owned());
    }
    if output.stderr.contains("spec.") {
        return Some("names a field of the API instead of a flag".to_owned());
    }
    let lower = output.stderr.to_lowercase();
    let missing: Vec<_> = names.iter().filter(|name| !lower.contains(&name.to_lowercase())).collect();
    (!missing.is_empty()).then(|| format!("does not say {missing:?}"))
}

/// Checks that invalid subnets are refused, and those that overlap the network `taken`.
fn check_subnets(refusals: &mut Refusals<'_>) {
    let mut subnet = |subnet: &str, names: &[&str]| refusals.check_network(subnet, names);
    subnet("10.0.11.0/33", &["subnet", "10.0.11.0/33"]);
    subnet("next-door", &["subnet", "next-door"]);
    subnet("10.0.11.0", &["subnet", "10.0.11.0"]);
    subnet("10.0.11.7/24", &["subnet", "10.0.11.7/24", "10.0.11.0/24"]);
    subnet("10.0.9.128/25", &["subnet", "10.0.9.128/25", "overlaps", "taken"]);
    subnet("10.0.0.0/16", &["subnet", "10.0.0.0/16", "overlaps", "taken"]);
    subnet("10.0.11.0/31", &["subnet", "10.0.11.0/31", "small"]);
    subnet("10.0.11.0/32", &["subnet", "10.0.11.0/32", "small"]);
}

/// Checks that addresses outside of their subnet are refused.
fn check_addresses_of_networks(refusals: &mut Refusals<'_>) {
    let mut create = |arguments: &str, names: &[&str]| refusals.check_network(arguments, names);
    let apart = "10.0.11.0/24 --subnet 10.0.12.0/24";
    create("10.0.11.0/24 --subnet 10.0.11.128/25", &["subnet", "10.0.11.128/25", "overlaps", "10.0.11.0/24"]);
    create(&format!("{apart} --gateway 10.0.11.1 --gateway 10.0.11.2"), &["gateway", "10.0.11.2"]);
    create("10.0.11.0/24 --gateway 10.0.11.255", &["gateway", "10.0.11.255", "10.0.11.0/24"]);
    create("10.0.11.0/24 --ip-range 10.0.12.0/25", &["ip-range", "10.0.12.0", "10.0.11.0/24"]);
    create("10.0.11.0/24 --ip-range 10.0.11.0/32", &["range", "10.0.11.0/32"]);
    create("10.0.11.0/24 --aux-address a=10.0.12.1", &["aux-address", "10.0.12.1", "10.0.11.0/24"]);
    create("10.0.11.0/24 --aux-address a=b", &["aux-address", "a=b"]);
    create("fe80::/64", &["subnet", "fe80::/64"]);
    create("fd00:9::/127", &["subnet", "fd00:9::/127", "small"]);
}

/// Checks that options with invalid values or in invalid combinations are refused.
fn check_options_of_networks(refusals: &mut Refusals<'_>) {
    let mut create = |arguments: &str, names: &[&str]| refusals.check_network(arguments, names);
    create("10.0.11.0/24 --opt com.docker.network.driver.mtu=9", &["mtu", "\"9\"", "68"]);
    create("fd00:9::/64 --opt com.docker.network.driver.mtu=1000", &["mtu", "1000", "1280"]);
    let vni = "com.docker.network.driver.overlay.vxlanid_list";
    create("10.0.11.0/24 --opt colour=red", &["--opt colour", "red", "only encrypted"]);
    create(&format!("10.0.11.0/24 --opt {vni}=16777216"), &[vni, "16777216"]);
    create(&format!("10.0.11.0/24 --opt {vni}=4097"), &[vni, "4097", "taken"]);
    create("10.0.11.0/24 --scope local", &["scope", "local", "swarm"]);
    create("10.0.11.0/24 --ipv4=false", &["ipv4", "false"]);
    create("10.0.11.0/24 --ipam-driver dhcp", &["ipam", "driver"]);
    create("10.0.11.0/24 --config-from taken", &["10.0.11.0/24", "config"]);
    create("10.0.11.0/24 --config-only --internal", &["internal"]);
}

#[test]
fn invalid_networks_are_refused() {
    let lab = Lab::swarm("invalid networks", 1, 0);
    let h1 = lab.host(1);
    h1.create_network("taken", "10.0.9.0/24");

    let mut refusals = Refusals::of(h1);
    check_subnets(&mut refusals);
    refusals.check(&format!("{CREATE_NETWORK} 10.0.11.0/24 taken"), &["taken", "name"]);
    refusals.check(
        "swarmctl network create --driver overlay --subnet 10.0.11.0/24 --gateway 10.0.12.1 net",
        &["gateway", "10.0.12.1", "10.0.11.0/24"],
    );
    check_addresses_of_networks(&mut refusals);
    check_options_of_networks(&mut refusals);
    refusals
        .check("swarmctl network create --config-from taken net", &["--config-from", "taken", "config-only"]);
    refusals.check("swarmctl network create --config-from nowhere net", &["nowhere", "not found"]);
    refusals.check("swarmctl network create --driver overlay 'no spaces'", &["name", "no spaces"]);
    refusals.check("swarmctl network rm nowhere", &["nowhere", "no such network"]);
    refusals.check("swarmctl network inspect nowhere", &["nowhere", "no such network"]);
}

/// Checks that options with invalid values or in invalid combinations are refused.
fn check_options_of_services(refusals: &mut Refusals<'_>, image: &str) {
    let mut create = |arguments: &str, names: &[&str]| {
        refusals.check(&format!("swarmctl service create {arguments}"), names);
    };
    create(&format!("--name taken {image}"), &["taken", "name"]);
    create(&format!("--name web --network nowhere {image}"), &["network", "nowhere"]);
    create("--name web UPPER//case", &["image", "UPPER//case"]);
    create(&format!("--name web --constraint node.colour==red {image}"), &["constraint", "node.colour"]);
    create(&format!("--name web --constraint node.role {image}"), &["constraint", "node.role", "=="]);
    create(&format!("--name web --replicas -1 {image}"), &["replicas", "-1"]);
    create(&format!("--name web --replicas many {image}"), &["replicas", "many"]);
    create(&format!("--name web --mode global --replicas 2 {image}"), &["replicas", "global"]);
    create(&format!("--name 'no spaces' {image}"), &["name", "no spaces"]);
    create(&format!("--name web --limit-memory much {image}"), &["limit-memory", "much"]);
    create(&format!("--name web --limit-memory 1m --reserve-memory 2m {image}"), &["memory"]);
    create(&format!("--name web --mount type=bind,target=/x {image}"), &["mount", "source"]);
    create(&format!("--name web --publish 2377:80 {image}"), &["--publish", "2377", "7946"]);
    let check = "--name web --health-cmd true";
    let mut check = |arguments: &str, names: &[&str]| create(&format!("{check} {arguments} {image}"), names);
    check("--health-interval 500us", &["--health-interval", "500µs", "1ms"]);
    check("--health-timeout soon", &["health-timeout", "soon", "10s"]);
    check("--health-retries=-1", &["--health-retries", "-1", "0"]);
    check("--no-healthcheck", &["--no-healthcheck", "--health-cmd"]);
    create(&format!("--name web --secret key {image}"), &["secret"]);
    create(&format!("--name web --stop-signal SIGNONE {image}"), &["stop", "SIGNONE"]);
}

/// Checks that a service cannot ask for an address that its tasks cannot have.
fn check_addresses_of_services(refusals: &mut Refusals<'_>, image: &str) {
    let mut create = |arguments: &str, names: &[&str]| {
        refusals.check(&format!("swarmctl service create {arguments}"), names);
    };
    create(&format!("--name web --network name=net,ip=10.0.9 {image}"), &["ip=10.0.9"]);
    create(&format!("--name web --network name=net,ip6=10.0.9.7 {image}"), &["ip6=10.0.9.7", "IPv6"]);
    create(
        &format!("--name web --network name=net,ip=10.0.8.7 {image}"),
        &["--network ip", "10.0.8.7", "10.0.9.0/24"],
    );
    create(
        &format!("--name web --network name=net,ip=10.0.9.1 {image}"),
        &["--network ip", "10.0.9.1", "gateway"],
    );
    create(
        &format!("--name web --network name=net,ip=10.0.9.2 {image}"),
        &["--network ip", "10.0.9.2", "taken"],
    );
    let seven = "--name web --network name=net,ip=10.0.9.7";
    create(&format!("{seven} --replicas 2 {image}"), &["--network ip", "10.0.9.7", "replicas"]);
    create(&format!("{seven} --mode global {image}"), &["--network ip", "10.0.9.7", "global"]);
    create(&format!("{seven} --update-order start-first {image}"), &["order", "start-first"]);
}

#[test]
fn invalid_services_are_refused() {
    let lab = Lab::swarm("invalid services", 1, 1);
    let (h1, image) = (lab.host(1), lab.web_image());
    h1.create_network("net", "10.0.9.0/24");
    h1.sh("swarmctl network create --internal inner").ok();
    h1.sh("swarmctl service create --detach --name taken --network net $IMG").ok();
    h1.wait_running("taken", 1);

    let mut refusals = Refusals::of(h1);
    check_options_of_services(&mut refusals, &image);
    check_addresses_of_services(&mut refusals, &image);
    let to_node = format!("swarmctl service create --network inner --host node:host-gateway {image}");
    refusals.check(&to_node, &["--host", "host-gateway", "not internal"]);
    refusals.check("swarmctl service scale taken=-1", &["replicas", "-1"]);
    refusals.check("swarmctl service scale nobody=1", &["nobody", "no such service"]);
    refusals.check("swarmctl service rm nobody", &["nobody", "no such service"]);
    refusals.check("swarmctl network rm net", &["net", "in use", "taken"]);
    refusals.check("swarmctl node update --availability asleep h2", &["availability", "asleep"]);
    refusals.check("swarmctl node rm h2", &["h2", "down"]);
    refusals.check("swarmctl node demote h1", &["h1", "manager"]);
    refusals.check_on(lab.host(2), "swarmctl node ls", &["manager"]);
    refusals.check_on(lab.host(2), &format!("swarmctl service create --name web {image}"), &["manager"]);
}

/// Returns the token with the character at `position` replaced by another one of the same alphabet.
fn altered(token: &str, position: usize) -> String {
    let mut bytes = token.as_bytes().to_vec();
    bytes[position] = if bytes[position] == b'a' { b'b' } else { b'a' };
    String::from_utf8(bytes).unwrap()
}

#[test]
fn invalid_joins_are_refused() {
    let lab = Lab::new("invalid joins", 3);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    let [h1, h2, stranger] = [1, 2, 3].map(|number| lab.host(number));
    h2.init("");
    let foreign_token = h2.token("worker");
    h2.sh("swarmctl swarm leave --force").ok();

    h1.init("");
    let token = h1.token("worker");
    h2.join(&token, h1).ok();
    h1.wait_nodes(2);

    let mut refusals = Refusals::of(h1);
    let mut join = |host: &Host, token: &str, address: &str, names: &[&str]| {
        refusals.check_on(host, &format!("swarmctl swarm join --token {token} {address}"), names);
    };
    let manager = "192.168.77.11:2377";
    let secret = token.rfind('-').unwrap() + 3;
    let digest = "SWMTKN-1-".len() + 5;
    join(stranger, &altered(&token, secret), manager, &["token", "not valid"]);
    join(stranger, &altered(&token, digest), manager, &["remote CA does not match"]);
    join(stranger, &foreign_token, manager, &["remote CA does not match"]);
    join(stranger, &token[..token.len() - 1], manager, &["token", "not valid"]);
    join(stranger, "nonsense", manager, &["token", "not valid"]);
    join(stranger, &token, "192.168.77.11:port", &["192.168.77.11:port", "address"]);
    join(h2, &token, manager, &["already", "swarm", "leave"]);
    join(h1, &token, manager, &["already", "swarm", "leave"]);
    refusals.check_on(h2, "swarmctl swarm init", &["already", "swarm", "leave"]);
    refusals.check_on(stranger, "swarmctl swarm leave", &["not", "swarm"]);
    refusals.check_on(stranger, "swarmctl node ls", &["not", "swarm", "swarm init", "swarm join"]);
    // An advertised address need not be on an interface: a router may translate it.
    let init = |address: &'static str| format!("swarmctl swarm init --advertise-addr {address}");
    refusals.check_on(stranger, &init("nowhere0"), &["advertise-addr", "nowhere0", "address"]);
    refusals.check_on(stranger, &init("0.0.0.0"), &["advertise-addr", "0.0.0.0", "address"]);
    let mut init = |arguments: &str, names: &[&str]| {
        refusals.check_on(stranger, &format!("swarmctl swarm init {arguments}"), names);
    };
    init("--advertise-addr fd77::13 --listen-addr 0.0.0.0:2377", &["fd77::13", "listen-addr", "[::]:2377"]);
    init("--data-path-addr nowhere0", &["data-path-addr", "nowhere0"]);
    init("--data-path-addr 0.0.0.0", &["data-path-addr", "0.0.0.0"]);
    init("--data-path-port 80", &["data-path-port", "80", "1024"]);
    init("--default-addr-pool 10.20", &["default-addr-pool", "10.20", "10.20.0.0/16"]);
    init("--default-addr-pool 10.20.0.1/16", &["--default-addr-pool", "10.20.0.1/16", "10.20.0.0/16"]);
    init("--default-addr-pool 10.20.0.0/26", &["--default-addr-pool", "10.20.0.0/26", "24"]);
    init("--default-addr-pool fd00:1::/72", &["--default-addr-pool", "fd00:1::/72", "64"]);
    init("--default-addr-pool 10.0.0.0/8,10.1.0.0/16", &["10.1.0.0/16", "overlaps", "10.0.0.0/8"]);
    init("--default-addr-pool-mask-length 31", &["mask-length", "31", "30"]);
    drop(refusals);

    // After all these refusals the host can still join.
    stranger.join(&token, h1).ok();
    h1.wait_nodes(3);
}

#[test]
fn a_join_fails_in_bounded_time_if_no_manager_answers() {
    let lab = Lab::new("a manager that does not answer", 3);
    lab.host(1).start();
    lab.host(2).start();
    lab.host(1).init("");
    let token = lab.host(1).token("worker");
    // h3 drops all packets, nothing listens on h2, and no host has the address .99.
    let drop = "nft add table inet t; \
                nft add chain inet t in '{ type filter hook input priority 0; policy drop; }'";
    lab.host(3).sh(drop).ok();

    for address in ["192.168.77.13:2377", "192.168.77.12:2377", "192.168.77.99:2377"] {
        let start = Instant::now();
        let error = lab.host(2).sh(&format!("swarmctl swarm join --token {token} {address}")).refused();
        assert!(error.contains(address), "{error}");
        assert!(start.elapsed() < Duration::from_secs(25), "took {:?}: {error}", start.elapsed());
    }
    lab.host(2).join(&token, lab.host(1)).ok();
    lab.host(1).wait_nodes(2);
}

pub fn a_missing_image_is_named_in_the_tasks_error(lab: &Lab) {
    let (h1, image) = (lab.host(1), lab.image("web:none"));
    h1.sh(&format!("swarmctl service create --detach --name broken {image}")).ok();

    let error = h1.wait_tasks("a task that says so", TIMEOUT, "broken", |tasks| {
        tasks.iter().map(|task| task.error.clone()).find(|error| !error.is_empty())
    });
    assert!(error.contains("web:none"), "{error}");
    h1.sh("swarmctl service rm broken").ok();

    // A command that waits for the service to converge ends with the reason.
    let create = format!("swarmctl service create --restart-condition none --name broken-too {image}");
    let output = h1.sh_within(Duration::from_secs(60), &create);
    assert_eq!(output.code, 1, "{output}");
    assert!(output.stderr.contains("web:none"), "{output}");
}

pub fn tasks_wait_until_their_network_has_a_free_address(lab: &Lab) {
    let h1 = lab.host(1);
    // The network, the broadcast and the gateway take three of the four addresses.
    h1.create_network("small", "10.1.5.0/30");
    h1.sh("swarmctl service create --detach --name cramped --replicas 2 --network small \
           --endpoint-mode dnsrr --restart-delay 0s $IMG")
        .ok();

    let (first, error) =
        h1.wait_tasks("one task that runs and one that waits", TIMEOUT, "cramped", |tasks| {
            let running = tasks.iter().find(|task| task.running())?;
            let waiting = tasks.iter().find(|task| task.should_run() && !task.error.is_empty())?;
            Some((running.clone(), waiting.error.clone()))
        });
    assert!(error.contains("small") && error.contains("10.1.5.0/30"), "{error}");

    h1.sh(&format!("kill -KILL {}", lab.enter(&first).pid)).ok();
    h1.wait_tasks("another task to take the address", TIMEOUT, "cramped", |tasks| {
        tasks.iter().any(|task| task.running() && task.id != first.id).then_some(())
    });
}

#[test]
fn unknown_commands_and_flags_are_usage_errors() {
    let lab = Lab::new("usage errors", 1);
    let h1 = lab.host(1);
    for arguments in ["swarmctl swarm dance", "swarmctl service create", "swarmctl node ls --no-such-flag"] {
        let output = h1.sh(arguments);
        assert_eq!(output.code, 2, "{output}");
    }
    // No daemon runs, so the error names the socket.
    let error = h1.sh("swarmctl node ls").refused();
    assert!(error.contains("swarmd.sock"), "{error}");
    let version = h1.sh("swarmctl version");
    assert!(version.code == 1 && version.stdout.contains("Client"), "{version}");
}
