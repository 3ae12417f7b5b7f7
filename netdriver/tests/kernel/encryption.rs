//! Encrypted networks on a kernel with ESP: no packet is sent or accepted in cleartext, and no change of keys loses a
//! packet.
//!
//! The tests run in a guest (`guest`).

mod interference;

use std::io::{BufRead, BufReader};
use std::net::IpAddr;
use std::process::{Child, Command, Stdio};

use crate::closed::frames::Frame;
use crate::closed::outsiders::{Sender, Target, add_sandboxes};
use crate::lab::*;
use netdriver::{Desired, Encryption, EncryptionPeer, Handover, HostChange, Incarnation, Scope, Secret};

const VNI: u8 = 9;

fn secret(generation: u64) -> Secret {
    Secret::new([u8::try_from(generation).unwrap(); 32])
}

/// Incarnation `start` of a host.
fn incarnation(vtep: IpAddr, start: u8) -> Incarnation {
    let IpAddr::V4(v4) = vtep else { return Incarnation([start; 16]) };
    Incarnation([v4.octets()[3] ^ (start << 4); 16])
}

/// An encryption with keys of these generations. All hosts are members, in their first incarnation.
fn encryption(hosts: &[Host], own: IpAddr, generations: &[u64], sending: u64) -> Encryption {
    Encryption {
        keys: generations.iter().map(|generation| (*generation, secret(*generation))).collect(),
        sending,
        incarnation: incarnation(own, 1),
        peers: hosts.iter().map(|host| (host.vtep, settled(incarnation(host.vtep, 1)))).collect(),
    }
}

fn settled(incarnation: Incarnation) -> EncryptionPeer {
    EncryptionPeer { incarnation, handover: Handover::Done }
}

fn encrypt(desired: &mut Desired, encryption: &Encryption) {
    overlays(desired).for_each(|overlay| overlay.encryption = Some(encryption.clone()));
}

fn encryption_of(desired: &mut Desired) -> &mut Encryption {
    overlays(desired).next().unwrap().encryption.as_mut().unwrap()
}

/// One encrypted network with one sandbox on each host.
fn encrypted(hosts: &[Host]) -> Vec<Desired> {
    let mut all = joined(hosts, "red", VNI);
    for (host, desired) in hosts.iter().zip(&mut all) {
        encrypt(desired, &encryption(hosts, host.vtep, &[1], 1));
    }
    all
}

async fn ensure_each(hosts: &[Host], desired: &[Desired]) {
    for (host, desired) in hosts.iter().zip(desired) {
        ensure_all(host, desired).await;
    }
}

/// Captures the packets of the underlay.
struct Capture {
    tcpdump: Child,
    file: tempfile::NamedTempFile,
}

impl Capture {
    fn start(switch: &Switch) -> Self {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut tcpdump = Command::new("nsenter")
            .arg(format!("--net=/run/netns/{}", switch.netns))
            .args(["tcpdump", "-i", "sw", "-nn", "-U", "--immediate-mode", "-Z", "root", "-w"])
            .arg(file.path())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut said = BufReader::new(tcpdump.stderr.as_mut().unwrap()).lines();
        assert!(said.any(|line| line.unwrap().contains("listening on")));
        Self { tcpdump, file }
    }

    /// The number of packets so far that match the filter.
    fn count(&self, filter: &str) -> usize {
        let path = self.file.path().to_string_lossy().into_owned();
        let output = try_run("tcpdump", &["-nn", "-r", &path, filter]);
        String::from_utf8(output.stdout).unwrap().lines().count()
    }

    /// Fails if there were packets of tunnels other than ESP.
    fn assert_esp_alone(&self) {
        assert!(self.count("ip proto 50 or ip6 proto 50") > 0, "no ESP was seen");
        assert_eq!(self.count("udp port 4789"), 0, "cleartext was seen");
        assert_eq!(self.count("ip[6:2] & 0x3fff != 0"), 0, "fragments were seen");
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        let _ = self.tcpdump.kill();
        let _ = self.tcpdump.wait();
    }
}

