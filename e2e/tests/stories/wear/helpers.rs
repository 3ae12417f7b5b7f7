//! Helper processes are killed. `services::endurance` does the same to containerd and its shims.

use e2e::{Host, Lab};

use super::GET_ROUTE;

fn kill_only(host: &Host, program: &str) {
    let [pid] = host.processes(program)[..] else { panic!("{} has no single {program}", host.name()) };
    host.sh(&format!("kill -KILL {pid}")).ok();
}

#[test]
fn a_task_whose_logger_is_killed_is_replaced() {
    let lab = Lab::swarm("a killed logger", 1, 0);
    let host = lab.host(1);
    host.sh("swarmctl service create --detach --name web --restart-delay 0s --stop-signal KILL $IMG").ok();
    let first = host.wait_running("web", 1).remove(0);

    kill_only(host, "swarm-logger");
    host.wait_running_without(&first, "web", 1);
    host.sh("swarmctl service ps --no-trunc web").prints("its swarm-logger was killed");
}

#[test]
fn without_a_quorum_messages_name_it_and_a_killed_proxy_returns() {
    let lab = Lab::swarm("helpers without a quorum", 2, 1);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    h1.sh("swarmctl service create --name web --constraint node.hostname==h3 --route web.internal:80 $IMG
           swarmctl route ca >root.pem")
        .ok();
    h3.wait_output(GET_ROUTE, "status 200");

    h2.kill();
    h3.terminate();
    for command in ["route ls", "token ls", "task exec web.1 true", "service logs web"] {
        h1.wait_output(&format!("swarmctl {command}"), "reaches no quorum");
    }

    h3.start();
    h3.wait_log("adopted the proxy for routes");
    kill_only(h3, "swarm-proxy");
    h3.wait_output(GET_ROUTE, "status 200");

    h2.start();
    h1.wait_nodes(3);
}
