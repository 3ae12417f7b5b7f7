//! What nodes do for themselves while no manager answers. In each lab, h1 is the only manager.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

use e2e::{Host, Lab, TIMEOUT, TaskProcess, TaskRow, wait};

use super::published_ports::get_within;
use super::tasks::{SILENCE, create, virtual_addresses, wait_resolves, wait_until};

/// Enough for each of three backends to get a request, almost always.
const REQUESTS: usize = 24;

/// Waits until a series of requests succeeds, and exactly the tasks with these host names answer it.
#[track_caller]
pub fn wait_served_by(expected: &[&str], request: impl Fn() -> io::Result<String>) {
    wait(&format!("only {expected:?} to answer"), TIMEOUT, || {
        let mut seen = BTreeSet::new();
        for _ in 0..REQUESTS {
            let page = request().map_err(|error| error.to_string())?;
            let name = page.split_whitespace().find_map(|word| word.strip_prefix("hostname="));
            seen.insert(name.ok_or_else(|| page.clone())?.to_owned());
        }
        if seen.iter().eq(expected) { Ok(()) } else { Err(format!("{seen:?}")) }
    });
}

/// Requests the route `web.test` through the node's proxy.
fn get_route(node: &Host) -> io::Result<String> {
    let script = format!("curl -sS -m 2 --noproxy '*' -H 'Host: web.test' {}", node.addr());
    let output = node.sh(&script);
    if output.succeeded() { Ok(output.stdout) } else { Err(io::Error::other(output.to_string())) }
}

/// The service `web`, with a task on each node of the network `net`, and a client on h2.
struct Site<'a> {
    lab: &'a Lab,
    client: TaskProcess,
    vip: IpAddr,
    tasks: Vec<TaskRow>,
}

impl<'a> Site<'a> {
    /// The network must exist, with the subnet 10.0.9.0/24. Each task has the host name of its node.
    fn create(lab: &'a Lab, flags: &str) -> Self {
        let manager = lab.host(1);
        let client = create(lab, "client", "h2", "--network net");
        manager
            .sh(&format!(
                "swarmctl service create -d --name web --mode global --hostname '{{{{.Node.Hostname}}}}' \
                 --network net {flags} $IMG"
            ))
            .ok();
        let tasks = manager.wait_running("web", lab.hosts().len());
        Self { lab, client, vip: virtual_address(lab), tasks }
    }

    /// Waits until the client's connections and lookups lead to the tasks on exactly these nodes.
    #[track_caller]
    fn wait_uses(&self, nodes: &[&str]) {
        let tasks = self.tasks.iter().filter(|task| nodes.contains(&task.node.as_str()));
        wait_resolves(self.client, "tasks.web.", &Vec::from_iter(tasks.cloned()), "10.0.9.");
        wait_served_by(nodes, || self.get_virtual_address());
    }

    /// Like `wait_uses`, for h2's port 8080 and route too.
    #[track_caller]
    fn wait_all_paths_use(&self, nodes: &[&str]) {
        self.wait_uses(nodes);
        self.wait_connections_reach(nodes);
    }

    #[track_caller]
    fn wait_connections_reach(&self, nodes: &[&str]) {
        let entry = self.lab.host(2);
        let port = SocketAddr::from((entry.addr(), 8080));

        wait_served_by(nodes, || self.get_virtual_address());
        wait_served_by(nodes, || entry.in_netns(|| get_within(SILENCE, port, "/")));
        wait_served_by(nodes, || get_route(entry));
    }

    fn get_virtual_address(&self) -> io::Result<String> {
        self.client.in_netns(|| get_within(SILENCE, (self.vip, 80).into(), "/"))
    }

    /// Waits until h2 has had answers from all other tasks, twice. It does not subtract one that has never answered.
    #[track_caller]
    fn wait_probed(&self) {
        let sources = [self.client, self.lab.enter(self.task_on("h2"))];
        let answers = || sources.iter().map(|source| source.echo_replies()).sum::<u64>();
        let enough = answers() + 2 * self.tasks.len() as u64;
        wait_until("answers to probes", || answers() >= enough);
    }

