//! Runs Docker on the hosts of a lab: beside `swarmd`, or in swarm mode for the benchmarks to compare with.

use std::process::Child;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::command::{self, Output, run, start_logged, stop};
use crate::host::Host;
use crate::lab::Lab;
use crate::registry;
use crate::wait::wait;

/// Where `scripts/setup` unpacks a current Docker.
pub const CURRENT: &str = "/usr/local/lib/swarmd-tests/docker";

/// A swarm of dockerd, one on each host of a lab.
#[derive(Debug)]
pub struct DockerSwarm<'a> {
    pub(crate) lab: &'a Lab,
    daemons: Vec<Daemon<'a>>,
}

#[derive(Debug)]
pub struct Daemon<'a> {
    host: &'a Host,
    process: Child,
}

impl<'a> DockerSwarm<'a> {
    /// Forms a swarm: the first `managers` hosts are managers, the others are workers.
    pub fn form(lab: &'a Lab, managers: usize) -> Self {
        let daemons: Vec<_> = lab.hosts().iter().map(Daemon::start).collect();
        daemons.iter().for_each(Daemon::wait_ready);

        let addr = lab.host(1).addr().to_string();
        daemons[0].docker(&["swarm", "init", "--advertise-addr", &addr]).ok();
        let token = |role: &str| daemons[0].docker(&["swarm", "join-token", "-q", role]).ok();
        let (manager, worker) = (token("manager"), token("worker"));
        for (number, daemon) in daemons.iter().enumerate().skip(1) {
            let token = if number < managers { &manager } else { &worker };
            let own = daemon.host.addr().to_string();
            let join = ["swarm", "join", "--advertise-addr", &own, "--token", token, &format!("{addr}:2377")];
            daemon.docker(&join).ok();
        }
        Self { lab, daemons }
    }

    pub fn daemons_mut(&mut self) -> &mut [Daemon<'a>] {
        &mut self.daemons
    }

    pub fn daemons(&self) -> &[Daemon<'a>] {
        &self.daemons
    }
}

impl<'a> Daemon<'a> {
    /// Signals the daemon and waits until it has ended.
    pub fn stop(&mut self, signal: Signal) {
        stop(&mut self.process, signal);
    }

    /// Starts a stopped daemon again, without waiting until it answers.
    pub fn restart(&mut self) {
        *self = Self::start(self.host);
    }

    /// Starts the daemon, without waiting until it answers.
    pub fn start(host: &'a Host) -> Self {
        let folder = host.folder().display();
        let mut command = host.command(&format!("{CURRENT}/usr/sbin/dockerd"));
        command.args(["--userland-proxy-path", &format!("{CURRENT}/usr/sbin/docker-proxy")]);
        command.args([
            "--data-root",
            &format!("{folder}/docker"),
            "--exec-root",
            &format!("{folder}/dockerrun"),
        ]);
        command.args(["--pidfile", &format!("{folder}/docker.pid"), "-H", &Self::socket(host)]);
        command.args(["--cgroup-parent", &format!("/{}", host.cgroup())]);
        command.args(["--insecure-registry", registry::ADDRESS]);
        let process = start_logged(&mut command, &host.log_file("dockerd.log"));
        Self { host, process }
    }

    /// Starts the daemon, and waits until `docker-compose` can use it.
    ///
    /// # Panics
    ///
    /// Panics if Compose is missing or too old, as Debian's version 1 is.
    pub fn start_for_compose(host: &'a Host) -> Self {
        let daemon = Self::start(host);
        daemon.wait_ready();

        let listed = daemon.sh("docker-compose ls");
        assert!(listed.succeeded(), "Docker Compose 5 must be on the PATH as docker-compose: {listed}");
        daemon
    }

    fn socket(host: &Host) -> String {
        format!("unix://{}/dockerd.sock", host.folder().display())
    }

    /// Returns the path of the socket of the daemon's API.
    pub fn socket_path(&self) -> String {
        format!("{}/dockerd.sock", self.host.folder().display())
    }

    pub fn pid(&self) -> i32 {
        self.process.id() as i32
    }

    /// Like [`Host::sh`], where `docker` talks to this daemon.
    pub fn sh(&self, script: &str) -> Output {
        self.host.run_script(command::TIMEOUT, None, self.socket_path().as_ref(), script)
    }

    /// Runs Docker's client without a shell, whose time must not count in a benchmark.
    pub fn docker(&self, arguments: &[&str]) -> Output {
        let socket = Self::socket(self.host);
        run(&format!("{CURRENT}/usr/bin/docker"), &[&["-H", &socket], arguments].concat())
    }

    #[track_caller]
    pub fn wait_ready(&self) {
        wait("dockerd to answer", Duration::from_secs(60), || {
            let answer = self.docker(&["info"]);
            if answer.succeeded() {
                return Ok(());
            }
            let log = self.host.log_file("dockerd.log").display().to_string();
            Err(format!("{answer}\n{}", run("tail", &[&log]).stdout))
        });
    }
}

impl Drop for Daemon<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
