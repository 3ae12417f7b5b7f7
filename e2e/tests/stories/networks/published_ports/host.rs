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
fn the_administrator_of_a_node_controls_its_published_ports() {
    let lab = lab("published ports and their host", 1, 1, "");
    let h1 = lab.host(1);
    h1.terminate();
    h1.launch_with_more(&["--port-status-addr", "0.0.0.0:7947"]);
    h1.wait_ready();

    wait_port_status(&lab, "503");
    let task = create(&lab, "web", "-p 8080:80 -p mode=host,published=8081,target=80");
    wait_port_status(&lab, "200");

    a_load_balancer_learns_which_nodes_serve_a_port(&lab, &task);
    the_firewall_is_obeyed_and_a_flush_is_repaired(&lab, &task);
}

/// Waits until h1 answers a load balancer's health check for port 8080 with `status`.
#[track_caller]
fn wait_port_status(lab: &Lab, status: &str) {
    let address = at(lab.host(1), 7947);
    wait(&format!("status {status}"), TIMEOUT, || {
        let response = outside(lab).in_netns(|| get_within(ANSWER, address, "/ports/8080")).unwrap();
        if response.split(' ').nth(1) == Some(status) { Ok(()) } else { Err(response) }
    });
}

fn the_firewall_is_obeyed_and_a_flush_is_repaired(lab: &Lab, task: &TaskRow) {
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let client = outside(lab);
    let all =
        Vec::from_iter([8080, 8081].into_iter().flat_map(|port| addresses(h2).map(|to| (to, port).into())));
    let wait_pages = || all.iter().for_each(|to| _ = wait_page(client, *to, task));
    wait_pages();

    h2.sh(FIREWALL).ok();
    all.iter().for_each(|to| wait_dropped(client, *to));
    wait_page(client, at(h1, 8080), task);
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

fn a_load_balancer_learns_which_nodes_serve_a_port(lab: &Lab, task: &TaskRow) {
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let client = outside(lab);

    h1.sh("swarmctl node update --availability drain h1").ok();
    wait_port_status(lab, "503");
    wait_page(client, at(h1, 8080), task);
    h1.sh("swarmctl node update --availability active h1").ok();
    wait_port_status(lab, "200");

    h1.sh("swarmctl node update --label-add swarm.ingress=false h2").ok();
    wait_refused(client, at(h2, 8080));
    wait_page(client, at(h1, 8080), task);
    h1.sh("swarmctl node update --label-rm swarm.ingress h2").ok();
    h1.sh("swarmctl node update --label-add swarm.ingress=false h1").ok();
    wait_port_status(lab, "503");
    wait_page(client, at(h2, 8080), task);

    h1.sh("swarmctl node update --label-rm swarm.ingress h1").ok();
    wait_port_status(lab, "200");
}
