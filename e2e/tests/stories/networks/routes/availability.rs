//! Clients keep getting answers while tasks, daemons, proxies and nodes come and go.

use e2e::{Lab, Load, TIMEOUT};

use super::{curl, wait_output, wait_proxies};
use crate::networks::tasks::{replace_tasks, scale};

#[test]
fn no_request_is_lost() {
    let lab = Lab::swarm("routes under load", 1, 2);
    let (h1, h2, h3) = (lab.host(1), lab.host(2), lab.host(3));
    let image = lab.graceful_image();
    h1.sh(&format!(
        "swarmctl service create -d --name web --stop-grace-period 1s --route service:80,tls=none \
         {image}:1 /bin/graceful"
    ))
    .ok();
    h1.wait_running("web", 1);
    wait_output("version=1", || curl(&lab, h2, "http://service"));
    let load = Load::with_timeout(TIMEOUT, &[(lab.bridge_netns(), (h2.addr(), 80).into())]);

    // The only task stops before its replacement starts.
    replace_tasks(&lab, "web", &format!("--image {image}:2"));
    for task in scale(&lab, "web", 3) {
        wait_output(&task.id[..12], || curl(&lab, h2, "http://service"));
    }
    h1.sh("swarmctl node update --availability drain h1").ok();
    h1.wait_tasks("h1 to be empty", TIMEOUT, "web", |tasks| {
        (tasks.iter().filter(|task| task.running() && task.node != "h1").count() == 3).then_some(())
    });

    let proxy = wait_proxies(h2, 1);
    h1.kill();
    h2.kill();
    load.wait_for_more(100);
    h2.start();
    // No manager can tell the proxy about this.
    h3.disconnect();
    load.wait_for_more(100);
    assert_eq!(wait_proxies(h2, 1), proxy);
    h3.reconnect();
    h1.start();

    h2.terminate();
    h2.launch_copy();
    e2e::wait("a new proxy", TIMEOUT, || {
        (wait_proxies(h2, 1) != proxy).then_some(()).ok_or("the old one runs")
    });
    load.wait_for_more(100);
    let tally = load.finish();
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);

    h2.sh(&format!("kill -KILL {}", wait_proxies(h2, 1)[0])).ok();
    curl(&lab, h2, "http://service").prints("version=2");
    h1.wait_nodes(3);

    h2.sh("swarmctl swarm leave").ok();
    wait_proxies(h2, 0);
}