    fn task_on(&self, node: &str) -> &TaskRow {
        self.tasks.iter().find(|task| task.node == node).unwrap()
    }
}

fn virtual_address(lab: &Lab) -> IpAddr {
    virtual_addresses(lab, "web").into_iter().find(|vip| vip.to_string().starts_with("10.0.9.")).unwrap()
}

/// Takes the manager's machine off the network and back. The lab has two nodes, and the network `net`.
pub fn lose_the_managers_machine(lab: &Lab) {
    let site = Site::create(lab, "");
    site.wait_uses(&["h1", "h2"]);
    site.wait_probed();

    lab.host(1).disconnect();
    site.wait_uses(&["h2"]);

    lab.host(1).reconnect();
    site.wait_uses(&["h1", "h2"]);
}

fn lab(story: &str, workers: u8) -> Lab {
    let lab = Lab::swarm(story, 1, workers);
    lab.host(1).create_network("net", "10.0.9.0/24");
    lab
}

#[test]
fn a_node_stops_using_dead_machines_and_says_so() {
    let lab = lab("dead machines", 2);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    let site = Site::create(&lab, "-p 8080:80 --route web.test:80,tls=none");
    site.wait_all_paths_use(&["h1", "h2", "h3"]);
    site.wait_probed();

    h1.power_off();
    site.wait_all_paths_use(&["h2", "h3"]);
    h2.wait_output("swarmctl status", "no manager");
    h2.wait_output("swarmctl status", "sends no new connections to");
    h2.wait_output("swarmctl network trace client web:80", "avoided");

    // The node goes on after a restart.
    assert!(h2.terminate().success());
    h2.start();
    h3.disconnect();
    site.wait_all_paths_use(&["h2"]);

    h3.reconnect();
    site.wait_all_paths_use(&["h2", "h3"]);
}

#[test]
fn a_node_prefers_its_own_task_while_that_is_ready() {
    let lab = lab("prefer local", 2);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let site =
        Site::create(&lab, "--prefer-local -p 8080:80 --route web.test:80,tls=none --restart-condition none");
    let own = lab.enter(site.task_on("h2"));
    site.wait_connections_reach(&["h2"]);
    wait_resolves(site.client, "tasks.web.", &site.tasks, "10.0.9.");

    h1.kill();
    h2.sh(&format!("kill -9 {}", own.pid)).ok();
    site.wait_connections_reach(&["h1", "h3"]);
}

#[test]
fn a_daemon_that_hangs_accuses_nobody_and_its_tasks_stay_in_use() {
    let lab = lab("hanging daemon", 3);
    let [h1, h3, h4] = [1, 3, 4].map(|number| lab.host(number));
    let site = Site::create(&lab, "--allow-from client:80");
    // Its policy allows nothing, but probes pass.
    let closed = create(&lab, "closed", "h3", "--network net --allow-from none");
    wait_until("a probe", || closed.net("nstat", &["-as", "IcmpOutEchoReps"]).ok().contains("EchoReps"));
    site.wait_uses(&["h1", "h2", "h3", "h4"]);
    site.wait_probed();

    h1.freeze();
    h3.freeze();
    // By the time that h4 is dropped, the others have had as many probes.
    h4.disconnect();
    site.wait_uses(&["h1", "h2", "h3"]);

    h3.resume();
    h3.wait_log("so this node avoids it");
    let log = h3.read_log();
    let mut accusations = log.lines().filter(|line| line.contains("so this node avoids it"));
    assert!(accusations.all(|line| line.contains(&site.task_on("h4").id)), "{log}");
}

#[test]
fn the_last_backend_of_a_service_stays() {
    let lab = lab("last backend", 2);
    let [h1, h3] = [1, 3].map(|number| lab.host(number));
    let site = Site::create(&lab, "");
    create(&lab, "single", "h3", "--network net");
    let single = h1.running("single");
    site.wait_uses(&["h1", "h2", "h3"]);
    wait_resolves(site.client, "tasks.single.", &single, "10.0.9.");
    site.wait_probed();

    h1.kill();
    h3.disconnect();
    site.wait_uses(&["h1", "h2"]);
    assert_eq!(site.client.lookup("tasks.single.").records, [single[0].address("10.0.9.").to_string()]);
}

