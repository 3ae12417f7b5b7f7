//! The steps that stories about the traffic of single tasks share.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use e2e::{Host, Lab, Output, TIMEOUT, TaskProcess, wait};

/// A connection that is not answered within this time counts as dropped.
pub const SILENCE: Duration = Duration::from_millis(700);

pub fn create(lab: &Lab, name: &str, node: &str, flags: &str) -> TaskProcess {
    lab.host(1)
        .sh(&format!(
            "swarmctl service create -d --name {name} --constraint node.hostname=={node} {flags} $IMG"
        ))
        .ok();
    lab.enter(&lab.host(1).wait_running(name, 1)[0])
}

#[track_caller]
pub fn wait_until(what: &str, holds: impl Fn() -> bool) {
    wait(what, TIMEOUT, || holds().then_some(()).ok_or("not yet"));
}

/// The addresses of the first interface, IPv4 first.
pub fn addresses(task: TaskProcess) -> Vec<IpAddr> {
    addresses_on(task, "eth0")
}

pub fn addresses_on(task: TaskProcess, interface: &str) -> Vec<IpAddr> {
    let script = format!("ip -j addr show {interface} | jq -r '.[0].addr_info[].local'");
    let listed = task.net("sh", &["-c", &script]).ok();
    listed.lines().map(|line| line.parse().unwrap()).collect()
}

pub fn bind(task: TaskProcess, address: IpAddr, port: u16) -> UdpSocket {
    let socket = task.in_netns(|| UdpSocket::bind((address, port))).unwrap();
    socket.set_read_timeout(Some(SILENCE)).unwrap();
    socket
}

/// A swarm with one manager, whose nodes serve [`metrics`].
pub fn observed_swarm(story: &str, hosts: u8) -> Lab {
    let lab = Lab::new(story, hosts);
    lab.hosts().iter().for_each(launch_observed);
    lab.form(1, "");
    lab
}

pub fn launch_observed(host: &Host) {
    host.launch_with_more(&["--metrics-addr", "127.0.0.1:9323"]);
}

pub fn metrics(host: &Host) -> Output {
    host.sh("curl -fsS --noproxy '*' 127.0.0.1:9323/metrics")
}
