//! Encrypted networks: in a guest whose kernel has ESP, and on this machine, whose kernel may not.

use std::collections::BTreeSet;
use std::time::Duration;

use e2e::{Capture, Host, Lab, Ping, TIMEOUT, TaskProcess, TaskRow, wait};

use super::guest_modules;
use super::tasks::{connects, create_replicas, run_container, wait_until};

const PREFIX: &str = "10.0.9.";
/// The time limit in a guest, which is emulated and shares its machine with other work.
const GUEST_TIMEOUT: Duration = Duration::from_secs(180);
/// The number of pings that must be sent during and after a change for their report to prove anything.
const LEAST_PINGS: u64 = 300;

#[test]
fn in_a_guest() {
    e2e::guest::run_ignored("encryption::");
}

fn create_network(host: &Host) {
    host.sh("swarmctl network create --driver overlay --subnet 10.0.9.0/24 \
        --attachable --opt encrypted=true sealed")
        .ok();
}

/// Returns the SPIs of the host's IPsec associations.
fn associations(host: &Host) -> BTreeSet<String> {
    let state = host.sh("ip xfrm state").ok();
    let spis = state.lines().filter_map(|line| line.trim().strip_prefix("proto esp spi "));
    spis.map(|rest| rest.split(' ').next().unwrap().to_owned()).collect()
}

/// Waits until a host has exactly `count` associations, none of which is in `old`, and returns them.
fn wait_associations(host: &Host, count: usize, old: &BTreeSet<String>) -> BTreeSet<String> {
    wait(&format!("{count} new associations on {}", host.name()), GUEST_TIMEOUT, || {
        let now = associations(host);
        if now.len() == count && now.is_disjoint(old) { Ok(now) } else { Err(format!("{now:?}")) }
    })
}

/// Returns how many packets the host has dropped because they arrived in cleartext.
fn dropped(host: &Host) -> u64 {
    let rules = host.sh("nft list table inet swarmd_encryption").ok();
    let chain = rules.split_once("chain arrive_").unwrap().1;
    chain.split_once("packets ").unwrap().1.split(' ').next().unwrap().parse().unwrap()
}

/// Sends the task five forged cleartext packets of the network, from a host that is not part of the swarm.
fn inject(intruder: &Host, target: &Host, task: &TaskRow) {
    let vni = target.sh("nft list table inet swarmd_encryption").ok();
    let vni = vni.split_once("chain arrive_").unwrap().1.split('_').next().unwrap().to_owned();
    let address = task.address(PREFIX);
    let mac: Vec<String> = address.octets().iter().map(|octet| format!("{octet:02x}")).collect();
    let (own, other, mac) = (intruder.addr(), target.addr(), format!("02:42:{}", mac.join(":")));
    let script = format!(
        "ip link add intruder type vxlan id {vni} local {own} dstport 4789 nolearning
         ip link set intruder up
         ip addr add {PREFIX}66/24 dev intruder
         ip neigh add {address} lladdr {mac} dev intruder nud permanent
         bridge fdb add {mac} dev intruder dst {other}
         ping -n -c 5 -i 0.05 -W 1 {address} || true"
    );
    intruder.sh(&script).ok();
}

/// Shows how many packets of [`inject`] have reached the task since the first call.
fn injected(task: TaskProcess) -> String {
    let chain = format!("type filter hook prerouting priority -500; ip saddr {PREFIX}66 counter;");
    let script = format!(
        "nft list table ip story || {{ nft 'table ip story {{ chain count {{ {chain} }}; }}'; nft list table ip story; }}"
    );
    task.net("sh", &["-c", &script]).ok()
}

/// Returns the association with which a host sends to another, as arguments of `ip xfrm state add`.
fn keys_towards(from: &Host, to: &Host) -> String {
    let state = from.sh("ip xfrm state").ok();
    let ends = format!("src {} dst {}", from.addr(), to.addr());
    let (_, rest) = state.split_once(&format!("{ends}\n")).unwrap();
    let after = |word: &str| rest.split_once(word).unwrap().1.split_whitespace().next().unwrap().to_owned();
    let (spi, key) = (after("spi "), after("aead rfc4106(gcm(aes)) "));
    format!(
        "{ends} proto esp spi {spi} reqid 1 mode transport aead 'rfc4106(gcm(aes))' {key} 128 \
         replay-window 1024 flag esn"
    )
}