#[test]
fn a_node_restarts_its_own_tasks_and_reports_that_later() {
    let lab = lab("restarts in place", 2);
    let [h1, h3] = [1, 3].map(|number| lab.host(number));
    h1.sh("echo sesame | swarmctl secret create word -").ok();
    let site = Site::create(&lab, "--secret word --restart-delay 1s");
    let on_h3 = "-d --network net --constraint node.hostname==h3 --restart-delay 1s --mount type=volume,src=runs,dst=/runs";
    let count_and_wait = |name| format!("sh -c 'echo run >>/runs/{name}; exec sleep 1000'");
    h1.sh(&format!(
        "swarmctl service create {on_h3} --name job --mode replicated-job $IMG {}
         swarmctl service create {on_h3} --name once --restart-condition none $IMG {}",
        count_and_wait("job"),
        count_and_wait("once"),
    ))
    .ok();
    let ending = ["job", "once"].map(|name| lab.enter(&h1.wait_running(name, 1)[0]));
    let crashing = site.task_on("h3");
    let process = lab.enter(crashing);
    site.wait_uses(&["h1", "h2", "h3"]);
    site.wait_probed();

    h1.kill();
    h3.sh(&format!("kill -9 {} {} {}", ending[0].pid, ending[1].pid, process.pid)).ok();
    site.wait_uses(&["h1", "h2"]);
    h3.wait_output("swarmctl status", ": restarting");
    h3.sh(&format!("swarmctl container logs {}", crashing.id)).prints("serving as h3");
    site.wait_uses(&["h1", "h2", "h3"]);
    h3.sh("cat $(find . -path '*volumes/runs/*' -type f \\( -name job -o -name once \\)) | wc -l")
        .prints("2");

    h3.wait_output("swarmctl status", "task once.1: ended");

    h1.start();
    wait_until("the report", || {
        h1.sh(&format!("swarmctl inspect {}", crashing.id)).ok().contains("restarted")
    });
    let ids = |tasks: &[TaskRow]| BTreeSet::from_iter(tasks.iter().map(|task| task.id.clone()));
    assert_eq!(ids(&h1.wait_running("web", 3)), ids(&site.tasks));
    lab.enter(crashing).sh("cat /run/secrets/word").prints("sesame");
}

#[test]
fn a_node_restarts_an_unhealthy_task() {
    let lab = lab("unhealthy in place", 2);
    let health =
        "--health-cmd 'test ! -e /sick' --health-interval 200ms --health-retries 1 --restart-delay 1s";
    let site = Site::create(&lab, health);
    let sick = lab.enter(site.task_on("h3"));
    site.wait_uses(&["h1", "h2", "h3"]);
    site.wait_probed();

    lab.host(1).kill();
    sick.sh("touch /sick").ok();
    site.wait_uses(&["h1", "h2"]);
    site.wait_uses(&["h1", "h2", "h3"]);
}

#[test]
fn a_short_interruption_restarts_only_what_can_run_elsewhere() {
    let lab = lab("short interruption", 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let site = Site::create(&lab, "");
    let db = create(&lab, "db", "h2", "--network net --mount type=volume,src=db,dst=/data");
    let before = h1.running("db");

    h2.disconnect();
    h1.wait_status("h2", "Down", TIMEOUT);
    h1.wait_tasks("a replacement to wait", TIMEOUT, "db", |tasks| (tasks.len() == 2).then_some(()));
    h1.wait_output("swarmctl status", "service db: down");
    h2.reconnect();
    h1.wait_status("h2", "Ready", TIMEOUT);

    assert_eq!(h1.wait_running("db", 1)[0].id, before[0].id);
    assert!(h1.wait_running("web", 2).iter().any(|task| task.id == site.task_on("h2").id));
    db.sh("true").ok();
    site.wait_uses(&["h1", "h2"]);
}
