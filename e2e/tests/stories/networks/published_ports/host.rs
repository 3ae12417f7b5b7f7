//! The administrator of a node controls its firewall, and whether it takes connections.

use super::*;

/// Drops what it does not know, as firewalls with a good name do. The swarm's own ports are open.
const FIREWALL: &str = "nft -f - <<END
    table inet fw {
        chain input {
            type filter hook input priority 0; policy drop;
            ct state established,related accept
            iif lo accept
            meta l4proto icmpv6 accept
            th dport { 2377, 4789 } accept
        }
    }
END";

#[test]
fn the_firewall_of_a_node_is_obeyed_and_a_flush_is_mended() {
    let lab = lab("published ports and a firewall", 1, 1, "");
    let (h1, h2, client) = (lab.host(1), lab.host(2), outside(&lab));
    let task = create(&lab, "web", "-p 8080:80 -p mode=host,published=8081,target=80");
    let all =
        Vec::from_iter([8080, 8081].into_iter().flat_map(|port| addresses(h2).map(|to| (to, port).into())));
    let wait_pages = || all.iter().for_each(|to| _ = wait_page(client, *to, &task));
    wait_pages();

    h2.sh(FIREWALL).ok();
    all.iter().for_each(|to| wait_dropped(client, *to));
    wait_page(client, at(h1, 8080), &task);
    wait_text(h2, "swarmctl info", "open it with: nft insert rule inet fw input tcp dport 8080 accept");
    h2.sh("nft insert rule inet fw input tcp dport 8080-8081 accept").ok();
    wait_pages();

    lab.expect_repairs();
    h2.sh("nft flush ruleset").ok();
    wait_pages();

    // Docker does this.
    for iptables in ["iptables-nft", "ip6tables-nft"] {
        let rules = ["-N DOCKER-USER", "-A FORWARD -j DOCKER-USER", "-P FORWARD DROP"];
        rules.iter().for_each(|rule| _ = h2.sh(&format!("{iptables} {rule}")).ok());
    }
    wait_pages();
}

#[test]
fn a_load_balancer_learns_which_nodes_serve_a_port() {
    let lab = lab("a load balancer in front", 1, 1, "");
    let (h1, h2, client) = (lab.host(1), lab.host(2), outside(&lab));
    h1.terminate();
    h1.launch_with_more(&["--port-status-addr", "0.0.0.0:7947"]);
    h1.wait_ready();
    let wait_status = |status: &str| {
        wait(&format!("status {status}"), TIMEOUT, || {
            let response = client.in_netns(|| get_within(ANSWER, at(h1, 7947), "/ports/8080")).unwrap();
            if response.split(' ').nth(1) == Some(status) { Ok(()) } else { Err(response) }
        });
    };
    wait_status("503");
    let task = create(&lab, "web", "-p 8080:80");
    wait_status("200");

    h1.sh("swarmctl node update --availability drain h1").ok();
    wait_status("503");
    wait_page(client, at(h1, 8080), &task);
    h1.sh("swarmctl node update --availability active h1").ok();
    wait_status("200");

    h1.sh("swarmctl node update --label-add swarm.ingress=false h2").ok();
    wait_refused(client, at(h2, 8080));
    wait_page(client, at(h1, 8080), &task);
    h1.sh("swarmctl node update --label-rm swarm.ingress h2").ok();
    h1.sh("swarmctl node update --label-add swarm.ingress=false h1").ok();
    wait_status("503");
    wait_page(client, at(h2, 8080), &task);
}
