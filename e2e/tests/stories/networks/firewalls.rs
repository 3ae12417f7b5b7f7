//! A swarm whose first host also runs the real Docker, ufw or firewalld: `make firewalls`.
//!
//! These programs change the files of their machine, so each story has a guest of its own. All checks use TCP,
//! because firewalls let pings pass.

mod bridges;
mod policy;

use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use e2e::docker::Daemon;
use e2e::firewalld::Firewalld;
use e2e::{Host, Lab, TIMEOUT, TaskProcess, guest, registry, wait};
use nix::sys::signal::Signal;

use self::bridges::Bridges;
use self::policy::Policy;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time in which exceptions must be back. Even in a guest it is well below the period of the audit, which also
/// restores them.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(6);

#[test]
#[ignore = "takes minutes: make firewalls"]
fn beside_docker() {
    let Some(lab) = lab_in_guest("beside_docker") else { return };
    let h1 = lab.host(1);
    let mut docker = start_docker(h1);
    docker.sh("docker network create --subnet 172.18.0.0/16 theirs").ok();
    // docker0 has a carrier only while a container runs.
    docker.sh("docker run --detach --stop-timeout 0 $IMG").ok();
    h1.sh("iptables -S FORWARD | grep -x -- '-P FORWARD DROP'").ok();

    init(&lab);
    join(&lab);
    let web = Web::create(&lab, "plain", 8, "");
    publish(&lab);
    web.wait_working("Docker has started first");
    assert!(!gateway_subnet(h1).starts_with("172.18."));

    lab.expect_repairs();
    docker.stop(Signal::SIGTERM);
    docker.restart();
    docker.wait_ready();
    web.wait_working("Docker has restarted");

    h1.sh("ufw allow 2377,8080/tcp; ufw allow from 192.168.77.0/24 to any port 4789 proto udp").ok();
    h1.sh("ufw --force enable").ok();
    web.wait_working("ufw has started last");
}

#[test]
#[ignore = "takes minutes: make firewalls"]
fn beside_ufw() {
    let Some(lab) = lab_in_guest("beside_ufw") else { return };
    let h1 = lab.host(1);
    h1.sh("ufw --force enable").ok();
    let web = form_behind_firewall(&lab, "ufw ");
    let bridges = Bridges::create(&lab, "ufw allow 8081/tcp");
    let policy = Policy::create(&lab, &web);

    h1.sh("ufw reload").ok();
    web.wait_working("ufw has reloaded");
    h1.sh("ufw disable").ok();
    h1.sh("ufw --force enable").ok();
    web.wait_working("ufw has restarted");
    bridges.wait_working();
    policy.wait_enforced();

    h1.sh("ufw deny 4789/udp").ok();
    follow_advice(h1, "4789/udp", "ufw ");
    web.wait_working("the advice has overruled a rule of the operator");

    let docker = start_docker(h1);
    let taken = gateway_subnet(h1);
    docker.sh(&format!("docker network create --subnet {taken} theirs")).ok();
    wait("the gateway to move", TIMEOUT, || if gateway_subnet(h1) == taken { Err(&taken) } else { Ok(()) });
    web.wait_working("Docker has started last and taken the subnet of the gateway");
    bridges.wait_working();
}

#[test]
#[ignore = "takes minutes: make firewalls"]
fn beside_firewalld() {
    let Some(lab) = lab_in_guest("beside_firewalld") else { return };
    let h1 = lab.host(1);
    let mut firewalld = Firewalld::start(h1);
    let web = form_behind_firewall(&lab, "firewall-cmd ");
    let bridges = Bridges::create(
        &lab,
        "firewall-cmd --add-port=8081/tcp; firewall-cmd --permanent --add-port=8081/tcp",
    );
    let policy = Policy::create(&lab, &web);

    firewalld.reload();
    web.wait_working("firewalld has reloaded");
    bridges.wait_working();
    policy.wait_enforced();
    firewalld.restart();
    web.wait_working("firewalld has started last");
    bridges.wait_working();
    policy.wait_enforced();

    let program = h1.in_netns(|| std::net::TcpListener::bind("0.0.0.0:7000")).unwrap();
    let connect_to_host = || web.on_h1.in_netns(|| connect((h1.addr(), 7000).into()));
    assert!(connect_to_host().is_err());
    h1.sh("firewall-cmd --zone=swarmd --add-port=7000/tcp").ok();
    wait("a port that the operator has opened for tasks", TIMEOUT, connect_to_host);
    drop(program);

    h1.sh("firewall-cmd --add-rich-rule='rule port port=4789 protocol=udp drop'").ok();
    follow_advice(h1, "4789/udp", "firewall-cmd ");
    h1.sh("firewall-cmd --zone=block --change-interface=swarm_gwbridge").ok();
    assert!(web.connect_to_outside().is_err());
    follow_advice(h1, "the outside", "firewall-cmd ");
    web.wait_working("the advice has overruled a rule and a zone of the operator");
}

/// Returns a lab of two hosts in a guest. Elsewhere it runs the story in a guest, and returns `None`.
fn lab_in_guest(story: &str) -> Option<Lab> {
    let has_run =
        guest::run_self(&["--ignored", "--nocapture", "--exact", &format!("networks::firewalls::{story}")]);
    (!has_run).then(|| Lab::new(story, 2))
}

fn start_docker(host: &Host) -> Daemon<'_> {
    let docker = Daemon::start(host);
    docker.wait_ready();
    docker
}

