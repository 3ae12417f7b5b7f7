//! Hosts that are network namespaces on one bridge, each with its own driver. Needs root, `ip`, `nft` and `ping`.

use std::fs::File;
use std::net::{IpAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ethernet::mac_for;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use ipnet::IpNet;
use netdriver::{
    Attachment, Config, Desired, HostChange, Netdriver, NetworkKey, Overlay, Peer, PeerKey, Report, Sandbox,
    SandboxKey, Scope, Subject, Subnet,
};
use nix::sched::{CloneFlags, setns};

use crate::pings::Pings;

/// The lab's addresses that stand for a cloud's metadata service.
pub const METADATA: [&str; 2] = ["192.168.77.253", "fd77::253"];

static NEXT: AtomicU32 = AtomicU32::new(0);

pub struct Host {
    pub netns: String,
    pub vtep: IpAddr,
    pub driver: Arc<Netdriver>,
    dir: tempfile::TempDir,
}

/// Runs a program and returns its output; it must succeed.
pub fn run(program: &str, arguments: &[&str]) -> String {
    let output = try_run(program, arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {stderr}");
    String::from_utf8(output.stdout).unwrap()
}

pub fn try_run(program: &str, arguments: &[&str]) -> Output {
    Command::new(program).args(arguments).output().unwrap_or_else(|e| panic!("{program}: {e}"))
}

pub fn ip(arguments: &str) -> String {
    run("ip", &arguments.split_whitespace().collect::<Vec<_>>())
}

/// Creates hosts on one underlay with IPv4 and IPv6. The underlay is a bridge in its own namespace.
pub async fn hosts(count: u8) -> (Vec<Host>, Switch) {
    let switch = Switch::new();
    let mut hosts = Vec::new();
    for number in 1..=count {
        hosts.push(switch.host(number).await);
    }
    (hosts, switch)
}

/// The bridge that joins the hosts.
pub struct Switch {
    pub netns: String,
}

impl Switch {
    fn new() -> Self {
        let netns = format!("nd-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        ip(&format!("netns add {netns}"));
        ip(&format!("-n {netns} link add sw type bridge mcast_snooping 0"));
        ip(&format!("-n {netns} addr add 192.168.77.254/24 dev sw"));
        ip(&format!("-n {netns} link set sw up"));
        Self { netns }
    }

    async fn host(&self, number: u8) -> Host {
        let netns = format!("{}-h{number}", self.netns);
        let switch = &self.netns;
        ip(&format!("netns add {netns}"));
        ip(&format!("-n {netns} link set lo up"));
        ip(&format!("-n {netns} link add up0 type veth peer name h{number} netns {switch}"));
        ip(&format!("-n {switch} link set h{number} master sw up"));
        ip(&format!("-n {netns} addr add 192.168.77.{number}/24 dev up0"));
        ip(&format!("-n {netns} addr add fd77::{number}/64 dev up0 nodad"));
        ip(&format!("-n {netns} link set up0 up"));
        // The carrier comes a moment later, and tests must not take that for a change by the driver.
        wait_until("a carrier", || ip(&format!("-n {netns} -br link show up0")).contains("LOWER_UP")).await;
        let dir = tempfile::Builder::new().prefix("nd-").tempdir().unwrap();
        let driver = Arc::new(open(&netns, dir.path().join("netns")).await);
        Host { netns, vtep: format!("192.168.77.{number}").parse().unwrap(), driver, dir }
    }

    /// Runs a program in the namespace of the underlay.
    pub fn inside(&self, line: &str) -> Output {
        nsenter(&format!("/run/netns/{}", self.netns), line)
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        try_run("ip", &["netns", "del", &self.netns]);
    }
}

async fn open(netns: &str, dir: PathBuf) -> Netdriver {
    let config = Config {
        host_netns: Some(format!("/run/netns/{netns}").into()),
        metadata_addresses: METADATA.map(|address| address.parse().unwrap()).into(),
        ..Config::new(dir)
    };
    Netdriver::open(config).await.unwrap()
}

fn nsenter(path: &str, line: &str) -> Output {
    let mut arguments = vec![format!("--net={path}")];
    arguments.extend(line.split_whitespace().map(str::to_owned));
    try_run("nsenter", &arguments.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Starts `work` on a thread that enters a network namespace. The test itself stays outside.
fn spawn_in_netns<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let namespace = File::open(path).unwrap();
    std::thread::spawn(move || {
        setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
        work()
    })
}

pub fn succeeded(output: &Output) -> String {
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{stdout}{stderr}");
    stdout.into_owned()
}

impl Host {
    pub fn dir(&self) -> PathBuf {
        self.dir.path().join("netns")
    }

    /// Opens another driver with the same state, as after a restart of the process.
    pub async fn restart(&mut self) {
        self.driver = Arc::new(open(&self.netns, self.dir()).await);
    }

    /// Runs a program in the host's namespace.
    pub fn inside(&self, line: &str) -> Output {
        nsenter(&format!("/run/netns/{}", self.netns), line)
    }

    /// Binds a UDP socket of the test to an address of the host.
    pub fn bind_udp(&self, address: &'static str) -> UdpSocket {
        self.run_inside(move || UdpSocket::bind(address).unwrap())
    }

    /// Runs `work` in the namespace of the host.
    pub fn run_inside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        spawn_in_netns(Path::new(&format!("/run/netns/{}", self.netns)), work).join().unwrap()
    }

    pub fn in_sandbox(&self, key: &str, line: &str) -> Output {
        nsenter(&self.driver.namespaces.sandbox_path(&key.into()).to_string_lossy(), line)
    }

    /// Runs `work` in the namespace of a sandbox.
    pub fn run_in_sandbox<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        self.spawn_in_sandbox(key, work).join().unwrap()
    }

    /// Starts `work` in the namespace of a sandbox.
    pub fn spawn_in_sandbox<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        spawn_in_netns(&self.driver.namespaces.sandbox_path(&key.into()), work)
    }

    pub fn in_network(&self, key: &str, line: &str) -> Output {
        nsenter(&self.dir().join(format!("n-{key}")).to_string_lossy(), line)
    }

    /// Returns whether one of two pings is answered. With `-A`, the second follows the first answer at once.
    pub fn ping(&self, sandbox: &str, target: &str) -> bool {
        self.in_sandbox(sandbox, &format!("ping -A -c 2 -i 0.1 -W 1 {target}")).status.success()
    }

    pub fn start_pings(&self, key: &str, target: &str) -> Pings {
        Pings::start(&self.driver.namespaces.sandbox_path(&key.into()), target)
    }

    /// The state of the host in which a driver may leave something.
    pub fn traces(&self) -> String {
        let mut files: Vec<_> =
            std::fs::read_dir(self.dir()).unwrap().map(|f| f.unwrap().file_name()).collect();
        files.sort();
        let links = succeeded(&self.inside("ip -br link"));
        let rules = succeeded(&self.inside("nft list ruleset"));
        let sockets = succeeded(&self.inside("ss -Huan"));
        format!("{links}{rules}{sockets}{files:?}")
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The namespaces in the directory are unmounted before the directory itself.
        let dir = self.dir();
        for entry in std::fs::read_dir(&dir).into_iter().flatten().flatten() {
            while try_run("umount", &["-l", &entry.path().to_string_lossy()]).status.success() {}
        }
        try_run("umount", &["-l", &dir.to_string_lossy()]);
        try_run("ip", &["netns", "del", &self.netns]);
    }
}

/// A network on one host. Its subnets follow from the VNI: 10.<vni>.0.0/16 and fd00:<vni>::/64.
pub fn overlay(vni: u8, local: IpAddr) -> Overlay {
    Overlay {
        vni: u32::from(vni),
        port: 4789,
        local,
        advertised: None,
        subnets: vec![
            Subnet {
                net: net(&format!("10.{vni}.0.0/16")),
                gateway: format!("10.{vni}.0.1").parse().unwrap(),
            },
            Subnet {
                net: net(&format!("fd00:{vni}::/64")),
                gateway: format!("fd00:{vni}::1").parse().unwrap(),
            },
        ],
        mtu: None,
        internal: false,
        encryption: None,
        peers: Default::default(),
        services: Default::default(),
        ingress: false,
        multicast: false,
        floating_addresses: false,
        policy: None,
    }
}

pub fn net(text: &str) -> IpNet {
    text.parse().unwrap()
}

/// The addresses of endpoint `number` in the network `vni`.
pub fn addresses(vni: u8, number: u16) -> Vec<IpNet> {
    let [high, low] = number.to_be_bytes();
    vec![net(&format!("10.{vni}.{high}.{low}/16")), net(&format!("fd00:{vni}::{number}/64"))]
}

pub fn attachment(network: &str, vni: u8, number: u16) -> Attachment {
    let addresses = addresses(vni, number);
    Attachment { network: network.into(), mac: mac_for(addresses[0].addr()), addresses, subnets: Vec::new() }
}

pub fn peer(vni: u8, number: u16, vtep: IpAddr) -> (PeerKey, Arc<Peer>) {
    let addresses: Vec<IpAddr> = addresses(vni, number).iter().map(|net| net.addr()).collect();
    (
        PeerKey::new(format!("e{number}")),
        Arc::new(Peer { mac: mac_for(addresses[0]), addresses, vtep, sources: Vec::new() }),
    )
}

/// The desired state of each host: one network with one sandbox. The sandbox of host `i` is endpoint `10 + i`.
pub fn joined(hosts: &[Host], network: &str, vni: u8) -> Vec<Desired> {
    let endpoint = |i: usize| 10 + u16::try_from(i).unwrap();
    let mut all = Vec::new();
    for (i, host) in hosts.iter().enumerate() {
        let mut overlay = overlay(vni, host.vtep);
        overlay.peers =
            hosts.iter().enumerate().map(|(j, peer_host)| peer(vni, endpoint(j), peer_host.vtep)).collect();
        let sandbox = Sandbox {
            attachments: vec![attachment(network, vni, endpoint(i))],
            outbound: false,
            resolver: false,
            host_ports: Vec::new(),
            ingress: None,
            local: None,
            egress: Default::default(),
            reaches_metadata: false,
        };
        all.push(Desired {
            networks: [(NetworkKey::new(network), overlay.into())].into(),
            sandboxes: [(SandboxKey::new(format!("t{i}")), sandbox)].into(),
            mesh: Default::default(),
            local: Default::default(),
        });
    }
    all
}

/// Applies `desired` to the whole host, without errors, and returns the changes.
pub async fn ensure_all(host: &Host, desired: &Desired) -> Vec<String> {
    ensure(host, desired, Scope::All).await
}

pub async fn ensure(host: &Host, desired: &Desired, scope: Scope) -> Vec<String> {
    let report = host.driver.ensure(desired, scope).await;
    assert!(report.errors.is_empty(), "{:?}", report.errors);
    report.changes.iter().map(ToString::to_string).collect()
}

/// Waits until the kernel reports such a change of a host, for at most ten seconds.
pub async fn wait_reported(reports: &mut BoxStream<'static, HostChange>, wanted: HostChange) {
    let reported = async { while reports.next().await.expect("the socket works") != wanted {} };
    let in_time = tokio::time::timeout(Duration::from_secs(10), reported).await;
    assert!(in_time.is_ok(), "not reported within ten seconds: {wanted:?}");
}

/// Restores the host's rules with each report of a change, until one of them was missing. Returns the changes.
pub async fn restore(host: &Host, reports: &mut BoxStream<'static, HostChange>) -> Vec<String> {
    loop {
        wait_reported(reports, HostChange::Rules).await;
        let report = host.driver.restore_rules().await;
        assert!(report.errors.is_empty(), "{:?}", report.errors);
        if !report.changes.is_empty() {
            return report.changes.iter().map(ToString::to_string).collect();
        }
    }
}

/// The error of a sandbox, if it has one.
pub fn sandbox_error<'a>(report: &'a Report, key: &str) -> Option<&'a netdriver::Error> {
    let subject = Subject::Sandbox(key.into());
    report.errors.iter().find(|(of, _)| *of == subject).map(|(_, error)| error)
}

/// Waits until `condition` holds, for at most ten seconds.
pub async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !condition() {
        assert!(Instant::now() < deadline, "not within ten seconds: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub fn overlays(desired: &mut Desired) -> impl Iterator<Item = &mut Overlay> {
    desired.networks.values_mut().filter_map(as_overlay)
}

pub fn overlay_mut<'a>(desired: &'a mut Desired, key: &str) -> &'a mut Overlay {
    desired.networks.get_mut(&key.into()).and_then(as_overlay).unwrap()
}

fn as_overlay(network: &mut netdriver::Network) -> Option<&mut Overlay> {
    if let netdriver::Network::Overlay(overlay) = network { Some(overlay) } else { None }
}
