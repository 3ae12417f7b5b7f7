//! An overlay on top of the WireGuard device.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use ethernet::wireguard::PORT;
use netdriver::wireguard::{Device, Peer, Peers, Status, Wireguard};
use tokio::task::JoinSet;

use crate::closed::frames::Frame;
use crate::closed::outsiders::{Sender, Target, add_sandboxes};
use crate::lab::*;

const TUNNEL_ADDRESSES: [Ipv4Addr; 2] = [Ipv4Addr::new(169, 254, 64, 1), Ipv4Addr::new(169, 254, 64, 2)];
const MTU: u32 = 1420;
/// Long enough for a few handshakes in a slow guest.
const TIMEOUT: Duration = Duration::from_secs(60);

fn wireguard(host: &Host) -> &Wireguard {
    host.driver.wireguard.as_ref().expect("the kernel has WireGuard")
}

async fn wait_status(host: &Host, condition: impl Fn(&Status) -> bool) -> Status {
    let mut status = wireguard(host).status();
    let reached = status.wait_for(|status| status.as_ref().is_some_and(&condition));
    let Ok(reached) = tokio::time::timeout(TIMEOUT, reached).await else {
        panic!("the status is still {:?}", *wireguard(host).status().borrow());
    };
    reached.unwrap().clone().unwrap()
}

/// Connects two hosts, and makes their tunnel addresses their VTEPs. Nothing maintains the paths afterwards.
async fn connect(hosts: &mut [Host]) {
    let mut maintenance = JoinSet::new();
    let mut peers = Vec::new();
    for (host, address) in hosts.iter().zip(TUNNEL_ADDRESSES) {
        wireguard(host)
            .set_device(Some(Device { address, local: host.vtep, vxlan_port: 4789 }))
            .await
            .unwrap();
        wireguard(host).set_peers(Peers { mtu: MTU, ..Peers::default() }).await;
        let driver = host.driver.clone();
        maintenance.spawn(async move { driver.wireguard.as_ref().unwrap().maintain().await });

        let key = wait_status(host, |status| status.public_key.is_some()).await.public_key.unwrap();
        let endpoints = vec![SocketAddr::new(host.vtep, PORT)];
        peers.push((address, Peer { key, endpoints, ..Peer::default() }));
    }

    for (host, other) in hosts.iter().zip(peers.into_iter().rev()) {
        wireguard(host).set_peers(Peers { mtu: MTU, is_relay: false, by_address: [other].into() }).await;
    }
    for (host, address) in hosts.iter_mut().zip(TUNNEL_ADDRESSES) {
        wait_status(host, |status| status.direct.len() == 1).await;
        host.vtep = address.into();
    }
    maintenance.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with WireGuard: see guest"]
async fn the_tunnel_carries_only_overlays_and_outlives_the_driver() {
    let (mut hosts, _switch) = hosts(2).await;
    connect(&mut hosts).await;
    for (host, desired) in hosts.iter().zip(joined(&hosts, "red", 9)) {
        ensure_all(host, &desired).await;
    }
    assert!(succeeded(&hosts[0].in_sandbox("t0", "ip link show eth0")).contains("mtu 1370"));

    let device = wireguard(&hosts[0]).device().await;
    hosts[0].restart().await;
    wireguard(&hosts[0]).set_device(device).await.unwrap();

    // The tunnel keeps packets in order, so the datagram would arrive before the full-sized ping.
    let program = hosts[1].bind_udp("0.0.0.0:7000");
    hosts[0].bind_udp("0.0.0.0:0").send_to(b"?", (TUNNEL_ADDRESSES[1], 7000)).unwrap();
    succeeded(&hosts[0].in_sandbox("t0", "ping -c 1 -w 60 -M do -s 1342 10.9.0.11"));
    program.set_nonblocking(true).unwrap();
    assert!(program.recv(&mut [0]).is_err(), "a peer has reached a program of the host");

    wireguard(&hosts[0]).set_device(None).await.unwrap();
    let left = succeeded(&hosts[0].inside("ip link")) + &succeeded(&hosts[0].inside("nft list tables"));
    assert!(!left.contains("swarm_wg") && !left.contains("swarmd_wireguard"), "{left}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with WireGuard: see guest"]
async fn only_vxlan_devices_get_a_frame_through_the_tunnel() {
    let (mut hosts, _switch) = hosts(3).await;
    let below = hosts[0].vtep;
    connect(&mut hosts[..2]).await;
    let mut desired = joined(&hosts[..2], "red", 9);
    add_sandboxes(&mut desired[1], &hosts[1], 2);
    ensure_all(&hosts[0], &desired[0]).await;
    ensure_all(&hosts[1], &desired[1]).await;

    let target = Target::new((&hosts[0], "t0"), (&hosts[1], "t1"), 9);
    let mut senders = Sender::all_on(&hosts[1], "a node");
    senders.push(Sender::program(&hosts[2], "stranger"));
    let frames = Vec::from_iter(Frame::all(9));
    let from_all = || {
        for node in [below, hosts[0].vtep] {
            senders.iter().for_each(|sender| sender.send_frames(node, &frames));
        }
        Vec::from_iter(target.senders())
    };
    assert_eq!(from_all(), [""; 0]);

    succeeded(&hosts[1].inside("nft delete table inet swarmd_data_path"));
    assert_eq!(from_all(), ["user on a node"], "the frames are valid");
}