/// Sends the task five packets with the keys that a host had before it left the network.
fn inject_with(kept: &str, from: &Host, to: &Host, task: &TaskRow) {
    let ends = format!("src {} dst {}", from.addr(), to.addr());
    let script = format!(
        "ip xfrm state add {kept}
         ip xfrm policy add dir out {ends} proto udp dport 4789 tmpl {ends} proto esp reqid 1 mode transport"
    );
    from.sh(&script).ok();
    inject(from, to, task);
    from.sh("ip link delete intruder; ip xfrm policy flush; ip xfrm state flush").ok();
}

/// Gives h2 another key than the one with which h1 sends, and checks that the trace reports it.
fn assert_a_wrong_key_is_named(h1: &Host, h2: &Host, one: &TaskRow, two: &TaskRow) {
    let trace = format!("swarmctl network trace --format json {} {}", one.name, two.name);
    wait("the trace to find nothing wrong", GUEST_TIMEOUT, || {
        let output = h1.sh_within(GUEST_TIMEOUT, &trace);
        if output.succeeded() { Ok(()) } else { Err(output) }
    });
    let (from, to) = (h1.addr(), h2.addr());
    let script = format!(
        "set -- $(ip xfrm state | awk '/^src {from} dst {to}/ {{ getline; print $4, $6 }}')
         ip xfrm state delete src {from} dst {to} proto esp spi $1
         ip xfrm state add src {from} dst {to} proto esp spi $1 reqid $2 mode transport replay-window 32 \
             flag esn aead 'rfc4106(gcm(aes))' 0x{} 128 sel src {from}/32 dst {to}/32 proto udp dport 4789",
        "ab".repeat(20)
    );

    // The daemon repairs the key by itself, sometimes before the trace reads it.
    let output = wait("the trace to see the wrong key", GUEST_TIMEOUT, || {
        h2.sh(&script).ok();
        let output = h1.sh_within(GUEST_TIMEOUT, &trace);
        if output.succeeded() { Err(output) } else { Ok(output) }
    });
    assert!(output.code == 1 && output.stdout.contains("\"Wrong\":\"key\""), "{output}");
    assert!(output.stderr.contains("key: h1 and h2 have different keys for 0x"), "{output}");
}

fn assert_none_lost(ping: Ping) {
    let report = ping.finish_after(LEAST_PINGS);
    assert_eq!(report.lost, Vec::<u64>::new(), "of {} sent", report.sent);
}

/// Asserts that only ESP packets are on the wire between two tasks, also when they have full size.
fn assert_only_esp_passes(capture: &Capture, inside: TaskProcess, one: &TaskRow, two: &TaskRow) {
    wait("one replica to see the other's page", GUEST_TIMEOUT, || {
        let page = inside.get(two.address(PREFIX));
        let seen = page.stdout.contains(&format!("client={}", one.address(PREFIX)));
        if seen { Ok(()) } else { Err(page) }
    });
    let full = ["-n", "-c1", "-W5", "-Mdo", "-s", "1388", &two.address(PREFIX).to_string()];
    inside.net("ping", &full).ok();
    assert!(capture.count("ip proto 50") >= 2 && capture.count("ip proto 50 and ip[2:2] = 1500") >= 2);
    assert_eq!((capture.count("udp port 4789"), capture.count("ip[6:2] & 0x3fff != 0")), (0, 0));
}

/// Asserts that a host drops packets that arrive in cleartext.
fn assert_cleartext_is_dropped(intruder: &Host, host: &Host, inside: TaskProcess, task: &TaskRow) {
    let reached = injected(inside);
    let refused = dropped(host);
    inject(intruder, host, task);
    assert_eq!(injected(inside), reached);
    assert_eq!(dropped(host), refused + 5);
}

