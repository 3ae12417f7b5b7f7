//! Lets a thousand tasks fail again and again while the leader, a containerd and some shims are killed each minute.
//! Afterwards each failure must be explained and nothing may be left; memory and the time of a command are compared with
//! those before.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use e2e::bench::{Table, median, seconds};
use e2e::leaks::{wait_no_trace, warm_up};
use e2e::{Host, Lab, NodeRow, ServiceRow, TIMEOUT, TaskRow, open_files, resident_kib, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const REPLICAS: &str = "5";
const NETWORKS: usize = 10;
/// The restart delay is this long for each service. With a shorter one, two cores would not keep up with the restarts.
const DELAY_PER_SERVICE: Duration = Duration::from_millis(900);
/// The most shims that are killed at a time.
const KILLED_SHIMS: usize = 5;
/// Parts of the errors of tasks that have failed because swarmd or containerd was killed during their start.
const INTERRUPTED: [&str; 2] = ["the node may have been restarted", "containerd ended during the start"];
/// Parts of the errors of removals that meet an election. One that got no answer may take effect after the next listing.
const WITHOUT_LEADER: [&str; 5] =
    ["no leader", "does not have a leader", "no answer within", "lost the leadership", "no such service"];

/// A way in which tasks fail.
struct Failure {
    name: &'static str,
    flags: &'static str,
    image: &'static str,
    script: &'static str,
    /// A part of the error of each task that has failed.
    explanation: &'static str,
}

const FAILURES: [Failure; 5] = [
    Failure {
        name: "image",
        flags: "--no-resolve-image",
        image: "missing",
        script: "true",
        explanation: "No such image",
    },
    Failure { name: "crash", flags: "", image: "web", script: "exit 3", explanation: "non-zero exit (3)" },
    Failure {
        name: "health",
        flags: "--health-cmd=false --health-interval=5s --health-retries=1 --stop-grace-period=1s",
        image: "web",
        script: "sleep 1000",
        explanation: "unhealthy",
    },
    Failure {
        name: "memory",
        flags: "--limit-memory=16M",
        image: "web",
        script: "exec dd if=/dev/zero of=/dev/null bs=64M",
        explanation: "out of memory",
    },
    Failure {
        name: "disk",
        flags: "--mount=type=tmpfs,target=/data,tmpfs-size=1M",
        image: "web",
        script: "cat /dev/zero >/data/file || exit 28",
        explanation: "non-zero exit (28)",
    },
];

fn main() {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let (minutes, count) = (setting("SWARMD_SOAK_MINUTES", 1), setting("SWARMD_SOAK_SERVICES", 200));
    // The daemon of the worker is never killed, so a leak of memory adds up there.
    let lab = Lab::swarm("soak", 3, 1);
    let h1 = lab.host(1);
    let traces: Vec<_> = lab.hosts().iter().map(|host| warm_up(&lab, host)).collect();
    let before = measure(&lab);

    (0..NETWORKS)
        .for_each(|number| _ = h1.create_network(&format!("net{number}"), &format!("10.{number}.0.0/22")));
    let healthy = h1.create_web(&lab, "healthy", "net0", 4);
    create_all(&lab, count);
    let failed = kill_each_minute(&lab, minutes, &healthy);
    let ids = |tasks: Vec<TaskRow>| tasks.into_iter().map(|task| task.id).collect::<Vec<_>>();
    let is_untouched = ids(h1.tasks("healthy")) == ids(healthy);
    let unexplained = unexplained(failed.values());
    println!("{} tasks have failed, without the expected error: {unexplained:#?}", failed.len());

    remove_all(h1);
    lab.hosts().iter().zip(&traces).for_each(|(host, traces)| wait_no_trace(host, traces));
    let table = Table::new("soak: nothing is left on the hosts; afterwards", "before");
    for ((what, unit, after), (.., before)) in measure(&lab).into_iter().zip(before) {
        table.compare(&what, unit, after, before);
    }
    assert!(is_untouched, "tasks of the healthy service were replaced");
    assert!(unexplained.is_empty(), "some failures are not explained");
}

/// Spreads the services over one restart delay, so that their tasks fail at an even rate.
fn create_all(lab: &Lab, count: usize) {
    println!("{count} services are created within {:?}", delay_of(count));
    let start = Instant::now();
    for number in 0..count {
        std::thread::sleep(delay_of(number).saturating_sub(start.elapsed()));
        create(lab, number, count);
    }
}

/// The machine is so overloaded that the managers lose their leader for seconds. Commands are refused meanwhile.
fn remove_all(manager: &Host) {
    wait("all services and tasks to be removed", TIMEOUT * 10, || {
        let services: Vec<ServiceRow> = manager.try_rows("swarmctl service ls")?;
        if !services.is_empty() {
            let names = services.iter().map(|service| service.name.as_str());
            let remove = format!("swarmctl service rm {}", Vec::from_iter(names).join(" "));
            let removed = manager.sh_within(TIMEOUT * 5, &remove);
            let lacks_leader = |line: &str| WITHOUT_LEADER.iter().any(|part| line.contains(part));
            let met_election = !removed.stderr.is_empty() && removed.stderr.lines().all(lacks_leader);
            assert!(removed.succeeded() || met_election, "{removed}");
        }
        match (services.len(), manager.try_rows::<TaskRow>("swarmctl task ls")?.len()) {
            (0, 0) => Ok(()),
            (services, tasks) => Err(format!("{services} services and {tasks} tasks are left")),
        }
    });
}

fn delay_of(services: usize) -> Duration {
    DELAY_PER_SERVICE.mul_f64(services as f64)
}

fn create(lab: &Lab, number: usize, count: usize) {
    let failure = &FAILURES[number % FAILURES.len()];
    let (name, network) = (format!("{}-{number}", failure.name), format!("net{}", number * NETWORKS / count));
    let Failure { flags, image, script, .. } = failure;
    let create = format!(
        "swarmctl service create --detach --name {name} --network {network} --replicas {REPLICAS} --restart-delay {}s \
         {flags} {} sh -c {}",
        delay_of(count).as_secs(),
        lab.image(image),
        e2e::quoted(script)
    );
    lab.host(1).sh(&create).ok();
}

/// Once a minute, kills containerd and shims on the next host, and kills and restarts the leader. Returns the tasks that have failed
/// meanwhile, by id, except those whose shims were killed.
fn kill_each_minute(lab: &Lab, minutes: usize, spared: &[TaskRow]) -> HashMap<String, TaskRow> {
    let (start, mut failed) = (Instant::now(), HashMap::new());
    let mut killed = Vec::new();
    let mut collect_failures = || {
        let has_failed =
            |task: &TaskRow| ["Failed", "Rejected"].iter().any(|state| task.current_state.starts_with(state));
        let tasks =
            wait("the list of tasks", TIMEOUT, || lab.host(1).try_rows::<TaskRow>("swarmctl task ls"));
        failed.extend(tasks.into_iter().filter(has_failed).map(|task| (task.id.clone(), task)));
        failed.len()
    };
    let sleep_until = |seconds: usize| {
        std::thread::sleep(Duration::from_secs(seconds as u64).saturating_sub(start.elapsed()));
    };
    for (minute, host) in (1..=minutes).zip(lab.hosts().iter().rev().cycle()) {
        sleep_until(60 * minute - 40);
        let mut shims = kill_shims(host, spared);
        sleep_until(60 * minute - 30);
        host.processes("containerd").into_iter().for_each(end);
        sleep_until(60 * minute);
        let failures = collect_failures();
        let memory: Vec<f64> = lab.hosts().iter().map(memory_mib).collect();
        let leader = leader(lab);
        println!(
            "minute {minute}: {failures} tasks have failed; the daemons have {memory:.0?} MiB; {} shims and containerd \
             were killed on {}; {} is killed",
            shims.len(),
            host.name(),
            leader.name()
        );
        killed.append(&mut shims);
        leader.kill();
        leader.start();
    }
    leader(lab);
    collect_failures();
    failed.retain(|id, _| !killed.iter().any(|task| task.starts_with(id)));
    failed
}

/// Returns the ids of the tasks whose shims were killed.
fn kill_shims(host: &Host, spared: &[TaskRow]) -> Vec<String> {
    let kill_unless_spared = |pid: i32| {
        let command = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
        let id = command.split('\0').skip_while(|word| *word != "-id").nth(1)?.to_owned();
        spared.iter().all(|task| !id.starts_with(&task.id)).then(|| end(pid)).map(|()| id)
    };
    host.processes("containerd-shim").into_iter().filter_map(kill_unless_spared).take(KILLED_SHIMS).collect()
}

fn end(pid: i32) {
    // An error means that the process has ended by itself.
    let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
}

/// Lists fail during an election.
fn leader(lab: &Lab) -> &Host {
    wait("a leader", TIMEOUT, || {
        let nodes: Vec<NodeRow> = lab.host(1).try_rows("swarmctl node ls")?;
        let leader = nodes.into_iter().find(|node| node.manager_status == "Leader");
        leader.map(|node| lab.host_named(&node.hostname)).ok_or_else(|| "there is none".to_owned())
    })
}

/// Counts the errors that name neither the fault of their service nor the death of a process that they depend on.
fn unexplained<'a>(failed: impl Iterator<Item = &'a TaskRow>) -> BTreeMap<(&'static str, &'a str), usize> {
    let mut errors = BTreeMap::new();
    for task in failed {
        let Some(failure) = FAILURES.iter().find(|failure| task.name.starts_with(failure.name)) else {
            continue;
        };
        if !INTERRUPTED.iter().chain([&failure.explanation]).any(|part| task.error.contains(part)) {
            *errors.entry((failure.name, task.error.as_str())).or_default() += 1;
        }
    }
    errors
}

/// Returns the figures of an empty swarm, each with its name and unit.
fn measure(lab: &Lab) -> Vec<(String, &'static str, f64)> {
    let times = (0..21).map(|_| seconds(|| _ = lab.host(1).services()) * 1000.0);
    let mut figures = vec![("service ls".to_owned(), "ms", median(times.collect()))];
    for host in lab.hosts() {
        figures.push((format!("memory of swarmd on {}", host.name()), "MiB", memory_mib(host)));
        figures.push((format!("open files of swarmd on {}", host.name()), "", open_files(host.pid()) as f64));
    }
    figures
}

fn memory_mib(host: &Host) -> f64 {
    resident_kib(host.pid()).unwrap_or_default() as f64 / 1024.0
}
