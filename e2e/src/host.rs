//! A host of a lab: a network namespace with an address on the bridge, folders of its own, and a `swarmd`.

mod card;
mod mounts;
mod state;
mod system;
mod system_container;

use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::{Mutex, MutexGuard};

use self::mounts::MountNamespace;
use crate::command::{Background, run, run_in_netns, start_logged};
use crate::paths::{LabPaths, Srv, program};
use crate::process::{find_processes, is_stopped};
use crate::registry;
use crate::wait::wait;
use crate::{clean, netns};

const READY: Duration = Duration::from_secs(30);
/// A daemon may reach its failpoint only at the end of a move or a backup.
const EXIT: Duration = Duration::from_secs(240);

#[derive(Debug)]
pub struct Host {
    paths: LabPaths,
    name: String,
    addr: Ipv4Addr,
    folder: PathBuf,
    daemon: Mutex<Option<Child>>,
    /// Absent if the host shares the machine's mounts, and while it is switched off.
    mounts: Mutex<Option<Arc<MountNamespace>>>,
}

impl Host {
    /// Creates host `number` of a lab, named `h<number>`, with the address 192.168.77.(10 + number).
    pub(crate) fn new(paths: &LabPaths, number: u8) -> Self {
        let name = format!("h{number}");
        let folder = paths.folder.join(&name);
        fs::create_dir_all(&folder)
            .unwrap_or_else(|error| panic!("cannot make {}: {error}", folder.display()));
        let addr = Ipv4Addr::new(192, 168, 77, 10 + number);
        let host = Self {
            paths: paths.clone(),
            name,
            addr,
            folder,
            daemon: Mutex::new(None),
            mounts: Mutex::new(None),
        };
        host.power_on();
        host
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn addr(&self) -> Ipv4Addr {
        self.addr
    }

    /// Returns the path of the host's network namespace.
    pub fn netns(&self) -> String {
        self.paths.netns(&self.name)
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the folder that this host sees at `/srv`.
    ///
    /// # Panics
    ///
    /// Panics unless the lab was made by [`Lab::with_own_folders`](crate::Lab::with_own_folders).
    #[track_caller]
    pub fn srv(&self) -> PathBuf {
        assert!(self.paths.srv == Srv::PerHost, "{} has no /srv of its own", self.name);
        self.folder.join("srv")
    }

    pub fn socket(&self) -> String {
        format!("unix://{}/swarmd.sock", self.folder.display())
    }

    pub fn data_root(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Installs the CA of a registry with TLS.
    pub fn trust(&self, registry: &registry::Registry) {
        let folder = self.data_root().join("certs.d").join(registry.address());
        let copied =
            fs::create_dir_all(&folder).and_then(|()| fs::copy(registry.ca(), folder.join("ca.crt")));
        copied.unwrap_or_else(|error| panic!("cannot write to {}: {error}", folder.display()));
    }

    /// Returns the folder in which a manager keeps its log and snapshots.
    pub fn raft_folder(&self) -> PathBuf {
        self.data_root().join("raft")
    }

    pub fn exec_root(&self) -> PathBuf {
        self.folder.join("run")
    }

    /// The cgroup that holds the host's containers, as a path relative to each cgroup hierarchy.
    pub fn cgroup(&self) -> String {
        format!("{}/{}", self.paths.name, self.name)
    }

    /// Returns the path of the host's log of this kind, in the lab's log folder.
    pub(crate) fn log_file(&self, kind: &str) -> PathBuf {
        self.paths.logs.join(format!("{}.{kind}", self.name))
    }

    fn netns_name(&self) -> String {
        format!("{}-{}", self.paths.name, self.name)
    }

    fn remove_network(&self) {
        // The kernel removes a namespace with a delay, in which it would still answer pings; a link goes at
        // once.
        run_in_netns(&self.paths.bridge_netns(), "ip", &["link", "delete", &self.name]).ok();
        run("ip", &["netns", "delete", &self.netns_name()]).ok();
    }

    fn attach_to_bridge(&self) {
        let Self { name, addr, .. } = self;
        let namespace = self.netns_name();
        let port = format!(
            "ip link add {name} type veth peer name eth0 netns {namespace}
             ip link set {name} master br0 up"
        );
        run_in_netns(&self.paths.bridge_netns(), "sh", &["-ec", &port]).ok();
        let gateway = registry::ADDRESS.split(':').next().unwrap_or_default();
        // The MAC address is fixed, like a machine's, so the neighbour entries of other hosts stay valid over
        // a reboot.
        let own = format!(
            "ip link set lo up
             ip link set eth0 address 02:00:c0:a8:4d:{:02x}
             ip address add {addr}/24 dev eth0
             ip link set eth0 up
             ip route add default via {gateway}",
            addr.octets()[3]
        );
        self.sh(&own).ok();
    }

    /// Runs `work` on a thread in the host's network namespace.
    pub fn in_netns<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        netns::run_in(&self.netns(), work)
    }

    /// Runs `work` on a thread that has the host's network and sees the host's mounts.
    pub(crate) fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        self.in_netns(|| self.with_mounts(work))
    }

    /// Runs `work` on a thread that sees the host's mounts.
    fn with_mounts<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let mounts = self.mounts.lock().clone();
        match mounts {
            Some(mounts) => mounts.run(work),
            None => work(),
        }
    }