/// Rotates the network's key three times, which loses no packet and leaves no old key behind.
fn assert_rotations_lose_nothing(hosts: [&Host; 3], inside: TaskProcess, to: &TaskRow) {
    let ping = Ping::start(inside, to.address(PREFIX));
    for _ in 0..3 {
        let old = hosts.map(|host| wait_associations(host, 4, &BTreeSet::new()));
        assert_eq!(hosts[0].sh_within(GUEST_TIMEOUT, "swarmctl network rotate-key sealed").ok(), "sealed");
        hosts.iter().zip(&old).for_each(|(host, old)| _ = wait_associations(host, 4, old));
    }
    assert_none_lost(ping);
}

/// Restarts the daemon of h2. It creates new keys, and no packet is lost, even if it restarts twice.
fn assert_restarts_lose_nothing([h1, h2, _]: [&Host; 3], inside: TaskProcess, to: &TaskRow) {
    let ping = Ping::start(inside, to.address(PREFIX));
    let old = associations(h2);
    for _ in 0..2 {
        assert!(h2.terminate().success());
        h2.start();
    }
    [h1, h2].iter().for_each(|host| _ = wait_associations(host, 4, &old));
    assert_none_lost(ping);
}

/// Kills the manager while a phase of a key rotation waits for h3. The manager continues the rotation when it is
/// back, and no packet is lost.
fn assert_a_rotation_outlives_its_manager(hosts: [&Host; 3], inside: TaskProcess, to: &TaskRow) {
    let [h1, h2, h3] = hosts;
    let old = hosts.map(|host| wait_associations(host, 4, &BTreeSet::new()));
    let ping = Ping::start(inside, to.address(PREFIX));
    // The first phase cannot end without h3.
    h3.freeze();
    std::thread::scope(|scope| {
        // The command fails when the manager is killed.
        scope.spawn(|| h1.sh_within(GUEST_TIMEOUT, "swarmctl network rotate-key sealed"));
        wait("h2 to receive under the new key", GUEST_TIMEOUT, || {
            let now = associations(h2).len();
            if now > 4 { Ok(()) } else { Err(format!("{now} associations")) }
        });
        h1.kill();
    });
    // A leader waits only 30 s for h3, and a slow guest needs much of that to restart one.
    h3.resume();
    assert!(!associations(h2).is_disjoint(&old[1]), "nothing was left to do");
    h1.launch_with_more(&["--metrics-addr", "127.0.0.1:9323"]);
    h1.wait_ready();
    hosts.iter().zip(&old).for_each(|(host, old)| _ = wait_associations(host, 4, old));
    assert_none_lost(ping);
}

/// The guest has cgroup v2, so this also covers the tasks' figures there.
fn assert_keys_are_monitored(manager: &Host) {
    let token = manager.sh("swarmctl dashboard >/dev/null; swarmctl token create --role viewer").ok();
    let script = format!(
        r#"curl -ksS --noproxy '*' -H 'Authorization: Bearer {token}' https://127.0.0.1:2378/view/networks/sealed
           curl -sS --noproxy '*' http://127.0.0.1:9323/metrics | grep -v -e '^#' -e ' 0$'"#
    );
    let wanted = ["on 3 of 3 nodes", "encryption_key_epoch", "task_cpu_seconds_total", "task_memory_bytes"];
    wait("the keys and the load to be shown", GUEST_TIMEOUT, || {
        let output = manager.sh(&script);
        if wanted.iter().all(|text| output.stdout.contains(text)) { Ok(()) } else { Err(output) }
    });
}

/// Another program removes all rules and all of IPsec from h1, which then gets new keys.
fn assert_flushes_are_repaired(lab: &Lab, inside: TaskProcess, to: &TaskRow) {
    let (h1, capture) = (lab.host(1), Capture::start(lab));
    let old = associations(h1);
    h1.sh("nft flush ruleset; ip xfrm policy flush; ip xfrm state flush").ok();
    wait_associations(h1, 2, &old);
    wait("a task of h1 to reach others again", GUEST_TIMEOUT, || {
        if inside.reaches(to.address(PREFIX)) { Ok(()) } else { Err("it does not") }
    });
    assert_eq!(capture.count("udp port 4789"), 0);
}

