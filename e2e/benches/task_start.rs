//! Measures the CPU time that starting a task costs a worker's swarmd, its logger, and the whole machine.

#[path = "task_start/bare_client.rs"]
mod bare_client;

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use e2e::bench::{RUNS, cpu_seconds, median};
use e2e::{Lab, Orchestrator, Swarmd, cpu_ticks, find_processes};

const TASKS: usize = 20;
/// The time in which the worker finishes the work that follows a start or a removal.
const SETTLE_TIME: Duration = Duration::from_millis(500);

fn main() {
    let lab = Lab::quiet_swarm("bench task start", 1, 1);
    Swarmd(&lab).create_network("net", "10.0.8.0/22");
    // This task pulls the image, and keeps the networks on the worker.
    create(&lab, "first", 1, "--network net");
    println!("\nCPU time for each of {TASKS} tasks that start on one worker (median of {RUNS})\n");
    println!("| {:<36} |  swarmd |  logger | machine |", "service");
    println!("|{:-<38}|--------:|--------:|--------:|", "");
    for flags in ["--network host", "--network net --endpoint-mode dnsrr", "--network net"] {
        let runs = Vec::from_iter((0..RUNS).map(|_| measure(&lab, flags)));
        let [daemon, logger, machine] =
            [0, 1, 2].map(|part| median(runs.iter().map(|run| run[part]).collect()));
        println!("| {flags:<36} | {daemon:>4.1} ms | {logger:>4.1} ms | {machine:>4.0} ms |");
    }
    let [plain, balanced] =
        [false, true].map(|has_vip| median((0..RUNS).map(|_| sandboxes_by_hand(&lab, has_vip)).collect()));
    println!(
        "\nonly the sandbox, with ip and nft: {plain:.1} ms, and {balanced:.1} ms with a virtual address"
    );
    lab.host(2).kill();
    let bare =
        (0..RUNS).map(|run| bare_client::measure(lab.host(2), run).expect("containerd starts the copies"));
    println!("only the container's files and the calls to containerd: {:.1} ms", median(bare.collect()));
    println!(
        "only a process that reads its output: {:.1} ms",
        median((0..RUNS).map(|_| idle_reader()).collect())
    );
}

/// Returns the milliseconds of CPU time that `cat` needs to start.
fn idle_reader() -> f64 {
    let mut cat = Command::new("cat").stdin(Stdio::piped()).spawn().expect("cat is installed");
    std::thread::sleep(SETTLE_TIME);
    let used = thread_seconds(cat.id().cast_signed());
    cat.wait().expect("cat ends with its input");
    1000.0 * used
}

/// Returns the milliseconds of CPU time for each namespace with two bridge ports and the rules for DNS. The rule for a
/// virtual address is written only once to each, when all of them exist. Starting the commands does not count.
fn sandboxes_by_hand(lab: &Lab, has_vip: bool) -> f64 {
    let (name, rules) = (format!("{}-hand", lab.name()), lab.folder().join("rules").display().to_string());
    let (host, task) = (lab.host(1), Swarmd(lab).endpoints("first")[0].0.netns());
    host.sh(&format!(
        "nsenter --net={task} nft list chain inet swarmd resolver >{rules}; ip link add hand type bridge"
    ))
    .ok();
    let script = format!(
        "for n in $(seq {TASKS}); do
             echo netns add {name}$n
             for i in 0 1; do echo link add hand$n-$i master hand up type veth peer name eth$i netns {name}$n; done
         done | ip -batch -
         for n in $(seq {TASKS}); do
             printf '%s\\n' 'link set lo up' 'link set eth0 up' 'link set eth1 up' \"address add 10.1.0.$n/24 dev eth0\" \
                 \"address add 10.2.0.$n/24 dev eth1\" 'route add default via 10.2.0.254' | ip -netns {name}$n -batch -
             nsenter --net=/run/netns/{name}$n nft -f {rules}
         done"
    );
    let cost = |script: &str| {
        let before = cpu_seconds();
        host.sh(script).ok();
        cpu_seconds() - before
    };
    let for_each = |command: &str| cost(&format!("for n in $(seq {TASKS}); do {command}; done"));
    let nft = format!("nsenter --net=/run/netns/{name}$n nft");
    let mut used = cost(&script) - for_each(&format!("echo | ip -netns {name}$n -batch -; {nft} --version"));
    if has_vip {
        used += for_each(&format!("{nft} '{}'", balancing_rules())) - for_each(&format!("{nft} --version"));
    }
    let remove = format!("ip link delete hand$n-0; ip link delete hand$n-1; ip netns delete {name}$n");
    host.sh(&format!("for n in $(seq {TASKS}); do {remove}; done; ip link delete hand")).ok();
    std::thread::sleep(SETTLE_TIME);
    1000.0 * used / TASKS as f64
}

fn balancing_rules() -> String {
    let backends = Vec::from_iter((0..TASKS).map(|n| format!("{n} : 10.1.0.{}", n + 1))).join(", ");
    let rule = format!("ip daddr 10.1.0.250 dnat to numgen random mod {TASKS} map {{ {backends} }}");
    format!("table ip by_hand {{ chain balance {{ type nat hook output priority -100; {rule}; }}; }}")
}

fn create(lab: &Lab, name: &str, replicas: usize, flags: &str) {
    let service =
        format!("--name {name} --replicas {replicas} --constraint node.role==worker --update-monitor 1ms");
    lab.host(1)
        .sh(&format!("swarmctl service create --quiet {service} {flags} {} sleep 3600", lab.web_image()))
        .ok();
    std::thread::sleep(SETTLE_TIME);
}

/// Returns the milliseconds for each task: of swarmd, of its logger, and of the machine.
fn measure(lab: &Lab, flags: &str) -> [f64; 3] {
    let worker = lab.host(2);
    let loggers = || find_processes("swarm-logger", &format!("{}/", worker.folder().display()));
    let used = || {
        let daemon = cpu_ticks(worker.pid()).unwrap_or_default() as f64 / 100.0;
        [daemon, loggers().into_iter().map(thread_seconds).sum(), cpu_seconds()]
    };
    let (before, namespaces) = (used(), worker.namespaces().len());
    create(lab, "timed", TASKS, &format!("{flags} --stop-signal KILL"));
    let after = used();
    lab.host(1).sh("swarmctl service rm timed").ok();
    e2e::wait("the tasks to be gone", e2e::TIMEOUT, || {
        (loggers().len() == 1 && worker.namespaces().len() == namespaces).then_some(()).ok_or("some are left")
    });
    std::thread::sleep(SETTLE_TIME);
    [0, 1, 2].map(|part| 1000.0 * (after[part] - before[part]) / TASKS as f64)
}

/// Returns the CPU time of the threads that a process has now. A logger uses less than a clock tick.
fn thread_seconds(pid: i32) -> f64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let stats = threads.filter_map(|thread| fs::read_to_string(thread.path().join("schedstat")).ok());
    stats.filter_map(|stat| stat.split(' ').next()?.parse::<f64>().ok()).sum::<f64>() / 1e9
}
