//! Plays the random histories of the crate `robustness` on real hosts, with real containers, Raft and restic.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{env, thread};

use e2e::{Host, Lab, quoted};
use robustness::{Action, Command, Event, MANAGER, Node, Output, Swarm, Task, WORKERS};

/// The operator presses Ctrl-C after this time.
const PATIENCE: Duration = Duration::from_secs(90);

struct RealSwarm {
    lab: Lab,
    image: String,
    off: BTreeSet<Node>,
}

pub fn host_seeds() -> Range<u64> {
    let seeds = env::var("HOST_SEEDS").unwrap_or_else(|_| "0..1".into());
    let (first, end) = seeds.split_once("..").expect("HOST_SEEDS is <first>..<end>");
    first.parse().unwrap()..end.parse().unwrap()
}

#[test]
#[ignore = "make robustness"]
fn histories_keep_the_invariants_on_real_hosts() {
    for seed in host_seeds() {
        let mut steps = robustness::generate(seed);
        steps.retain(|step| !matches!(step.action, Action::WaitLong | Action::WaitADay));

        let lab = Lab::swarm("robustness", 1, WORKERS.len() as u8);
        lab.host(1).sh(&format!("swarmctl node update --availability drain {MANAGER}")).ok();
        let mut swarm = RealSwarm { image: lab.web_image(), lab, off: BTreeSet::new() };

        let report = robustness::play(&mut swarm, &steps);
        println!("Seed {seed}:\n{report}");
        assert!(report.violation.is_none(), "seed {seed} fails");
    }
}

impl RealSwarm {
    fn host(&self, node: Node) -> &Host {
        self.lab.host(node.0.into())
    }
}

impl Swarm for RealSwarm {
    fn swarmctl(&mut self, arguments: &[&str]) -> Output {
        let words = Vec::from_iter(arguments.iter().map(|word| quoted(word))).join(" ");
        let output = self.host(MANAGER).sh_within(PATIENCE, &format!("swarmctl {words}"));
        Output { is_success: output.succeeded(), stdout: output.stdout, stderr: output.stderr }
    }

    fn overlap(&mut self, commands: &[Command]) -> Vec<bool> {
        let manager = self.host(MANAGER);
        let run = |Command { delay, line }: &Command| {
            manager
                .sh_within(3 * PATIENCE, &format!("sleep {}; swarmctl {line}", delay.as_secs()))
                .succeeded()
        };
        thread::scope(|scope| {
            let running = Vec::from_iter(commands.iter().map(|command| scope.spawn(move || run(command))));
            running.into_iter().map(|command| command.join().unwrap()).collect()
        })
    }

    fn cause(&mut self, event: Event) {
        let manager = self.lab.host(MANAGER.0.into());
        match event {
            Event::PowerOff(node) => {
                self.host(node).power_off();
                self.off.insert(node);
            }
            Event::PowerOn(node) => {
                self.host(node).power_on();
                self.host(node).start();
                self.off.remove(&node);
            }
            Event::Isolate(node) => self.host(node).disconnect(),
            Event::Reconnect(node) => self.host(node).reconnect(),
            Event::LoseQuorum => manager.kill(),
            Event::RegainQuorum => manager.start(),
            Event::WrongClock => {
                manager.terminate();
                manager.launch_with_clock("+30d");
                thread::sleep(Duration::from_secs(20));
                manager.terminate();
                manager.start();
            }
            Event::Pause(_) => unreachable!("no history waits for a day here"),
            Event::SaveState => {
                drop(manager.sh("rm -f state; swarmctl swarm snapshot save --no-encryption state").ok());
            }
            Event::RestoreState => {
                let flags = format!("--advertise-addr {} --availability drain", manager.addr());
                manager
                    .sh(&format!(
                        "swarmctl swarm leave --force; swarmctl swarm snapshot restore {flags} state"
                    ))
                    .ok();
            }
        }
    }

    /// The time is a part of the history: the checks that follow must hold however far the swarm has got.
    fn wait(&mut self, duration: Duration) {
        thread::sleep(duration);
    }

    fn now(&self) -> SystemTime {
        SystemTime::now()
    }

    fn is_simulated(&self) -> bool {
        false
    }

    fn tasks(&mut self) -> Vec<Task> {
        let template = r#"{{.State.Running}} {{index .Config.Labels "com.docker.swarm.service.name"}} v{{index .Config.Labels "version"}}{{range .Mounts}} {{.Source}}{{end}}"#;
        // A container may go between the two commands.
        let script = format!(
            "for id in $(swarmctl ps -q); do swarmctl inspect -f {} $id || true; done",
            quoted(template)
        );

        let mut tasks = Vec::new();
        for node in WORKERS.into_iter().filter(|node| !self.off.contains(node)) {
            for line in self.host(node).sh(&script).ok().lines().filter_map(|line| line.strip_prefix("true "))
            {
                let mut words = line.split(' ');
                let service = words.next().unwrap().to_owned();
                let version = words.next().unwrap()[1..].parse().ok();
                tasks.push(Task { node, service, version, mounts: words.map(PathBuf::from).collect() });
            }
        }
        tasks
    }

    fn volumes(&self, node: Node) -> PathBuf {
        self.host(node).data_root().join("volumes")
    }

    fn shared_folder(&self) -> &Path {
        self.lab.folder()
    }

    fn image(&self) -> &str {
        &self.image
    }
}
