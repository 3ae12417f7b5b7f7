//! Encrypted networks stay closed when other programs change the host, and the driver repairs the damage.

use super::*;

/// The changes that other programs make to a host, and whether the tasks still reach each other then.
const DISTURBANCES: [(&str, bool); 10] = [
    ("rules=$(nft list ruleset); nft flush ruleset; nft \"$rules\"", true),
    ("nft flush ruleset", true),
    ("ip link set up0 down; ip link set up0 up", true),
    (FOREIGN_FIREWALL, false),
    ("nft flush ruleset", true),
    ("ip xfrm state flush", false),
    (FOREIGN_FIREWALL, false),
    ("ip xfrm policy flush", false),
    ("nft flush ruleset", false),
    ("ip link set up0 down; ip link set up0 up", false),
];

/// Its marks and its address translation lead packets past the IPsec policies.
const FOREIGN_FIREWALL: &str = "nft -f - <<END
    flush ruleset
    table ip foreign {
        chain output { type route hook output priority mangle; meta mark set 1; }
        chain leave { type nat hook postrouting priority srcnat; oifname up0 masquerade fully-random; }
    }
END";

/// Gives the first host an incarnation, and with it new associations.
async fn renew_associations(hosts: &[Host], desired: &mut [Desired], start: u8) {
    let (vtep, next) = (hosts[0].vtep, incarnation(hosts[0].vtep, start));
    encryption_of(&mut desired[0]).incarnation = next;
    encryption_of(&mut desired[1]).peers.insert(vtep, settled(next));
    ensure_each(hosts, desired).await;
}

