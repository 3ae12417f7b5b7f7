//! Runs a fixed script on a simulated swarm, in a process of its own, and keeps its transcript for a failure.
//!
//! The test starts itself again, and plays the script in that child. All time is simulated, so a script may simply wait.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use robustness::disks::{self, Writes};
use robustness::{Event, Node, Output, Swarm as _, WORKERS};

use crate::host;
use crate::node::Replica;
use crate::swarm::Simulation;

/// The directory of the script that a child process plays.
const FOLDER: &str = "SWARMD_SCRIPT_FOLDER";
const TRANSCRIPT: &str = "transcript";
/// A link to the folder for host paths. Nodes take no path below `/dev` for data.
const HOST_PATHS: &str = "host-paths";
/// The time in which the swarm notices that a node has gone or returned, and acts on it.
pub const NOTICING_TIME: Duration = Duration::from_secs(45);
const POLL_PERIOD: Duration = Duration::from_secs(5);
const MAX_POLLS: usize = 24;

pub struct Session {
    pub swarm: Simulation,
    pub host_paths: PathBuf,
    transcript: File,
    last_write: u32,
}

/// Plays the script of the test that calls this.
pub fn simulate(script: impl FnOnce(&mut Session)) {
    if let Some(folder) = env::var_os(FOLDER) {
        let folder = Path::new(&folder);
        host::isolate(0, folder);
        let transcript = File::create(folder.join(TRANSCRIPT)).unwrap();
        let host_paths = fs::read_link(folder.join(HOST_PATHS)).unwrap();
        script(&mut Session { swarm: Simulation::start(folder), host_paths, transcript, last_write: 0 });
        process::exit(0);
    }

    let folder = host::new_folder();
    let host_paths = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    symlink(host_paths.path(), folder.path().join(HOST_PATHS)).unwrap();

    let test = thread::current().name().expect("a test's thread has its name").to_owned();
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", &test, "--include-ignored", "--nocapture"]).env(FOLDER, folder.path());
    let status = child.stdin(Stdio::null()).stdout(Stdio::null()).status().unwrap();

    let transcript = fs::read_to_string(folder.path().join(TRANSCRIPT)).expect("the script has begun");
    let panic = fs::read_to_string(folder.path().join(host::PANIC)).unwrap_or_default();
    println!("{transcript}");
    assert!(status.success(), "the script has ended with {status}. {panic}");
}

impl Session {
    pub fn note(&mut self, entry: impl Display) {
        writeln!(self.transcript, "{entry}").unwrap();
    }

    /// Types a line for `swarmctl`. Spaces separate its arguments.
    pub fn run(&mut self, line: &str) -> Output {
        let output = self.swarm.swarmctl(&Vec::from_iter(line.split_whitespace()));
        self.note(format_args!("$ swarmctl {line}"));
        output.text().lines().for_each(|line| self.note(format_args!("    {line}")));
        if !output.is_success {
            self.note("    (failed)");
        }
        output
    }

    /// Returns the standard output.
    #[track_caller]
    pub fn ok(&mut self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.is_success, "the command has failed");
        output.stdout.trim().to_owned()
    }

    #[track_caller]
    pub fn prints(&mut self, line: &str, part: &str) {
        let output = self.run(line);
        assert!(output.is_success && output.text().contains(part), "it should succeed, and print {part:?}");
    }

    #[track_caller]
    pub fn fails(&mut self, line: &str, part: &str) {
        let output = self.run(line);
        assert!(!output.is_success && output.text().contains(part), "it should fail, and print {part:?}");
    }

    /// Repeats a command until it prints `part`, whatever its exit code.
    #[track_caller]
    pub fn wait_output(&mut self, line: &str, part: &str) {
        for _ in 0..MAX_POLLS {
            if self.swarm.swarmctl(&Vec::from_iter(line.split_whitespace())).text().contains(part) {
                break;
            }
            self.swarm.wait(POLL_PERIOD);
        }
        assert!(self.run(line).text().contains(part), "it should print {part:?} by now");
    }

    pub fn wait(&mut self, duration: Duration) {
        self.note(format_args!("$ sleep {}", duration.as_secs()));
        self.swarm.wait(duration);
    }

    /// Causes an event, and gives the swarm the time to notice it.
    pub fn disturb(&mut self, event: Event) {
        self.note(event);
        self.swarm.cause(event);
        self.swarm.wait(NOTICING_TIME);
    }

    /// Writes a file into the folder that all nodes see, and returns its path.
    pub fn file(&self, name: &str, content: &str) -> PathBuf {
        let path = self.swarm.shared_folder().join(name);
        fs::write(&path, content).unwrap();
        path
    }

    /// Lets only these workers take new tasks.
    pub fn schedule_on(&mut self, nodes: &[Node]) {
        for node in WORKERS {
            let availability = if nodes.contains(&node) { "active" } else { "pause" };
            self.ok(&format!("node update --availability {availability} {node}"));
        }
    }

    /// Waits until the service has exactly one container.
    #[track_caller]
    pub fn task(&mut self, service: &str) -> Replica {
        for _ in 0..MAX_POLLS {
            if let Ok([only]) = <[Replica; 1]>::try_from(self.tasks(service)) {
                return only;
            }
            self.swarm.wait(POLL_PERIOD);
        }
        self.run(&format!("service ps --no-trunc {service}"));
        panic!("{service} should have one container, but has {:?}", self.tasks(service));
    }

    pub fn tasks(&self, service: &str) -> Vec<Replica> {
        self.swarm.replicas().into_iter().filter(|task| task.service == service).collect()
    }

    /// The service's task writes to each of its volumes. Returns all that they contain then.
    #[track_caller]
    pub fn write(&mut self, service: &str) -> Writes {
        let task = self.task(service);
        self.write_as(&task)
    }

    pub fn write_as(&mut self, task: &Replica) -> Writes {
        for mount in &task.mounts {
            self.last_write += 1;
            fs::create_dir_all(mount).unwrap();
            assert!(disks::write(mount, self.last_write));
        }

        let writes = contents(task);
        self.note(format_args!(
            "# {} on {} writes, and has {}",
            task.service,
            task.node,
            disks::names(&writes)
        ));
        writes
    }

    /// Asserts that the service's task has exactly these writes, and returns its node.
    #[track_caller]
    pub fn assert_has(&mut self, service: &str, writes: &Writes) -> Node {
        let task = self.task(service);
        assert_eq!(contents(&task), *writes, "the writes of {service} on {}", task.node);
        task.node
    }
}

pub fn contents(task: &Replica) -> Writes {
    task.mounts.iter().flat_map(|mount| disks::read(mount)).collect()
}
