//! How swarmd follows the settings of a host's network card.

use e2e::Lab;

use super::tasks::{addresses, create, tunnel, wait_ping};

#[test]
fn check_names_a_disabled_offload() {
    let lab = Lab::new("offload check", 1);
    let host = lab.host(1);
    let check = || host.sh("swarmd check").to_string();
    host.sh("ethtool -K eth0 gro on").ok();
    assert!(!check().contains("ethtool"), "{}", check());

    host.sh("ethtool -K eth0 tx-udp_tnl-segmentation off").ok();
    assert!(check().contains("ethtool -K eth0 tx-udp_tnl-segmentation on"), "{}", check());
}

#[test]
fn tasks_send_packets_as_large_as_the_card_takes() {
    const BIG: u32 = 131_072;
    let lab = Lab::swarm("big tcp", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    h1.set_gso_max_size(BIG);
    h1.create_network("net", "10.0.9.0/24");
    let [big, usual] = ["h1", "h2"].map(|node| create(&lab, &format!("on-{node}"), node, "--network net"));
    wait_ping(big, addresses(usual)[0]);

    // Older kernels give VXLAN devices a lower limit.
    let expected = if tunnel(&lab, h1, "net").contains("tso_max_size 65536") { 65_536 } else { BIG };
    big.net("ip", &["-d", "link", "show", "eth0"]).prints(&format!("gso_max_size {expected}"));
    usual.net("ip", &["-d", "link", "show", "eth0"]).prints("gso_max_size 65536");
    assert!(tunnel(&lab, h2, "net").contains("gso_max_size 65536"));
}
