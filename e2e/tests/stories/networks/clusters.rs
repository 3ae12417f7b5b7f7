//! Real clusters of etcd, Redis and NATS go through an update, a dead node, a lost quorum and a cold start, without help.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use e2e::{Host, Lab, TIMEOUT, TaskProcess, wait};

use super::tasks::SILENCE;

const STACK: &str = include_str!("clusters/compose.yaml");
const SERVICES: [&str; 3] = ["c_etcd", "c_redis", "c_nats"];
const BOUND: Duration = Duration::from_secs(120);

#[test]
fn etcd_redis_and_nats_recover_by_themselves() {
    let lab = Lab::quiet_swarm("clusters", 3, 0);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    fs::write(lab.folder().join("compose.yaml"), STACK).unwrap();
    let image = lab.clusters_image();
    let deploy = |version| {
        h1.sh_within(BOUND * 2, &format!("IMAGE={image}:{version} swarmctl stack deploy -c compose.yaml c"))
            .ok()
    };

    deploy(1);
    let clusters = Clusters::find(&lab);
    let members =
        Vec::from_iter(clusters.addresses["c_redis"].iter().map(|address| format!("{address}:6379")));
    clusters.wait_script(
        &format!("redis-cli --cluster create {} --cluster-yes", members.join(" ")),
        "All 16384 slots",
    );
    clusters.wait_script("etcdctl put kept 1 && redis-cli -c -h redis set kept 1", "OK\nOK");
    clusters.wait_whole();

    deploy(2);
    let updated = Clusters::find(&lab);
    updated.wait_whole();
    assert_eq!(updated.addresses["c_redis"], clusters.addresses["c_redis"]);

    h3.power_off();
    h1.wait_status("h3", "Down", TIMEOUT);
    updated.wait_script("etcdctl put during 1", "OK");
    boot(h3);
    Clusters::find(&lab).wait_whole();

    // The managers lose their quorum, and a member of each cluster crashes meanwhile.
    let clusters = Clusters::find(&lab);
    let on_h2 = SERVICES.iter().flat_map(|service| h1.running(service)).filter(|task| task.node == "h2");
    let crashing = Vec::from_iter(on_h2.map(|task| lab.enter(&task).pid.to_string()));
    h1.kill();
    h3.kill();
    h2.sh(&format!("kill -9 {}", crashing.join(" "))).ok();
    clusters.wait_whole();
    h1.start();
    h3.start();
    Clusters::find(&lab).wait_whole();

    lab.hosts().iter().for_each(Host::power_off);
    lab.hosts().iter().for_each(boot);
    let restarted = Clusters::find(&lab);
    restarted.wait_whole();
    assert_eq!(restarted.addresses["c_redis"], clusters.addresses["c_redis"]);
}

fn boot(host: &Host) {
    host.power_on();
    host.start();
}

struct Clusters {
    /// A task on h1 with the programs' clients.
    client: TaskProcess,
    /// Each service's addresses, in the order of its slots.
    addresses: BTreeMap<&'static str, Vec<Ipv4Addr>>,
}

impl Clusters {
    /// Waits until the swarm lists only tasks whose processes exist.
    fn find(lab: &Lab) -> Self {
        let manager = lab.host(1);
        manager.wait_output("swarmctl node ls", "Leader");
        manager.wait_nodes(3);
        let running = |service, count| {
            wait(&format!("the tasks of {service}"), BOUND, || {
                let mut tasks = manager.wait_running_within(BOUND, service, count);
                tasks.sort_by_key(|task| task.slot);
                let exist = tasks.iter().all(|task| lab.host_named(&task.node).runs(lab.enter(task)));
                if exist { Ok(tasks) } else { Err(format!("{tasks:?}")) }
            })
        };

        let addresses = |service| running(service, 3).iter().map(|task| task.address("10.0.9.")).collect();
        let addresses = SERVICES.into_iter().map(|service| (service, addresses(service))).collect();
        Self { client: lab.enter(&running("c_client", 1)[0]), addresses }
    }

    /// Waits until all members work together, and have their data.
    #[track_caller]
    fn wait_whole(&self) {
        for slot in 1..=3 {
            self.wait_script(&format!("ETCDCTL_ENDPOINTS=etcd-{slot}:2379 etcdctl get kept"), "kept\n1");
            self.wait_script(&format!("redis-cli -h redis-{slot} cluster info"), "cluster_slots_ok:16384");
            self.wait_script(&format!("echo value=$(redis-cli -c -h redis-{slot} get kept)"), "value=1");
        }

        let servers = &self.addresses["c_nats"];
        for (from, to) in [(0, 1), (1, 2), (2, 0)] {
            wait("a message to pass between two servers", BOUND, || {
                self.client.in_netns(|| pass_message(servers[from], servers[to]))
            });
        }
    }

    #[track_caller]
    fn wait_script(&self, script: &str, expected: &str) {
        wait(script, BOUND, || {
            let output = self.client.sh(&format!("export ETCDCTL_ENDPOINTS=etcd:2379; {script}"));
            output.stdout.contains(expected).then_some(()).ok_or(output)
        });
    }
}

/// Publishes at one server of NATS, and receives at another.
fn pass_message(from: Ipv4Addr, to: Ipv4Addr) -> io::Result<()> {
    const ATTEMPTS: usize = 5;
    let connect = |server| TcpStream::connect_timeout(&(server, 4222).into(), SILENCE);
    let mut publisher = connect(from)?;
    let mut subscriber = connect(to)?;
    subscriber.set_read_timeout(Some(SILENCE))?;
    subscriber.write_all(b"CONNECT {}\r\nSUB news 1\r\n")?;
    publisher.write_all(b"CONNECT {}\r\n")?;

    // The subscription takes a moment to reach the other server.
    for _ in 0..ATTEMPTS {
        publisher.write_all(b"PUB news 2\r\nhi\r\n")?;
        if BufReader::new(&subscriber).lines().map_while(Result::ok).any(|line| line.starts_with("MSG news"))
        {
            return Ok(());
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}
