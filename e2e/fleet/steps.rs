//! The steps of a run. Each leaves its services running for the later ones.

use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::control::{Control, Service};
use super::worker::{self, Error, OVERLAY_LABEL};
use super::{Fleet, launch, watcher};

const SMALL_SERVICE_TASKS: usize = 10;
const SERVICES_PER_OVERLAY: usize = 5;
const MAX_OVERLAY_TASKS: usize = 10_000;
const CALLS_AT_A_TIME: usize = 16;

pub struct Step {
    pub name: &'static str,
    /// Returns when the swarm has done its work, with the number of new tasks that the work needs.
    pub run: fn(&mut Fleet) -> usize,
    pub kills_managers: bool,
    pub min_managers: u8,
}

const fn step(name: &'static str, run: fn(&mut Fleet) -> usize) -> Step {
    Step { name, run, kills_managers: false, min_managers: 1 }
}

pub const STEPS: [Step; 19] = [
    step("join", join),
    step("monitoring", monitoring),
    step("problems", problems),
    step("idle", idle),
    step("large-service", large_service),
    step("small-services", small_services),
    step("large-overlay", large_overlay),
    step("published-port", published_port),
    step("rest", rest),
    step("update", update),
    step("overlay-update", overlay_update),
    step("nodes-die", nodes_die),
    Step { kills_managers: true, min_managers: 3, ..step("leader-dies", leader_dies) },
    Step { kills_managers: true, ..step("restart", restart) },
    step("snapshot", snapshot),
    step("service-ls", |fleet| command(fleet, "swarmctl service ls")),
    step("node-ls", |fleet| command(fleet, "swarmctl node ls")),
    step("dashboard", dashboard),
    step("watcher", watcher::watch_all),
];

fn join(fleet: &mut Fleet) -> usize {
    (0..fleet.size.nodes).for_each(|_| fleet.start_worker());
    fleet.wait_for_workers("the workers to join", |state| state.manager.is_some());
    0
}

/// Requests the metrics as often as Prometheus does, and the overview as often as a browser does.
fn monitoring(fleet: &mut Fleet) -> usize {
    let manager = &fleet.managers()[0];
    let token = manager.sh("swarmctl dashboard >/dev/null; swarmctl token create --role viewer").ok();
    let poll =
        r#"exec curl -ks --noproxy '*' -H "Authorization: Bearer $0" --rate $1 "$2?n=[1-99999]" > /dev/null"#;
    let clients = [("4/m", "http://127.0.0.1:9323/metrics"), ("30/m", "https://127.0.0.1:2378/view/")];
    let clients = clients.map(|(rate, url)| manager.start_program("sh", &["-c", poll, &token, rate, url]));
    fleet.monitors.extend(clients);
    0
}

/// Puts the list of problems to use: a webhook, a heartbeat, and a script that asks for the status.
fn problems(fleet: &mut Fleet) -> usize {
    let accept = r"printf 'HTTP/1.1 204 No Content\r\n\r\n'";
    let answer = format!("read -r request; {accept}; cat >/dev/null");
    let receiver =
        fleet.host().start_program("busybox", &["nc", "-ll", "-p", "8099", "-e", "sh", "-c", &answer]);

    let url = format!("http://{}:8099", fleet.host().addr());
    command(
        fleet,
        &format!("swarmctl notify add hook {url} && swarmctl notify add --type heartbeat beat {url}"),
    );
    let manager = &fleet.managers()[0];
    fleet.wait("the receiver", || {
        let tested = manager.sh("swarmctl notify test hook");
        if tested.succeeded() { Ok(()) } else { Err(tested.stderr) }
    });

    let swarmctl = manager.sh("command -v swarmctl").ok();
    let poll = r#"while :; do "$0" --host "$1" status; sleep 15; done"#;
    let script = manager.start_program("sh", &["-c", poll, &swarmctl, &manager.socket()]);
    fleet.monitors.extend([receiver, script]);
    0
}

fn idle(fleet: &mut Fleet) -> usize {
    fleet.wait_for_workers("three heartbeats of each worker", |state| state.counts.heartbeats >= 3);
    0
}

/// Lasts for one round of usage reports, which `idle` is too short to see.
fn rest(fleet: &mut Fleet) -> usize {
    std::thread::sleep(Duration::from_millis(100) * fleet.size.nodes.min(3000) as u32);
    0
}

fn large_service(fleet: &mut Fleet) -> usize {
    let replicas = fleet.size.tasks;
    create(fleet, replicas, async |mut control| {
        control.create_service(Service { name: "large".into(), replicas, ..Service::default() }).await
    })
}

/// The small services together have a tenth of the large service's tasks.
fn small_services(fleet: &mut Fleet) -> usize {
    let overlays = fleet.size.tasks.div_ceil(10 * SERVICES_PER_OVERLAY * SMALL_SERVICE_TASKS);
    let create_overlay = async |mut control: Control, overlay: usize| {
        let network = control.create_network(&format!("small{overlay}"), None).await?;
        for number in 0..SERVICES_PER_OVERLAY {
            let (name, network) = (format!("small{overlay}-{number}"), Some(network.clone()));
            let service = Service { name, replicas: SMALL_SERVICE_TASKS, network, ..Service::default() };
            control.create_service(service).await?;
        }
        Ok::<_, Error>(())
    };
    create(fleet, overlays * SERVICES_PER_OVERLAY * SMALL_SERVICE_TASKS, async |control| {
        let calls = stream::iter(0..overlays).map(|overlay| create_overlay(control.clone(), overlay));
        calls.buffer_unordered(CALLS_AT_A_TIME).try_collect().await
    })
}