/// Lets a host send cleartext packets into the network, as the endpoint `as_endpoint`.
fn intrude(intruder: &Host, target: &Host, as_endpoint: u16, to_endpoint: u16) {
    let mac = |number: u16| ethernet::mac_for(addresses(VNI, number)[0].addr());
    let (local, remote) = (intruder.vtep, target.vtep);
    let (own, other) = (mac(as_endpoint), mac(to_endpoint));
    let script = format!(
        "ip link add intruder type vxlan id {VNI} local {local} dstport 4789 nolearning
         ip link set intruder address {own} up
         ip addr add 10.{VNI}.0.{as_endpoint}/16 dev intruder
         ip neigh add 10.{VNI}.0.{to_endpoint} lladdr {other} dev intruder nud permanent
         bridge fdb add {other} dev intruder dst {remote}"
    );
    succeeded(&in_shell(intruder, &script));
}

fn in_shell(host: &Host, script: &str) -> std::process::Output {
    let netns = format!("--net=/run/netns/{}", host.netns);
    try_run("nsenter", &[&netns, "sh", "-ec", script])
}

/// The number of frames that the network's VXLAN device on the host has accepted.
fn accepted_frames(host: &Host) -> u64 {
    let shown = succeeded(&host.in_network("red", "ip -j -s link show vx0"));
    let rest = shown.split_once(r#""rx":{"bytes":"#).unwrap().1;
    rest.split_once(r#""packets":"#).unwrap().1.split(',').next().unwrap().parse().unwrap()
}

/// The numbers of packets that the nftables table has dropped: incoming cleartext, incoming of another network,
/// outgoing cleartext.
fn dropped(host: &Host) -> [u64; 3] {
    let rules = succeeded(&host.inside("nft list table inet swarmd_encryption"));
    let chain = |name: &str| rules.split_once(&format!("chain {name}_{VNI}_4789")).unwrap().1.to_owned();
    let count = |chain: &str, reason: &str| {
        let line = chain.lines().find(|line| line.contains(reason)).unwrap().to_owned();
        line.split_once("packets ").unwrap().1.split(' ').next().unwrap().parse().unwrap()
    };
    let (arrive, leave) = (chain("arrive"), chain("leave"));
    [count(&arrive, "in cleartext"), count(&arrive, "of another network"), count(&leave, "in cleartext")]
}

fn inject(intruder: &Host, to_endpoint: u16) {
    intruder.inside(&format!("ping -c 5 -i 0.05 -W 1 10.{VNI}.0.{to_endpoint}"));
}

/// Returns whether the device of the underlay has the filter that drops cleartext packets.
fn has_device_filter(host: &Host) -> bool {
    succeeded(&host.inside("tc filter show dev up0 egress")).contains("pref 53")
}

fn ipsec_state(host: &Host) -> String {
    // Counters and times differ each time; keys and SPIs do not.
    succeeded(&host.inside("ip xfrm state")) + &succeeded(&host.inside("ip xfrm policy"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn the_underlay_carries_only_esp_and_full_packets_fit() {
    let (mut hosts, switch) = hosts(2).await;
    for v6 in [false, true] {
        if v6 {
            for (number, host) in hosts.iter_mut().enumerate() {
                host.vtep = format!("fd77::{}", number + 1).parse().unwrap();
            }
        }
        let desired = encrypted(&hosts);
        let capture = Capture::start(&switch);
        ensure_each(&hosts, &desired).await;
        assert!(hosts[0].ping("t0", "10.9.0.11") && hosts[1].ping("t1", "fd00:9::10"), "IPv6 underlay: {v6}");
        let most = if v6 { 1396 } else { 1416 };
        let link = succeeded(&hosts[0].in_sandbox("t0", "ip link show eth0"));
        assert!(link.contains(&format!("mtu {most}")), "{link}");
        let whole = format!("ping -c 1 -W 5 -M do -s {} 10.9.0.11", most - 28);
        succeeded(&hosts[0].in_sandbox("t0", &whole));
        capture.assert_esp_alone();
        let largest = if v6 { "ip6[4:2] = 1460" } else { "ip[2:2] = 1500" };
        assert!(capture.count(largest) >= 2, "a full inner packet makes a full outer one");
        assert_eq!([dropped(&hosts[0]), dropped(&hosts[1])], [[0; 3]; 2]);
        for (host, desired) in hosts.iter().zip(&desired) {
            assert_eq!(ensure(host, desired, Scope::All).await, [""; 0], "a second pass changes nothing");
        }
    }
}

/// As in a cloud, each host has only a private address, and all its packets pass a router that translates it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn esp_passes_one_to_one_nat() {
    let (mut hosts, switch) = hosts(2).await;
    let private: Vec<IpAddr> = hosts.iter().map(|host| host.vtep).collect();
    for line in [
        "sysctl -w net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.sw.send_redirects=0",
        "sysctl -ew net.bridge.bridge-nf-call-iptables=0",
        "nft add table ip cloud",
        "nft add chain ip cloud inbound { type nat hook prerouting priority dstnat ; }",
        "nft add chain ip cloud outbound { type nat hook postrouting priority srcnat ; }",
    ] {
        succeeded(&switch.inside(line));
    }
    for (number, host) in (1..).zip(&mut hosts) {
        let (private, public) = (host.vtep, IpAddr::from([198, 51, 100, number]));
        succeeded(
            &switch.inside(&format!("nft add rule ip cloud inbound ip daddr {public} dnat to {private}")),
        );
        succeeded(
            &switch.inside(&format!("nft add rule ip cloud outbound ip saddr {private} snat to {public}")),
        );
        succeeded(&host.inside("ip route add default via 192.168.77.254"));
        host.vtep = public;
    }
    let mut desired = encrypted(&hosts);
    for (desired, private) in desired.iter_mut().zip(private) {
        overlays(desired)
            .for_each(|overlay| (overlay.local, overlay.advertised) = (private, Some(overlay.local)));
    }
    let capture = Capture::start(&switch);
    ensure_each(&hosts, &desired).await;
    assert!(hosts[0].ping("t0", "10.9.0.11") && hosts[1].ping("t1", "fd00:9::10"));
    capture.assert_esp_alone();
    assert_eq!(ensure(&hosts[0], &desired[0], Scope::All).await, [""; 0], "a second pass changes nothing");
}

/// CVE-2023-28841: packets were sent in cleartext when there was no association for them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn no_packet_is_sent_in_cleartext() {
    let (hosts, switch) = hosts(2).await;
    let mut desired = encrypted(&hosts);
    encryption_of(&mut desired[0]).peers.clear();
    let capture = Capture::start(&switch);
    ensure_each(&hosts, &desired).await;
    assert!(!hosts[0].ping("t0", "10.9.0.11"));
    assert!(dropped(&hosts[0])[2] > 0, "there is no policy yet");
    succeeded(&hosts[0].inside("ping -c 1 192.168.77.2"));
    assert!(capture.count("icmp") > 0, "nothing is captured");
    assert_eq!(capture.count("udp port 4789"), 0);

    ensure_each(&hosts, &encrypted(&hosts)).await;
    assert!(hosts[0].ping("t0", "10.9.0.11"));
    succeeded(&hosts[0].inside("ip xfrm state flush"));
    assert!(!hosts[0].ping("t0", "10.9.0.11"), "there is a policy and no association");
    succeeded(&hosts[0].inside("ip xfrm policy flush"));
    assert!(!hosts[0].ping("t0", "10.9.0.11"), "all of IPsec is gone");
    assert_eq!(capture.count("udp port 4789"), 0);
}

/// CVE-2023-28840: incoming cleartext packets were accepted. CVE-2023-28842: also by a node without peers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn no_cleartext_packet_is_accepted() {
    let (hosts, _switch) = hosts(3).await;
    let [one, two, intruder] = [&hosts[0], &hosts[1], &hosts[2]];
    let mut alone = joined(&hosts[..1], "red", VNI).remove(0);
    encrypt(&mut alone, &encryption(&hosts[..1], one.vtep, &[1], 1));
    ensure_all(one, &alone).await;
    intrude(intruder, one, 66, 10);
    inject(intruder, 10);
    assert_eq!((accepted_frames(one), dropped(one)), (0, [5, 0, 0]), "alone");

    let desired = encrypted(&hosts[..2]);
    ensure_each(&hosts[..2], &desired).await;
    assert!(two.ping("t1", "10.9.0.10"));
    let before = (accepted_frames(one), dropped(one)[0]);
    inject(intruder, 10);
    assert_eq!((accepted_frames(one), dropped(one)[0]), (before.0, before.1 + 5), "with a peer");

    // Without the tables the same packets are accepted, so the test would notice them.
    succeeded(&one.inside("nft delete table inet swarmd_encryption"));
    succeeded(&one.inside("nft delete table inet swarmd_data_path"));
    inject(intruder, 10);
    assert_eq!(accepted_frames(one), before.0 + 5);
    let mended = ensure_all(one, &desired[0]).await;
    assert!(mended.contains(&"host: drop cleartext packets of 1 encrypted networks".into()), "{mended:?}");
    inject(intruder, 10);
    assert_eq!(accepted_frames(one), before.0 + 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn no_packet_is_accepted_from_another_networks_association() {
    let (hosts, switch) = hosts(3).await;
    let [one, intruder] = [&hosts[0], &hosts[2]];
    let mut desired = encrypted(&hosts[..2]);
    // The third host shares another encrypted network with the first.
    let mut blue = overlay(10, one.vtep);
    blue.encryption = Some(encryption(&hosts, one.vtep, &[5], 5));
    desired[0].networks.insert("blue".into(), blue.clone().into());
    blue.local = intruder.vtep;
    blue.encryption = Some(encryption(&hosts, intruder.vtep, &[5], 5));
    let theirs = Desired { networks: [("blue".into(), blue.into())].into(), ..Desired::default() };
    ensure_each(&hosts[..2], &desired).await;
    ensure_all(intruder, &theirs).await;

    intrude(intruder, one, 66, 10);
    let lead_through_blue = format!(
        "nft add table ip intruder
         nft 'add chain ip intruder output {{ type route hook output priority mangle; }}'
         nft 'add rule ip intruder output udp dport 4789 @th,96,24 {VNI} meta mark set 0x5300000a'"
    );
    succeeded(&in_shell(intruder, &lead_through_blue));
    let capture = Capture::start(&switch);
    inject(intruder, 10);
    assert_eq!(capture.count("ip proto 50"), 5, "they were encrypted with blue's key");
    assert_eq!((accepted_frames(one), dropped(one)), (0, [0, 5, 0]));
}

/// A host that has left the network knows its last key, and may record packets.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn a_host_that_has_left_can_neither_decrypt_nor_inject() {
    let (hosts, _switch) = hosts(3).await;
    let [one, two, left] = [&hosts[0], &hosts[1], &hosts[2]];
    ensure_each(&hosts, &encrypted(&hosts)).await;
    assert!(left.ping("t2", "10.9.0.10"));
    let rest = joined(&hosts[..2], "red", VNI);
    for (host, mut desired) in hosts.iter().zip(rest) {
        encrypt(&mut desired, &encryption(&hosts[..2], host.vtep, &[1], 1));
        ensure_all(host, &desired).await;
    }
    let before = accepted_frames(one);
    assert!(!left.ping("t2", "10.9.0.10"), "it has the old keys, and its packets are dropped");
    assert_eq!(accepted_frames(one), before);
    let keys_of = |host: &Host| -> Vec<String> {
        let state = succeeded(&host.inside("ip xfrm state"));
        let keys = state.lines().filter_map(|line| line.trim().strip_prefix("aead "));
        keys.map(|line| line.split(' ').nth(1).unwrap().to_owned()).collect()
    };
    assert!(two.ping("t1", "10.9.0.10"));
    let theirs = keys_of(left);
    assert!(keys_of(one).iter().all(|key| !theirs.contains(key)), "it has no key of the remaining hosts");
}

/// The hosts reach each phase one after the other, as in a swarm.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn three_rotations_lose_no_packet() {
    let (hosts, switch) = hosts(2).await;
    ensure_each(&hosts, &encrypted(&hosts)).await;
    assert!(hosts[0].ping("t0", "10.9.0.11"));
    let capture = Capture::start(&switch);
    let mut pings = hosts[0].start_pings("t0", "10.9.0.11");
    for old in 1..=3 {
        for (generations, sending) in
            [(&[old, old + 1][..], old), (&[old, old + 1], old + 1), (&[old + 1], old + 1)]
        {
            for host in &hosts {
                let mut desired = joined(&hosts, "red", VNI).remove(usize::from(host.vtep != hosts[0].vtep));
                encrypt(&mut desired, &encryption(&hosts, host.vtep, generations, sending));
                assert!(!ensure(host, &desired, Scope::network("red")).await.is_empty());
                pings.wait_for_answers();
            }
        }
    }
    pings.assert_none_lost();
    capture.assert_esp_alone();
    assert_eq!(ipsec_state(&hosts[0]).matches("proto esp spi").count(), 3, "two associations and a template");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn a_new_incarnation_has_new_keys_and_loses_no_packet() {
    let (mut hosts, _switch) = hosts(2).await;
    let mut desired = encrypted(&hosts);
    ensure_each(&hosts, &desired).await;
    assert!(hosts[0].ping("t0", "10.9.0.11"));
    let before = ipsec_state(&hosts[0]);
    let mut pings = hosts[1].start_pings("t1", "10.9.0.10");

    hosts[0].restart().await;
    assert_eq!(ensure_all(&hosts[0], &desired[0]).await, [""; 0], "the same one changes nothing");
    let vtep = hosts[0].vtep;
    encryption_of(&mut desired[0]).incarnation = incarnation(vtep, 2);
    for handover in [Handover::Receive, Handover::Send, Handover::Done] {
        for (host, desired) in hosts.iter().zip(&mut desired) {
            let encryption = encryption_of(desired);
            encryption.peers.insert(vtep, settled(incarnation(vtep, 2)));
            encryption.peers.values_mut().for_each(|peer| peer.handover = handover);
            assert!(!ensure_all(host, desired).await.is_empty());
            pings.wait_for_answers();
        }
    }
    pings.assert_none_lost();
    let spis = |text: &str| -> Vec<String> {
        text.split("spi ").skip(1).map(|rest| rest.split(' ').next().unwrap().to_owned()).collect()
    };
    let after = spis(&ipsec_state(&hosts[0]));
    assert_eq!(after.len(), 3);
    assert!(spis(&before).iter().all(|spi| !after.contains(spi)), "{before:?} {after:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn a_node_encrypts_nothing_but_its_own_vxlan_packets() {
    let (hosts, _switch) = hosts(2).await;
    let mut desired = encrypted(&hosts);
    add_sandboxes(&mut desired[1], &hosts[1], 2);
    ensure_each(&hosts, &desired).await;

    let target = Target::new((&hosts[0], "t0"), (&hosts[1], "t1"), VNI);
    let senders = Sender::all_on(&hosts[1], "a node");
    let frames = Vec::from_iter(Frame::all(VNI));
    let from_all = || {
        senders.iter().for_each(|sender| sender.send_frames(hosts[0].vtep, &frames));
        Vec::from_iter(target.senders())
    };
    assert_eq!(from_all(), [""; 0]);

    succeeded(&hosts[1].inside("nft delete table inet swarmd_data_path"));
    assert!(from_all().contains(&"user on a node".into()), "the frames are valid");
}