/// The driver repairs nothing before the end of a round: what others leave must be enough.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn no_packet_is_sent_in_cleartext_whatever_others_do_to_the_host() {
    let (hosts, switch) = hosts(2).await;
    let one = &hosts[0];
    let mut desired = encrypted(&hosts);
    ensure_each(&hosts, &desired).await;
    let capture = Capture::start(&switch);
    // They are sent all the time, answered or not.
    let mut pings = one.start_pings("t0", "10.9.0.11");
    for round in 1..=2 {
        for (disturbance, stay_connected) in DISTURBANCES {
            succeeded(&in_shell(one, disturbance));
            match stay_connected {
                true => pings.wait_for_answers(),
                false => assert!(!one.ping("t0", "10.9.0.11"), "after {disturbance}"),
            }
            assert_eq!(capture.count("udp port 4789"), 0, "round {round}, after {disturbance}");
        }
        renew_associations(&hosts, &mut desired, round + 1).await;
        pings.wait_for_answers();
    }
    capture.assert_esp_alone();

    // The capture shows cleartext as soon as nothing holds it back.
    let all = "nft flush ruleset; ip xfrm state flush; ip xfrm policy flush; tc qdisc del dev up0 clsact";
    succeeded(&in_shell(one, all));
    wait_until("a packet in cleartext", || capture.count("udp port 4789") > 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn the_kernel_reports_what_others_remove_and_it_is_restored() {
    let (hosts, _switch) = hosts(2).await;
    let one = &hosts[0];
    let mut desired = encrypted(&hosts);
    ensure_each(&hosts, &desired).await;
    let mut reports = one.driver.host_changes().await.unwrap();
    for damage in ["nft flush ruleset", "nft flush chain inet swarmd_encryption output"] {
        succeeded(&one.inside(damage));
        let restored = restore(one, &mut reports).await;
        assert_eq!(restored[0], "host: drop cleartext packets of 1 encrypted networks", "{damage}");
        assert!(one.ping("t0", "10.9.0.11"), "{damage}");
    }
    assert!(has_device_filter(one));
    succeeded(&one.inside("tc qdisc del dev up0 clsact"));
    while !has_device_filter(one) {
        wait_reported(&mut reports, HostChange::Rules).await;
        assert!(one.driver.restore_rules().await.errors.is_empty());
    }

    succeeded(&one.inside("ip xfrm policy flush"));
    wait_reported(&mut reports, HostChange::Associations).await;
    assert!(!ensure(one, &desired[0], Scope::network("red")).await.is_empty());
    assert!(one.ping("t0", "10.9.0.11"), "after new policies");
    succeeded(&one.inside("ip xfrm state flush"));
    wait_reported(&mut reports, HostChange::Associations).await;
    let report = one.driver.ensure(&desired[0], Scope::network("red")).await;
    assert!(report.errors.iter().any(|(_, error)| error.needs_incarnation()), "{report:?}");
    renew_associations(&hosts, &mut desired, 2).await;
    assert!(one.ping("t0", "10.9.0.11"), "after new associations");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn a_device_that_has_joined_a_bridge_loses_its_filter_with_the_last_encrypted_network() {
    let (hosts, _switch) = hosts(1).await;
    ensure_each(&hosts, &encrypted(&hosts)).await;
    assert!(has_device_filter(&hosts[0]));
    succeeded(&in_shell(&hosts[0], "ip link add lan0 type bridge; ip link set up0 master lan0"));
    ensure_all(&hosts[0], &Desired::default()).await;
    assert!(!has_device_filter(&hosts[0]));
}

/// The table of release 0.1.0, without its counters and comments.
const EARLIER_TABLE: &str = "nft -f - <<END
    delete table inet swarmd_encryption
    table inet swarmd_encryption {
        chain send_9_4789 { meta mark set 0x53000009; }
        chain leave_9_4789 { rt ipsec missing drop; }
        chain arrive_9_4789 { meta ipsec missing drop; ipsec in reqid 0x53000009 accept; drop; }
        chain output {
            type route hook output priority mangle;
            udp dport 4789 @th,96,24 vmap { 9 : jump send_9_4789 }
        }
        chain postrouting {
            type filter hook postrouting priority raw;
            udp dport 4789 @th,96,24 vmap { 9 : jump leave_9_4789 }
        }
        chain input {
            type filter hook input priority raw;
            udp dport 4789 @th,96,24 vmap { 9 : jump arrive_9_4789 }
        }
    }
END";

/// After the start of an upgraded node, it can take long until a manager tells it the state of its networks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn networks_of_an_earlier_release_are_closed_before_their_state_is_known() {
    let (mut hosts, _switch) = hosts(2).await;
    let desired = encrypted(&hosts);
    ensure_each(&hosts, &desired).await;
    succeeded(&hosts[0].inside("tc qdisc del dev up0 clsact"));
    succeeded(&in_shell(&hosts[0], EARLIER_TABLE));
    assert!(hosts[0].ping("t0", "10.9.0.11"));
    hosts[0].restart().await;
    assert!(has_device_filter(&hosts[0]));
    let rules = succeeded(&hosts[0].inside("nft list table inet swarmd_encryption"));
    assert!(rules.contains("rt ipsec exists meta mark set"), "{rules}");
    assert!(hosts[0].ping("t0", "10.9.0.11"));
    assert_eq!(ensure_all(&hosts[0], &desired[0]).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with ESP: see guest"]
async fn damage_is_repaired_and_removal_is_complete() {
    let (hosts, _switch) = hosts(2).await;
    let traces = |host: &Host| host.traces() + &ipsec_state(host);
    let before = traces(&hosts[0]);
    let mut desired = encrypted(&hosts);
    ensure_each(&hosts, &desired).await;
    let wrong_key = "eval $(ip xfrm state list dst 192.168.77.1 | sed -n 's/.*spi \\(0x[0-9a-f]*\\) reqid \\([0-9]*\\).*/spi=\\1 reqid=\\2/p')
        ip xfrm state delete src 192.168.77.2 dst 192.168.77.1 proto esp spi $spi
        ip xfrm state add src 192.168.77.2 dst 192.168.77.1 proto esp spi $spi reqid $reqid mode transport \
            flag esn replay-window 64 aead 'rfc4106(gcm(aes))' 0x000102030405060708090a0b0c0d0e0f10111213 128";
    assert!(hosts[1].ping("t1", "10.9.0.10"));
    let damages = [
        "ip xfrm state flush",
        "ip xfrm policy flush",
        "nft delete table inet swarmd_encryption",
        "nft flush chain inet swarmd_encryption input",
        wrong_key,
    ];
    for (number, damage) in damages.iter().enumerate() {
        succeeded(&in_shell(&hosts[0], damage));
        let report = hosts[0].driver.ensure(&desired[0], Scope::All).await;
        let needs_incarnation = report.errors.iter().any(|(_, error)| error.needs_incarnation());
        assert_eq!(needs_incarnation, number == 0, "{damage}: {report:?}");
        if needs_incarnation {
            // The outgoing association is lost, and its key must not be used again.
            let (vtep, next) = (hosts[0].vtep, incarnation(hosts[0].vtep, 2));
            encryption_of(&mut desired[0]).incarnation = next;
            encryption_of(&mut desired[1]).peers.insert(vtep, settled(next));
            ensure_each(&hosts, &desired).await;
        } else {
            assert!(!report.changes.is_empty(), "the damage was not noticed: {damage}");
        }
        assert_eq!(ensure_all(&hosts[0], &desired[0]).await, [""; 0], "a second call made changes: {damage}");
        assert!(hosts[1].ping("t1", "10.9.0.10"), "not repaired: {damage}; did {:#?}", report.changes);
    }

    ensure_all(&hosts[0], &Desired::default()).await;
    assert_eq!(traces(&hosts[0]), before, "after a call for the whole node");
    let vtep = hosts[0].vtep;
    encryption_of(&mut desired[0]).incarnation = incarnation(vtep, 3);
    ensure(&hosts[0], &desired[0], Scope::sandbox("t0")).await;
    ensure(&hosts[0], &Desired::default(), Scope::sandbox("t0")).await;
    ensure(&hosts[0], &Desired::default(), Scope::network("red")).await;
    assert_eq!(traces(&hosts[0]), before, "after a call for each part");
}
