//! Random histories of failures on real hosts. With or without a quorum, two things hold once a failure has been noticed:
//!
//! - Each request from a node reaches a live replica, if the managers have told that node of one that it can reach.
//! - No address is in use twice.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use e2e::{Host, Lab, TIMEOUT, TaskProcess, wait};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::published_ports::get_within;
use super::tasks::{SILENCE, virtual_addresses};

const MANAGERS: usize = 3;
const STEPS: usize = 16;
const REQUESTS: usize = 24;
const SUBNET: &str = "10.0.9.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Up,
    /// Its tasks run, and its daemon does not.
    Stopped,
    CutOff,
    PoweredOff,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Fail(State),
    CrashTask,
    Update,
}

const FAULTS: [Step; 6] = [
    Step::Fail(State::Stopped),
    Step::Fail(State::CutOff),
    Step::Fail(State::PoweredOff),
    Step::CrashTask,
    Step::CrashTask,
    Step::Update,
];

#[test]
#[ignore = "make robustness"]
fn requests_reach_live_replicas_and_no_address_is_used_twice() {
    for seed in crate::data::robustness::host_seeds() {
        let lab = Lab::swarm(&format!("network robustness {seed}"), MANAGERS as u8, 1);
        let mut history = History::begin(&lab);
        let mut random = StdRng::seed_from_u64(seed);
        for _ in 0..STEPS {
            history.take_step(&mut random);
            history.check();
        }

        (0..lab.hosts().len()).for_each(|number| history.repair(number));
        history.check();
        lab.host(1).wait_output("swarmctl service ls", "4/4");
    }
}

struct History<'a> {
    lab: &'a Lab,
    states: Vec<State>,
    vip: IpAddr,
}

impl<'a> History<'a> {
    fn begin(lab: &'a Lab) -> Self {
        let manager = lab.host(1);
        manager.create_network("net", &format!("{SUBNET}0/24"));
        manager
            .sh("swarmctl service create -d --name web --replicas 4 --network net -p 8080:80 --restart-delay 1s \
                 --update-parallelism 0 --update-order start-first $IMG")
            .ok();
        manager.wait_running("web", 4);

        let vip = virtual_addresses(lab, "web").into_iter().find(|vip| vip.to_string().starts_with(SUBNET));
        let history = Self { lab, states: vec![State::Up; lab.hosts().len()], vip: vip.unwrap() };
        history.check();
        history
    }

    fn take_step(&mut self, random: &mut StdRng) {
        let number = random.random_range(0..self.states.len());
        let host = &self.lab.hosts()[number];
        let step = *FAULTS.choose(random).unwrap();
        if self.states[number] != State::Up {
            println!("{} returns from {:?}", host.name(), self.states[number]);
            return self.repair(number);
        }

        println!("{step:?} on {}", host.name());
        match step {
            Step::Fail(state) => {
                match state {
                    State::Stopped => assert!(host.terminate().success()),
                    State::CutOff => host.disconnect(),
                    State::PoweredOff => host.power_off(),
                    State::Up => {}
                }
                self.states[number] = state;
            }
            Step::CrashTask => {
                replicas(host).iter().take(1).for_each(|task| _ = host.sh(&format!("kill -9 {}", task.pid)));
            }
            // It is refused on a worker, and without a quorum.
            Step::Update => _ = host.sh("swarmctl service update -d --force web"),
        }
    }

    fn repair(&mut self, number: usize) {
        let host = &self.lab.hosts()[number];
        match std::mem::replace(&mut self.states[number], State::Up) {
            State::Up => {}
            State::Stopped => host.start(),
            State::CutOff => host.reconnect(),
            State::PoweredOff => {
                host.power_on();
                host.start();
            }
        }
    }

    fn hosts_in(&self, states: &[State]) -> impl Iterator<Item = &'a Host> {
        self.lab
            .hosts()
            .iter()
            .zip(&self.states)
            .filter(|(_, state)| states.contains(state))
            .map(|(host, _)| host)
    }

    fn check(&self) {
        wait("all requests to reach a live replica", TIMEOUT, || {
            self.assert_unique_addresses();
            self.hosts_in(&[State::Up, State::CutOff]).try_for_each(|host| self.try_requests(host))
        });
    }

    fn reaches_quorum(&self, host: &Host) -> bool {
        let managers_up = self.states[..MANAGERS].iter().filter(|state| **state == State::Up).count();
        managers_up > MANAGERS / 2 && self.hosts_in(&[State::Up]).any(|up| up.name() == host.name())
    }

    /// A node may know no replica that lives: it learns of new ones only from a manager, even of its own.
    fn try_requests(&self, host: &Host) -> Result<(), String> {
        let Some(client) = replicas(host).first().copied() else { return Ok(()) };
        if !self.reaches_quorum(host) && !is_in_directory(client)? {
            return Ok(());
        }

        let paths =
            [(client.netns(), SocketAddr::new(self.vip, 80)), (host.netns(), (host.addr(), 8080).into())];
        for (netns, to) in paths {
            let requests = || (0..REQUESTS).try_for_each(|_| get_within(SILENCE, to, "/").map(drop));
            let outcome = std::panic::catch_unwind(|| e2e::netns::run_in(&netns, requests));
            outcome
                .map_err(|_| "the client has ended")?
                .map_err(|error| format!("{} to {to}: {error}", host.name()))?;
        }
        Ok(())
    }

    fn assert_unique_addresses(&self) {
        let mut holders = BTreeMap::new();
        for host in self.hosts_in(&[State::Up, State::Stopped, State::CutOff]) {
            for task in replicas(host) {
                for address in addresses_of(task) {
                    let earlier = holders.insert(address.clone(), task);
                    assert!(
                        earlier.is_none_or(|other| addresses_of(other).is_empty()),
                        "{address}: {earlier:?}, {task:?}"
                    );
                }
            }
        }
    }
}

/// The servers that run on a host, whatever the managers believe.
fn replicas(host: &Host) -> Vec<TaskProcess> {
    let servers = e2e::find_processes("httpd", "/www").into_iter().map(|pid| TaskProcess { pid });
    let mut servers = Vec::from_iter(servers.filter(|server| host.runs(*server)));
    // A server has a child for each request.
    let namespace = |server: &TaskProcess| std::fs::read_link(server.netns()).ok();
    servers.sort_by_key(|server| (namespace(server), server.pid));
    servers.dedup_by_key(|server| namespace(server));
    servers
}

/// Returns whether the task's node has heard from the managers that the task runs.
fn is_in_directory(task: TaskProcess) -> Result<bool, String> {
    let outcome = std::panic::catch_unwind(|| task.lookup_once("tasks.web.", SILENCE));
    let answer =
        outcome.map_err(|_| "the client has ended")?.map_err(|error| format!("tasks.web: {error}"))?;

    let addresses = addresses_of(task);
    Ok(answer.records.iter().any(|record| addresses.contains(&format!("{record}/24"))))
}

/// The task's addresses on swarm networks. It has none if it has just ended.
fn addresses_of(task: TaskProcess) -> Vec<String> {
    let listed = std::panic::catch_unwind(|| task.net("ip", &["-br", "-4", "address"]).stdout);
    let listed = listed.unwrap_or_default();
    listed.split_whitespace().filter(|word| word.starts_with("10.")).map(str::to_owned).collect()
}