/// Every node of an overlay learns every task on it, so this step does not grow beyond its limits.
fn large_overlay(fleet: &mut Fleet) -> usize {
    let replicas = (fleet.size.tasks / 10).min(MAX_OVERLAY_TASKS);
    create(fleet, replicas, async |mut control| {
        let network = Some(control.create_network("large", Some("172.20.0.0/16")).await?);
        let constraint = Some(format!("engine.labels.{OVERLAY_LABEL}==true"));
        let service = Service { name: "overlay".into(), replicas, network, constraint, published_port: None };
        control.create_service(service).await
    })
}

fn published_port(fleet: &mut Fleet) -> usize {
    let replicas = SMALL_SERVICE_TASKS;
    create(fleet, replicas, async |mut control| {
        let service =
            Service { name: "web".into(), replicas, published_port: Some(8080), ..Service::default() };
        control.create_service(service).await
    });
    let nodes = fleet.workers.len();
    fleet.wait_for_workers("the workers to know the mesh", |state| {
        state.directory.knows_mesh(replicas, nodes, |network| state.tasks.running_on.contains_key(network))
    });
    replicas
}

fn update(fleet: &mut Fleet) -> usize {
    replace_tasks(fleet, "large", fleet.size.tasks, fleet.size.parallelism)
}

/// Each task stops only after the nodes of its overlay have confirmed.
fn overlay_update(fleet: &mut Fleet) -> usize {
    replace_tasks(fleet, "small0-0", SMALL_SERVICE_TASKS, 1)
}

fn nodes_die(fleet: &mut Fleet) -> usize {
    let (all, alive) = (fleet.workers.len(), fleet.workers.len() - fleet.workers.len().div_ceil(10));
    let dead = format!("{}-{}", worker::address(alive), worker::address(all - 1));
    let rules = format!(
        "nft 'table ip fleet {{
             chain input {{ type filter hook input priority filter; ip daddr {dead} drop; }}
             chain output {{ type filter hook output priority filter; ip saddr {dead} drop; }}
         }}'"
    );
    fleet.host().sh(&rules).ok();
    fleet.workers.drain(alive..).for_each(|(_, running)| running.abort());
    let lost = fleet.replicas - fleet.sum(|state| state.tasks.running);
    fleet.wait_for_tasks(lost);
    lost
}

fn leader_dies(fleet: &mut Fleet) -> usize {
    let managers = fleet.managers()[0].try_rows::<e2e::NodeRow>("swarmctl node ls --filter role=manager");
    let leader = managers.into_iter().flatten().find(|node| node.manager_status == "Leader");
    let leader = fleet.lab.host_named(&leader.expect("the swarm has a leader").hostname);
    leader.kill();
    let other = fleet.managers().iter().find(|other| other.name() != leader.name()).expect("there are three");
    let write = format!("swarmctl node update --label-add survived=true {}", other.name());
    fleet.wait("a write", || other.sh(&write).succeeded().then_some(()).ok_or("it is refused".into()));
    fleet.wait_for_workers("the workers to move", |state| {
        state.manager.is_some_and(|it| it.ip() != leader.addr())
    });
    launch(leader);
    leader.wait_ready();
    0
}

fn restart(fleet: &mut Fleet) -> usize {
    fleet.managers().iter().for_each(e2e::Host::kill);
    fleet.managers().iter().for_each(launch);
    fleet.wait_for_workers("the workers to return", |it| it.counts.lost_sessions > 0 && it.manager.is_some());
    fleet.managers().iter().for_each(e2e::Host::wait_ready);
    fleet.wait_for_tasks(0);
    0
}

fn snapshot(fleet: &mut Fleet) -> usize {
    command(
        fleet,
        &format!("swarmctl swarm snapshot save --no-encryption {}/snapshot", fleet.lab.folder().display()),
    )
}

/// Prints the time and the size of each page, including the TLS handshake.
fn dashboard(fleet: &mut Fleet) -> usize {
    let script = r#"link=$(swarmctl dashboard) token=$(swarmctl token create --role admin)
        for page in '' nodes 'nodes?q=worker9' nodes/worker0 stacks services services/large networks networks/ingress logs events audit; do
            curl -ksS --noproxy '*' -o /dev/null -H "Authorization: Bearer $token" "${link%%#*}view/$page" \
                -w "/$page: %{http_code}, %{time_total} s, %{size_download} bytes\n"
        done"#;
    let pages = fleet.managers()[0].sh(script).ok();
    // The page of an object is missing if its step was left out.
    assert!(pages.lines().all(|page| page.contains(": 200") || page.contains(": 404")), "{pages}");
    eprintln!("{pages}");
    0
}

fn command(fleet: &Fleet, line: &str) -> usize {
    fleet.managers()[0].sh(line).ok();
    0
}

/// Makes calls that order `replicas` tasks, and waits for the tasks.
fn create(
    fleet: &mut Fleet,
    replicas: usize,
    calls: impl AsyncFnOnce(Control) -> Result<(), Error>,
) -> usize {
    let calling = async { calls(Control::connect(&fleet.managers()[0], fleet.lab.web_image()).await?).await };
    fleet.runtime.block_on(calling).unwrap_or_else(|error| panic!("the manager has refused a call: {error}"));
    fleet.replicas += replicas;
    fleet.wait_for_tasks(replicas);
    replicas
}

fn replace_tasks(fleet: &Fleet, service: &str, replicas: usize, parallelism: usize) -> usize {
    command(
        fleet,
        &format!("swarmctl service update --detach --force --update-parallelism {parallelism} {service}"),
    );
    fleet.wait_for_tasks(replicas);
    replicas
}
