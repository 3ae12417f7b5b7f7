//! The life of the ingress network.

use e2e::leaks::{wait_no_trace, warm_up};

use super::*;

#[test]
fn it_is_on_the_nodes_only_while_it_is_needed_and_can_be_replaced() {
    let lab = lab("the ingress network", 1, 1, "");
    let (h1, client) = (lab.host(1), outside(&lab));
    let before = Vec::from_iter(nodes(&lab).iter().map(|node| warm_up(&lab, node)));
    let remove_service = || {
        h1.sh("swarmctl service rm web").ok();
        nodes(&lab).iter().zip(&before).for_each(|(node, before)| wait_no_trace(node, before));
    };
    assert_eq!(h1.networks().len(), 0);
    assert_eq!(h1.inspect("network", "ingress")["Ingress"], true);
    wait_page(client, at(h1, 8080), &create(&lab, "web", "-p 8080:80 -p mode=host,target=80"));
    let shown = h1.inspect("network", "ingress");
    assert!(shown["Ingress"] == true && shown["Peers"].as_array().unwrap().len() == 2, "{shown:#}");
    assert!(h1.sh("swarmctl network rm ingress").refused().contains("web"));
    remove_service();

    h1.sh("swarmctl network rm ingress").ok();
    assert!(order(&lab, "web", "-p 8080:80").refused().contains("network create --ingress"));
    h1.sh("swarmctl network create --ingress --subnet 172.29.0.0/24 --ipv6=false \
        --opt com.docker.network.driver.mtu=1300 mesh")
        .ok();
    let task = create(&lab, "web", "-p 8080:80");
    wait_page(client, at(h1, 8080), &task);
    let interface = lab.enter(&task).net("ip", &["address", "show", "ingress"]).ok();
    assert!(interface.contains("mtu 1300") && interface.contains("inet 172.29.0."), "{interface}");
    // Without IPv6 in the mesh, a client of `localhost` must be able to go on to IPv4 at once.
    wait_refused(h1, "[::1]:8080".parse().unwrap());
    remove_service();
}
