//! The step in which a real node probes one task on each simulated worker. See `docs/internals/self-healing.md`.

use std::time::Duration;

use e2e::{Host, Lab, TaskProcess, TaskRow, cpu_ticks, registry};

use super::{Fleet, worker};

const SUBNET: &str = "172.21.0.0/16";
const PERIOD_PER_PEER: Duration = Duration::from_millis(30);

/// Prints the share of a core that the real node uses, in its daemon and in the kernel.
pub fn watch_all(fleet: &mut Fleet) -> usize {
    let peers = fleet.workers.len();
    fleet.lab.add_host();
    let manager = &fleet.managers()[0];
    let node = fleet.lab.hosts().last().expect("a host was just added");
    node.sh(&format!("ip route add {} via {}", worker::ADDRESSES, fleet.host().addr())).ok();
    node.launch_with_defaults_and(&["--insecure-registry", registry::ADDRESS]);
    node.wait_ready();
    node.join(&manager.token("worker"), manager).ok();

    manager.create_network("watched", SUBNET);
    manager.sh("swarmctl service create -d --name watched --mode global --network watched $IMG").ok();
    let tasks = manager.wait_running_within(fleet.time_limit(), "watched", peers + 1);
    let own = tasks.iter().find(|task| task.node == node.name()).expect("the service is global");
    let source = fleet.lab.enter(own);
    let receiver = separate_from_peers(&fleet.lab, node);
    answer_probes(fleet.host(), manager, own, source);
    fleet.wait("an answer from each peer", || {
        (source.echo_replies() >= peers as u64).then_some(()).ok_or("some are missing".into())
    });

    let period = PERIOD_PER_PEER * peers as u32;
    let ticks = || [node.pid(), receiver].into_iter().filter_map(cpu_ticks).sum::<u64>();
    let counters = || (ticks(), source.echo_replies());
    let (ticks_before, answers_before) = counters();
    std::thread::sleep(period);
    let (ticks, answers) = counters();

    let percent = (ticks - ticks_before) as f64 / period.as_secs_f64();
    let rate = (answers - answers_before) as f64 / period.as_secs_f64();
    eprintln!(
        "A node with {peers} peers uses {percent:.2} % of a core, and gets {rate:.0} answers a second."
    );
    peers
}

/// A veth pair does all the receiver's work in the sender's system call, which would charge the switch and the peers to the
/// node. So each end of the node's cable gets a kernel thread. Returns the thread that receives for the node.
fn separate_from_peers(lab: &Lab, node: &Host) -> i32 {
    let receive_in_thread = |device: &str| {
        format!(
            "ethtool -K {device} tso off gro on
             unshare --mount sh -ec 'mount -t sysfs sysfs /sys; echo 1 >/sys/class/net/{device}/threaded'"
        )
    };
    lab.bridge_sh(&receive_in_thread(node.name())).ok();
    node.sh(&receive_in_thread("eth0")).ok();
    node.sh("pgrep --newest ^napi/eth0-").ok().parse().expect("pgrep prints a process id")
}

/// Gives the fleet's host a tunnel that answers at every address of the network except the real task's.
fn answer_probes(host: &Host, manager: &Host, task: &TaskRow, process: TaskProcess) {
    let network = manager.inspect("network", "watched");
    let vni = network["Options"]["com.docker.network.driver.overlay.vxlanid_list"].as_str();
    let vni = vni.expect("an overlay has a VNI");
    let address = task.address("172.21.");
    let mac = process.sh("cat /sys/class/net/eth0/address").ok();

    // Probes are arriving already, and an answer would create an incomplete neighbour. So the routes come last.
    host.sh(&format!(
        "ip link add tasks up type vxlan id {vni} dstport 4789 local {}
         nft 'table netdev tasks {{
             chain ingress {{ type filter hook ingress device tasks priority 0; meta pkttype set host; }}
         }}'
         ip neigh add {address} lladdr {mac} dev tasks
         ip route add {address} dev tasks table local
         ip route add local {SUBNET} dev lo",
        worker::address(0),
    ))
    .ok();
}
