//! Slow POSTs survive restarts and switches, although their server exits on its stop signal at once.

use e2e::{Host, Lab};

use super::{curl, wait_output};

const ROUTE: &str = "'shop:80,tls=none'";

/// Answers with the name of its service, after half a second.
const SLOW_PAGE: &str = r"#!/bin/sh\nsleep 0.5\necho Content-Type: text/plain\necho\necho $$COLOR\n";

fn deploy(lab: &Lab, services: &[(&str, &str)]) {
    let service = |(name, routes): &(&str, &str)| {
        format!(
            "
  {name}:
    image: ${{IMG}}
    environment: [COLOR={name}]
    configs: [{{source: slow, target: /www/cgi-bin/slow, mode: 0555}}]
    deploy: {{update_config: {{monitor: 500ms}}}}
    x-swarmd: {{routes: [{routes}]}}"
        )
    };
    let services = String::from_iter(services.iter().map(service));
    let file = format!("configs: {{slow: {{content: \"{SLOW_PAGE}\"}}}}\nservices:{services}\n");

    std::fs::write(lab.folder().join("compose.yaml"), file).unwrap();
    lab.host(1).sh("swarmctl stack deploy --prune -c compose.yaml shop").ok();
}

fn post(lab: &Lab, entry: &Host) -> e2e::Output {
    curl(lab, entry, "-d order=1 http://shop/cgi-bin/slow")
}

/// Keeps a request open through each node during the change, and until `service` answers.
fn under_load(lab: &Lab, service: &str, change: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        let change = scope.spawn(change);
        let client = |entry| {
            let checked_post = || {
                let answer = post(lab, lab.host(entry));
                assert!(
                    ["blue", "green"].contains(&answer.stdout.trim()),
                    "{}{}",
                    answer.stdout,
                    answer.stderr
                );
                answer
            };
            while !change.is_finished() {
                checked_post().ok();
            }
            wait_output(service, checked_post);
        };

        std::thread::scope(|clients| {
            clients.spawn(|| client(1));
            client(2);
        });
    });
}

#[test]
fn a_switch_loses_no_request() {
    // With two managers, a task's node may learn of open requests only through the other manager.
    let lab = Lab::swarm("switching", 2, 0);
    let sh = |script| drop(lab.host(1).sh(script).ok());
    deploy(&lab, &[("blue", ROUTE), ("green", "")]);
    for entry in [1, 2] {
        wait_output("blue", || post(&lab, lab.host(entry)));
    }

    under_load(&lab, "green", || deploy(&lab, &[("blue", ""), ("green", ROUTE)]));
    under_load(&lab, "blue", || sh("swarmctl stack rollback shop"));
    under_load(&lab, "blue", || sh("swarmctl stack restart shop blue"));

    sh("swarmctl service update -d --route-add shop:80,tls=none,weight=0 shop_green");
    lab.host(1).sh("swarmctl route weight shop shop_green=25").prints("20%");
    under_load(&lab, "green", || sh("swarmctl route weight shop shop_blue=0"));

    // The service that has all requests is removed right after the switch.
    under_load(&lab, "blue", || deploy(&lab, &[("blue", ROUTE)]));
}