/// Starts the daemons, and a swarm on h1, which has to find its address by itself.
fn init(lab: &Lab) {
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    // Frequent heartbeats would take the emulated processors from the firewall.
    let said = lab.host(1).sh("swarmctl swarm init --dispatcher-heartbeat 60s").ok();
    assert!(said.contains(&format!("{}:2377", lab.host(1).addr())), "{said}");
}

fn join(lab: &Lab) {
    let h1 = lab.host(1);
    lab.host(2).join(&h1.token("worker"), h1).ok();
    h1.wait_nodes(2);
}

/// Forms a swarm although h1 lets nothing in. It follows the advice for each kind of traffic.
fn form_behind_firewall<'a>(lab: &'a Lab, program: &str) -> Web<'a> {
    let h1 = lab.host(1);
    init(lab);
    assert!(lab.host(2).in_netns(|| connect((h1.addr(), 2377).into())).is_err());
    follow_advice(h1, "2377/tcp", program);
    join(lab);

    let plain = Web::create(lab, "plain", 8, "");
    wait("a way out", REPAIR_TIMEOUT, || plain.connect_to_outside());
    assert!(plain.connect_from_h2().is_err());
    lab.expect_repairs();
    follow_advice(h1, "4789/udp", program);
    publish(lab);
    assert!(get_published(lab).is_err());
    follow_advice(h1, "8080/tcp", program);
    plain.wait_working("the ports are open");

    let sealed = Web::create(lab, "sealed", 9, "--opt encrypted");
    // ESP may pass already: once h1 has probed the other task, the firewall takes all of it for replies.
    follow_advice(h1, "ESP", program);
    sealed.wait_working("ESP is allowed");
    plain
}

/// Returns the warnings of `swarmctl info` about packet filters.
fn warnings(host: &Host) -> Vec<String> {
    let all: Vec<String> =
        serde_json::from_value(host.sh("swarmctl info --format json").objects()[0]["Warnings"].take())
            .unwrap();
    all.into_iter().filter(|warning| warning.contains("packet filter")).collect()
}

/// Runs the line that `swarmctl info` gives in its warning about `subject`.
#[track_caller]
fn follow_advice(host: &Host, subject: &str, program: &str) {
    let warning = wait(&format!("a warning about {subject}"), TIMEOUT, || {
        let warnings = warnings(host);
        warnings.iter().find(|warning| warning.contains(subject)).cloned().ok_or(format!("{warnings:?}"))
    });
    println!("{warning}");
    let (_, line) = warning.split_once(" with: ").unwrap();
    assert!(line.starts_with(program), "{warning}");
    host.sh(line).ok();
}

fn gateway_subnet(host: &Host) -> String {
    host.sh("ip route show dev swarm_gwbridge | cut -d ' ' -f 1").ok()
}

fn connect(address: SocketAddr) -> Result<(), String> {
    let stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT);
    stream.map(drop).map_err(|error| format!("{address}: {error}"))
}

/// Publishes port 8080 for a task on h2.
fn publish(lab: &Lab) {
    lab.host(1)
        .sh("swarmctl service create --detach --constraint node.hostname==h2 -p 8080:80 \
            --name published $IMG")
        .ok();
    lab.host(1).wait_running("published", 1);
}

/// Requests the page through h1. A connection alone would not show that the packets after the first one pass.
fn get_published(lab: &Lab) -> io::Result<String> {
    lab.host(2).in_netns(|| {
        let mut stream = TcpStream::connect_timeout(&(lab.host(1).addr(), 8080).into(), CONNECT_TIMEOUT)?;
        stream.set_read_timeout(Some(REPAIR_TIMEOUT))?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        io::read_to_string(stream)
    })
}

/// A web server on each of the two hosts, on a network of their own.
struct Web<'a> {
    lab: &'a Lab,
    on_h1: TaskProcess,
    on_h2: TaskProcess,
    address_on_h1: SocketAddr,
}

impl<'a> Web<'a> {
    /// The network is 10.0.`subnet`.0/24.
    fn create(lab: &'a Lab, name: &str, subnet: u8, options: &str) -> Self {
        let (h1, prefix) = (lab.host(1), format!("10.0.{subnet}."));
        h1.sh(&format!("swarmctl network create --driver overlay --subnet {prefix}0/24 {options} {name}"))
            .ok();
        let tasks = h1.create_web(lab, name, name, 2);
        let [one, two] = ["h1", "h2"].map(|node| tasks.iter().find(|task| task.node == node).unwrap());
        let address_on_h1 = (one.address(&prefix), 80).into();
        Self { lab, on_h1: lab.enter(one), on_h2: lab.enter(two), address_on_h1 }
    }

    fn connect_to_outside(&self) -> Result<(), String> {
        self.on_h1.in_netns(|| connect(registry::ADDRESS.parse().unwrap()))
    }

    fn connect_from_h2(&self) -> Result<(), String> {
        self.on_h2.in_netns(|| connect(self.address_on_h1))
    }

    /// Waits until the task on h1 reaches the outside and is reached from h2, the published port of h1 answers, and h1 has
    /// no warning.
    #[track_caller]
    fn wait_working(&self, after: &str) {
        wait(&format!("a way out after {after}"), REPAIR_TIMEOUT, || self.connect_to_outside());
        wait(&format!("the network to work after {after}"), TIMEOUT, || {
            self.connect_from_h2()?;
            get_published(self.lab).map_err(|error| format!("the published port: {error}"))?;
            warnings(self.lab.host(1)).pop().map_or(Ok(()), Err)
        });
        println!("the network works after {after}");
    }
}