    /// Occupies a UDP port of the host until the socket is dropped.
    pub fn bind_udp(&self, address: (&str, u16)) -> UdpSocket {
        let bound = self.in_netns(|| UdpSocket::bind(address));
        bound.unwrap_or_else(|error| panic!("cannot bind {address:?} on {}: {error}", self.name))
    }

    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.netns()));
        if let Some(mounts) = &*self.mounts.lock() {
            command.arg(format!("--mount={}", mounts.path()));
        }
        command.arg(program);
        command
    }

    /// Starts `swarmd` and waits until it answers.
    pub fn start(&self) {
        self.launch();
        self.wait_ready();
    }

    /// Starts `swarmd` without waiting.
    pub fn launch(&self) {
        self.launch_with_failpoint("");
    }

    /// Starts a `swarmd` that kills itself at a failpoint, named as in `SWARMD_DIE_AT`; at none if `step` is
    /// empty.
    pub fn launch_with_failpoint(&self, step: &str) {
        let failpoint = if step.is_empty() { &[][..] } else { &[("SWARMD_DIE_AT", step)] };
        self.launch_with_env(failpoint);
    }

    /// Starts a `swarmd` whose `PATH` is this folder alone.
    pub fn launch_with_path(&self, programs: &Path) {
        self.launch_with_env(&[("PATH", &programs.display().to_string())]);
    }

    /// Starts a `swarmd` whose clock is off by `offset`, in the syntax of faketime: `+365d`.
    pub fn launch_with_clock(&self, offset: &str) {
        let library = run("sh", &["-c", "ls /usr/lib/*/faketime/libfaketime.so.1"]).ok();
        let clock = [("LD_PRELOAD", library.as_str()), ("FAKETIME", offset)];
        self.launch_with_env(&[&clock[..], &[("FAKETIME_DONT_FAKE_MONOTONIC", "1")]].concat());
    }

    /// Starts a `swarmd` with the usual arguments and these.
    pub fn launch_with_more(&self, arguments: &[&str]) {
        let mut command = self.usual_command();
        command.args(arguments);
        self.spawn(command);
    }

    /// Starts a `swarmd` with these variables in its environment.
    pub fn launch_with_env(&self, environment: &[(&str, &str)]) {
        let mut command = self.usual_command();
        command.envs(environment.iter().copied());
        self.spawn(command);
    }

    /// Starts a copy of `swarmd`, which looks like an upgrade.
    pub fn launch_copy(&self) {
        let folder = self.folder.join("bin").display().to_string();
        run("install", &["-Dt", &folder, &program("swarmd"), &program("swarm-logger")]).ok();
        let mut command = self.command(&format!("{folder}/swarmd"));
        command.args(self.usual_arguments());
        self.spawn(command);
    }

    fn usual_command(&self) -> Command {
        let mut command = self.command(&program("swarmd"));
        command.args(self.usual_arguments());
        command
    }

    fn usual_arguments(&self) -> Vec<String> {
        let (data, exec) = (self.data_root().display().to_string(), self.exec_root().display().to_string());
        let cgroup = format!("/{}", self.cgroup());
        let arguments = [
            &["--data-root", &data, "--exec-root", &exec, "--cgroup-parent", &cgroup][..],
            &["--host", &self.socket(), "--hostname", &self.name, "--log-level", "debug"],
            &["--insecure-registry", registry::ADDRESS],
        ];
        arguments.concat().into_iter().map(Into::into).collect()
    }

    /// Starts `swarmd` with its default log level and registries, without waiting.
    pub fn launch_with_defaults(&self) {
        self.launch_with_defaults_and(&[]);
    }

    /// Like `launch_with_defaults`, with more arguments.
    pub fn launch_with_defaults_and(&self, more: &[&str]) {
        let (data, exec) = (self.data_root().display().to_string(), self.exec_root().display().to_string());
        let cgroup = format!("/{}", self.cgroup());
        let places = ["--data-root", &data, "--exec-root", &exec, "--cgroup-parent", &cgroup];
        self.launch_with(
            &[&places[..], &["--host", &self.socket(), "--hostname", &self.name], more].concat(),
        );
    }

    /// Starts `swarmd` with exactly these arguments.
    pub fn launch_with(&self, arguments: &[&str]) {
        let mut command = self.command(&program("swarmd"));
        command.args(arguments);
        self.spawn(command);
    }

    fn spawn(&self, mut command: Command) {
        let mut daemon = self.daemon();
        assert!(daemon.is_none(), "swarmd of {} runs already", self.name);
        // The plugins of the machine are not those of the lab.
        if command.get_envs().all(|(name, _)| name != "SWARMD_PLUGIN_PATH") {
            command.env("SWARMD_PLUGIN_PATH", self.folder.join("plugins"));
        }
        *daemon = Some(start_logged(&mut command, &self.log_file("swarmd.log")));
    }

    /// Waits until `swarmd` answers.
    #[track_caller]
    pub fn wait_ready(&self) {
        wait(&format!("swarmd of {} to answer", self.name), READY, || {
            self.assert_alive();
            let answer = self.sh("swarmctl info");
            if answer.succeeded() { Ok(()) } else { Err(answer) }
        });
    }

    /// Fails the story if the daemon has ended: the end of its log explains more than a timeout.
    #[track_caller]
    fn assert_alive(&self) {
        let ended = self.daemon().as_mut().and_then(|daemon| daemon.try_wait().ok().flatten());
        if let Some(status) = ended {
            let log = self.read_log();
            let last: Vec<_> = log.lines().rev().take(5).collect();
            let last: Vec<_> = last.into_iter().rev().collect();
            panic!("swarmd of {} ended with {status}:\n{}", self.name, last.join("\n"));
        }
    }

    /// Returns whether the story has started a `swarmd` here and not stopped it.
    pub(crate) fn is_started(&self) -> bool {
        self.daemon().is_some()
    }

    /// Returns the process id of `swarmd`, which must run.
    #[track_caller]
    pub fn pid(&self) -> i32 {
        let daemon = self.daemon();
        daemon.as_ref().unwrap_or_else(|| panic!("swarmd of {} does not run", self.name)).id() as i32
    }

    /// Kills `swarmd` with SIGKILL. Tasks and containerd keep running.
    pub fn kill(&self) {
        self.stop(Signal::SIGKILL);
    }

    /// Sends SIGTERM to `swarmd` and waits until it has ended.
    #[track_caller]
    pub fn terminate(&self) -> ExitStatus {
        self.stop(Signal::SIGTERM)
    }

    #[track_caller]
    fn stop(&self, signal: Signal) -> ExitStatus {
        let daemon = self.daemon().take();
        let mut daemon = daemon.unwrap_or_else(|| panic!("swarmd of {} does not run", self.name));
        let pid = Pid::from_raw(daemon.id() as i32);
        kill(pid, signal).unwrap_or_else(|error| panic!("cannot signal swarmd of {}: {error}", self.name));
        self.reap(&mut daemon)
    }

    /// Returns whether `swarmd` has ended by itself. The host counts it as started until `wait_exit` is
    /// called.
    pub fn has_exited(&self) -> bool {
        self.daemon().as_mut().is_some_and(|daemon| daemon.try_wait().is_ok_and(|status| status.is_some()))
    }

    /// Waits until `swarmd` ends by itself.
    #[track_caller]
    pub fn wait_exit(&self) -> ExitStatus {
        wait("swarmd to exit by itself", EXIT, || self.has_exited().then_some(()).ok_or("it runs"));

        let daemon = self.daemon().take();
        let mut daemon = daemon.unwrap_or_else(|| panic!("swarmd of {} does not run", self.name));
        self.reap(&mut daemon)
    }

    #[track_caller]
    fn reap(&self, daemon: &mut Child) -> ExitStatus {
        wait(&format!("swarmd of {} to end", self.name), READY, || match daemon.try_wait() {
            Ok(Some(status)) => Ok(status),
            Ok(None) => Err(format!("process {} runs", daemon.id())),
            Err(error) => Err(error.to_string()),
        })
    }

    /// Suspends `swarmd` until `resume`, as if the machine hung.
    pub fn freeze(&self) {
        kill(Pid::from_raw(self.pid()), Signal::SIGSTOP)
            .unwrap_or_else(|error| panic!("cannot stop swarmd: {error}"));

        // Until a thread has handled the signal, the others may still take a request that they will never answer.
        wait("all threads of swarmd to stop", READY, || {
            is_stopped(self.pid()).then_some(()).ok_or("some still run")
        });
    }

    pub fn resume(&self) {
        kill(Pid::from_raw(self.pid()), Signal::SIGCONT)
            .unwrap_or_else(|error| panic!("cannot resume swarmd: {error}"));
    }

    /// Cuts the host off from the network silently: its link stays up, but no packet passes.
    pub fn disconnect(&self) {
        run_in_netns(&self.paths.bridge_netns(), "ip", &["link", "set", &self.name, "nomaster"]).ok();
    }

    /// Reconnects a host after `disconnect`.
    pub fn reconnect(&self) {
        run_in_netns(&self.paths.bridge_netns(), "ip", &["link", "set", &self.name, "master", "br0"]).ok();
    }

    /// Limits the host's incoming traffic to `rate`, in the syntax of `tc`, such as `16mbit`.
    pub fn throttle(&self, rate: &str) {
        let limit = ["root", "tbf", "rate", rate, "burst", "64k", "latency", "400ms"];
        let port = ["qdisc", "replace", "dev", &self.name];
        run_in_netns(&self.paths.bridge_netns(), "tc", &[&port[..], &limit].concat()).ok();
    }

    /// Cuts the host's power: every process ends at once, and everything but the disk is lost.
    pub fn power_off(&self) {
        if let Some(mut daemon) = self.daemon().take() {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
        clean::kill(&self.cgroup(), &self.folder);
        clean::unmount_below(&self.folder);
        *self.mounts.lock() = None;
        self.remove_network();
        let _ = fs::remove_dir_all(self.exec_root());
    }

    /// Boots the host after `power_off`, with `swarmd` not yet started.
    pub fn power_on(&self) {
        if self.paths.srv == Srv::PerHost {
            let mounts = MountNamespace::create(&self.srv());
            let mounts =
                mounts.unwrap_or_else(|error| panic!("cannot give {} its own /srv: {error}", self.name));
            *self.mounts.lock() = Some(Arc::new(mounts));
        }
        run("ip", &["netns", "add", &self.netns_name()]).ok();
        self.attach_to_bridge();
    }

    /// Returns the state in the kernel that networks and tasks leave on this host, one line for each object,
    /// to compare before and after.
    pub fn kernel_state(&self) -> std::collections::BTreeSet<String> {
        self.with_mounts(|| state::kernel_state(&self.netns(), &self.folder, &self.cgroup()))
    }

    /// Returns what containers leave on this host beside the kernel's networking, one line for each object.
    pub fn container_state(&self) -> std::collections::BTreeSet<String> {
        state::container_state(&self.folder, &self.cgroup())
    }

    /// Returns the ids of this host's processes with the name `program`.
    pub fn processes(&self, program: &str) -> Vec<i32> {
        find_processes(program, &format!("{}/", self.folder.display()))
    }

    /// Returns the paths of the network namespaces of tasks and overlay networks on this host.
    pub fn namespaces(&self) -> Vec<PathBuf> {
        self.with_mounts(|| state::namespaces(&self.folder))
    }

    /// Runs a program on this host until the result is dropped. Its output is among the host's logs.
    pub fn start_program(&self, program: &str, arguments: &[&str]) -> Background {
        Background(start_logged(
            self.command(program).args(arguments),
            &self.log_file(&format!("{program}.log")),
        ))
    }

    /// Returns the log of `swarmd`.
    pub fn read_log(&self) -> String {
        fs::read_to_string(self.log_file("swarmd.log")).unwrap_or_default()
    }

    /// Returns the files of `swarmd` on this host that contain `text`. Images and containers are left out.
    pub fn files_containing(&self, text: &str) -> Vec<String> {
        let folder = self.folder.display().to_string();
        let found =
            run("grep", &["-rlaF", "--exclude-dir=io.containerd*", "--exclude=*.log", "--", text, &folder]);
        found.stdout.lines().map(str::to_owned).collect()
    }

    pub(crate) fn describe(&self) -> String {
        if !Path::new(&self.netns()).exists() {
            return "The host is powered off.".into();
        }
        let views = ["node ls", "service ls", "task ls --format json", "info"];
        let views =
            views.map(|view| self.sh_within(Duration::from_secs(5), &format!("swarmctl {view}")).to_string());
        let kernel = self.with_mounts(|| state::describe(&self.netns(), &self.folder, &self.cgroup()));
        format!("{}\n{kernel}", views.join("\n"))
    }

    fn daemon(&self) -> MutexGuard<'_, Option<Child>> {
        self.daemon.lock()
    }
}

impl Drop for Host {
    /// Reaps the daemon; the lab removes everything else.
    fn drop(&mut self) {
        if let Some(mut daemon) = self.daemon().take() {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
    }
}