/// Asserts that h3, which has left the network, cannot reach the task with the keys that it had, and receives
/// nothing that it could decrypt.
fn assert_old_keys_are_useless(lab: &Lab, kept: &str, inside: TaskProcess, task: &TaskRow, gone: &TaskRow) {
    let [h2, h3] = [2, 3].map(|number| lab.host(number));
    let capture = Capture::start(lab);
    let reached = injected(inside);
    assert!(!inside.reaches(gone.address(PREFIX)), "a task that is gone answers");
    inject_with(kept, h3, h2, task);
    assert_eq!(injected(inside), reached);
    let [to, from] = ["dst", "src"].map(|end| format!("{end} host {} and ip proto 50", h3.addr()));
    assert_eq!((capture.count(&to), capture.count(&from)), (0, 5));
}

/// A container on the node without a task gets keys, and a policy decides whether it reaches the task.
fn assert_a_container_obeys_a_policy(lab: &Lab) {
    let h1 = lab.host(1);
    let task = h1.wait_running("web", 1).remove(0);
    let web = task.address(PREFIX).into();
    let capture = Capture::start(lab);

    let other = lab.host(if task.node == "h1" { 2 } else { 1 });
    let container = run_container(other, "visitor", "--network sealed --ip 10.0.9.200");
    wait_until("the container to reach the service", || container.get("web").succeeded());

    h1.sh("swarmctl service update --detach --allow-from none web").ok();
    wait_until("the policy to count a drop", || {
        let dropped = || h1.sh("swarmctl network flows --format '{{.Dropped}}' sealed").ok();
        !connects(container, web, 80) && dropped().lines().any(|count| count != "0")
    });

    h1.sh("swarmctl service update --detach --allow-from 10.0.9.200/32:80 web").ok();
    wait_until("the policy to admit the container", || container.get("web").succeeded());
    assert!(capture.count("ip proto 50") >= 2);
    assert_eq!(capture.count("udp port 4789"), 0);
}

fn assert_the_mesh_sends_no_cleartext(lab: &Lab) {
    let h1 = lab.host(1);
    let capture = Capture::start(lab);
    h1.sh("swarmctl network create --ingress --opt encrypted mesh").ok();
    h1.sh("swarmctl service create --detach --constraint node.hostname==h2 -p 8080:80 \
        --name published $IMG")
        .ok();
    wait("the page through a node without a task", GUEST_TIMEOUT, || {
        let page = lab.bridge_sh(&format!("timeout 5 busybox wget -qO- http://{}:8080/", h1.addr()));
        if page.stdout.contains("client=192.168.77.1\n") { Ok(()) } else { Err(page) }
    });
    assert!(capture.count("ip proto 50") >= 2);
    assert_eq!(capture.count("udp port 4789"), 0);
}

