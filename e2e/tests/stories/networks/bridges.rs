//! Bridge networks of the swarm, of which each node has its own.

use e2e::{Lab, TIMEOUT, wait};

use super::tasks::{create, wait_ping, wait_resolves, wait_until};

#[test]
fn services_share_a_bridge_with_the_tasks_of_their_node() {
    let lab = Lab::swarm("swarm bridge", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let before = h2.kernel_state();
    h1.sh("swarmctl network create --scope swarm --driver bridge --subnet 10.0.9.0/24 local
           swarmctl service create -d --name agent --mode global --hostname '{{.Node.Hostname}}' --network local $IMG")
        .ok();
    let mut agents = h1.wait_running("agent", 2);
    agents.retain(|task| task.node == "h2");
    let client = create(&lab, "client", "h2", "--network local");

    wait_resolves(client, "agent.", &agents, "10.0.9.");
    wait_ping(client, h1.addr());
    wait("the page", TIMEOUT, || {
        let page = client.get("agent");
        page.stdout.contains("hostname=h2").then_some(()).ok_or(page)
    });

    h1.sh("swarmctl service rm agent client").ok();
    wait_until("the bridge to go", || h2.kernel_state() == before);
}
