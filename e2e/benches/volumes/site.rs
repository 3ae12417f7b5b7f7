//! Two nodes, of which the first has the service `app` and its volume `data`, and the second also serves SSH.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use e2e::disk::DataDisk;
use e2e::{Background, Host, Lab, wait, wait_precisely};

pub const LONG: Duration = Duration::from_secs(1200);

/// The case whose nodes keep their data on a file system with reflinks.
pub const ON_XFS: &str = "xfs";

/// rsync's destination on the second node.
pub const RSYNC_COPY: &str = "/srv/copy";

const METRICS: &str = "127.0.0.1:9323";

/// A copy reads a file again if it was written within this time.
const SETTLING_TIME: Duration = Duration::from_secs(3);

pub struct Site {
    _sshd: Option<Background>,
    pub lab: Lab,
}

impl Site {
    pub fn new(case: &str) -> Self {
        let name = format!("bench volumes, {case}");
        let is_on_xfs = case == ON_XFS;
        let lab = if is_on_xfs { lab_on_xfs(&name) } else { Lab::with_own_folders(&name, 2) };
        let sshd = (!is_on_xfs).then(|| lab.host(2).serve_ssh());
        for host in lab.hosts() {
            host.launch_with_defaults_and(&["--metrics-addr", METRICS, "--insecure-registry", "0.0.0.0/0"]);
        }
        lab.form(1, "");
        Self { _sshd: sshd, lab }
    }

    pub fn source(&self) -> &Host {
        self.lab.host(1)
    }

    pub fn target(&self) -> &Host {
        self.lab.host(2)
    }

    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        self.source().sh_within(LONG, script).ok()
    }

    pub fn create_service(&self, mount_point: &str, arguments: &str) {
        let mount = format!("src=data,dst={mount_point}");
        self.start_on_source(&format!(
            "swarmctl service create --detach --name app --mount {mount} {arguments}"
        ));
        self.sh("swarmctl volume place data h1");
    }

    /// Runs a command that starts the service's task, and keeps the task off the second node.
    pub fn start_on_source(&self, command: &str) {
        self.sh(&format!("swarmctl node update --availability pause h2; {command}"));
        self.source().wait_running_within(LONG, "app", 1);
        self.sh("swarmctl node update --availability active h2");
    }

    pub fn create_idle_service(&self) {
        self.create_service("/data", "--stop-grace-period 0s $IMG");
    }

    pub fn data(&self) -> PathBuf {
        self.source().data_root().join("volumes/data/_data")
    }

    /// Makes new data like old data: it is on the disk, and was not written a moment ago.
    pub fn settle(&self) {
        self.sh("sync");
        std::thread::sleep(SETTLING_TIME);
    }

    pub fn move_volume(&self) {
        self.sh("swarmctl volume move data h2");
    }

    pub fn wait_for_standby(&self) {
        wait("the first refresh", LONG, || self.standby_age());
    }

    /// The last refresh must be more than a second ago. Further ones follow each second.
    pub fn refresh_now(&self) {
        let called = Instant::now();
        self.sh("swarmctl volume update --every 1s data");
        self.wait_for_writes_before(called);
    }

    pub fn wait_for_refresh(&self) {
        self.wait_for_writes_before(Instant::now());
    }

    fn wait_for_writes_before(&self, instant: Instant) {
        wait_precisely("a refresh", LONG, || {
            let waited = instant.elapsed().as_secs_f64();
            if self.standby_age()? < waited { Ok(()) } else { Err("the standby is older") }
        });
    }

    fn standby_age(&self) -> Result<f64, &'static str> {
        self.metric("swarm_volume_standby_age_seconds").ok_or("there is no standby")
    }

    /// Ends with a sync, because a move also leaves its copy on the disk.
    pub fn rsync(&self, options: &str) {
        let lab = self.lab.folder().display();
        let ssh = format!("ssh -F none -o BatchMode=yes -i {lab}/id -o UserKnownHostsFile={lab}/known_hosts");
        let destination = format!("root@{}:{RSYNC_COPY}", self.target().addr());
        self.sh(&format!("rsync -aHAXS {options} -e '{ssh}' {}/ {destination}", self.data().display()));
        self.target().sh_within(LONG, &format!("sync --file-system {RSYNC_COPY}")).ok();
    }

    /// Returns all traffic between the nodes during `work`, in both directions.
    pub fn traffic_mib(&self, work: impl FnOnce()) -> f64 {
        let bytes = || -> f64 {
            let counters = "ip -json -stats link show eth0 | jq '.[0].stats64 | .rx.bytes + .tx.bytes'";
            self.target().sh(counters).ok().trim().parse().expect("a counter is a number")
        };
        let before = bytes();
        work();
        (bytes() - before) / f64::from(1 << 20)
    }

    pub fn metric(&self, name: &str) -> Option<f64> {
        let metrics = self.sh(&format!("curl -fsS --noproxy '*' http://{METRICS}/metrics"));
        metrics.lines().find(|line| line.starts_with(name))?.rsplit(' ').next()?.parse().ok()
    }
}

/// Hosts with mounts of their own would not see the disks, so this lab cannot serve SSH.
fn lab_on_xfs(name: &str) -> Lab {
    let lab = Lab::new(name, 2);
    for host in lab.hosts() {
        DataDisk::attach_xfs(host);
    }
    lab
}