#[test]
#[ignore = "needs a kernel with ESP: see in_a_guest"]
fn an_encrypted_network_sends_no_cleartext_and_loses_no_packet() {
    // A guest can be too slow for the default heartbeat.
    let mut lab = Lab::swarm_with("an encrypted network", 1, 2, "--dispatcher-heartbeat 60s");
    let before = lab.host(3).kernel_state();
    create_network(lab.host(1));
    lab.add_host();
    let [h1, h2, h3, intruder] = [1, 2, 3, 4].map(|number| lab.host(number));
    let hosts = [h1, h2, h3];
    let capture = Capture::start(&lab);
    h1.sh("swarmctl service create --detach --replicas 3 --network sealed --name web $IMG").ok();
    let tasks = h1.wait_running_within(GUEST_TIMEOUT, "web", 3);
    let [one, two, three] =
        ["h1", "h2", "h3"].map(|name| tasks.iter().find(|task| task.node == name).unwrap());
    let [inside_one, inside_two] = [one, two].map(|task| lab.enter(task));

    assert_only_esp_passes(&capture, inside_one, one, two);
    assert_cleartext_is_dropped(intruder, h1, inside_one, one);
    assert_rotations_lose_nothing(hosts, inside_one, two);
    assert_restarts_lose_nothing(hosts, inside_two, one);
    assert_a_rotation_outlives_its_manager(hosts, inside_two, three);
    assert_eq!(capture.count(&format!("udp port 4789 and not host {}", intruder.addr())), 0);
    drop(capture);
    assert_keys_are_monitored(h1);

    // A node without a task has no keys, and its state is clean.
    let kept = keys_towards(h3, h2);
    h1.sh("swarmctl node update --availability drain h3").ok();
    h1.wait_running_within(GUEST_TIMEOUT, "web", 3);
    for (host, count) in [(h1, 2), (h2, 2), (h3, 0)] {
        wait_associations(host, count, &BTreeSet::new());
    }
    wait("h3 to have no trace", GUEST_TIMEOUT, || {
        let now = h3.kernel_state();
        let more: Vec<_> = now.difference(&before).collect();
        if more.is_empty() { Ok(()) } else { Err(format!("{more:#?}")) }
    });
    let rules = h3.sh("nft list tables").ok();
    assert!(!rules.contains("swarmd_encryption"), "{rules}");
    assert_old_keys_are_useless(&lab, &kept, inside_two, two, three);

    lab.expect_repairs();
    assert_flushes_are_repaired(&lab, inside_one, two);
    assert_a_wrong_key_is_named(h1, h2, one, two);

    // A network on a single node needs no keys.
    h1.sh("swarmctl service scale --detach web=1").ok();
    [h1, h2].iter().for_each(|host| _ = wait_associations(host, 0, &BTreeSet::new()));

    // Two nodes are enough for a mesh, and a guest is slow.
    h1.sh("swarmctl node update --label-add swarm.ingress=false h3").ok();
    assert_the_mesh_sends_no_cleartext(&lab);

    guest_modules::start_nfs_server(&lab);
    assert_a_container_obeys_a_policy(&lab);
    guest_modules::tasks_on_ipvlan_share_an_nfs_volume(&lab);
}

/// On this machine's own kernel, either the network works or the task says what the kernel lacks.
pub fn tasks_of_encrypted_networks_run_or_report_what_the_kernel_lacks(lab: &Lab) {
    let h1 = lab.host(1);
    let shown = h1.inspect("node", "self");
    let lacks = shown.pointer("/Description/Engine/Labels/swarm.encryption-lacks").unwrap().as_str().unwrap();
    h1.sh("swarmctl network create --driver overlay --subnet 10.2.17.0/24 --opt encrypted=true sealed").ok();
    if lacks.is_empty() {
        create_replicas(lab, "sealed-web", 2, "--network sealed");
        return;
    }

    h1.sh("swarmctl service create --detach --network sealed --name sealed-web $IMG").ok();
    let told = h1.wait_tasks("a task that says why it waits", TIMEOUT, "sealed-web", |tasks| {
        tasks.iter().find(|task| !task.error.is_empty()).map(|task| task.error.clone())
    });
    assert_eq!(
        told,
        format!("no suitable node (the kernel lacks {lacks} for encrypted networks on 2 nodes: h1, h2)")
    );

    let refused = h1.sh("swarmctl network rotate-key nowhere").refused();
    assert!(refused.contains("no such network: nowhere"), "{refused}");
    h1.create_network("unsealed", "10.2.18.0/24");
    let refused = h1.sh("swarmctl network rotate-key unsealed").refused();
    assert!(refused.contains("network \"unsealed\" is not encrypted"), "{refused}");
}

#[test]
#[ignore = "needs ESP"]
fn a_node_drops_a_dead_machine_without_a_manager() {
    let lab = Lab::swarm_with("encrypted without managers", 1, 1, super::wireguard::SLOW);
    lab.host(1).sh("swarmctl network create -d overlay --subnet 10.0.9.0/24 --opt encrypted net").ok();
    super::without_managers::lose_the_managers_machine(&lab);
}
