//! Volumes and images go from node to node, and through a manager only if a firewall is in the way.

use e2e::{Host, Lab};

use crate::networks::wireguard::{SLOW, block};

/// Far more than all other traffic of a story.
const PAYLOAD_BYTES: usize = 8 << 20;

#[derive(Debug, PartialEq)]
pub enum Route {
    Direct,
    Relayed,
}

/// Tells the route of a transfer from the bytes that the manager receives meanwhile.
fn route_of(manager: &Host, transfer: impl FnOnce()) -> Route {
    let received = || -> usize {
        manager.sh("ip -json -stats link show eth0 | jq '.[0].stats64.rx.bytes'").ok().parse().unwrap()
    };

    let before = received();
    transfer();
    if received() - before < PAYLOAD_BYTES { Route::Direct } else { Route::Relayed }
}

/// Creates the service `db` on the node, with the volume `data`. It may then run on any node.
pub fn create_db(manager: &Host, node: &str) {
    manager
        .sh(&format!(
            "swarmctl node update --label-add db=yes {node}
             swarmctl service create -d --name db --constraint node.labels.db==yes --mount src=data,dst=/data $IMG"
        ))
        .ok();
    manager.wait_running("db", 1);
    manager
        .sh("for node in $(swarmctl node ls -q); do swarmctl node update --label-add db=yes $node; done")
        .ok();
}

/// Fills the volume with new data, moves it, and checks the data.
#[track_caller]
pub fn move_db(manager: &Host, node: &str) -> Route {
    let fill = format!("head -c {PAYLOAD_BYTES} /dev/urandom >/data/table; md5sum /data/table");
    let sum = manager.sh(&format!("swarmctl task exec db sh -c '{fill}'")).ok();

    let route = route_of(manager, || drop(manager.sh(&format!("swarmctl volume move data {node}")).ok()));
    assert_eq!(manager.wait_running("db", 1)[0].node, node);
    manager.sh("swarmctl task exec db md5sum /data/table").prints(&sum);
    route
}

#[test]
fn a_volume_is_relayed_only_if_both_directions_are_blocked() {
    let lab = Lab::swarm("peer-volumes", 1, 2);
    let [manager, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    create_db(manager, "h2");

    block(h3, "tcp dport 2377");
    assert_eq!(move_db(manager, "h3"), Route::Direct);

    block(h2, "tcp dport 2377");
    assert_eq!(move_db(manager, "h2"), Route::Relayed);

    for worker in [h2, h3] {
        worker.wait_output("ss -Hltn sport = 2377 | grep . || echo closed", "closed");
    }
}

#[test]
fn an_image_comes_straight_from_a_holder_unless_that_is_blocked() {
    // A holder that missed its heartbeats during the change of managers would be replaced.
    let lab = Lab::swarm_with("peer-images", 2, 2, SLOW);
    let [h1, h2, manager, reader] = [1, 2, 3, 4].map(|number| lab.host(number));
    for name in ["first", "second"] {
        let image = lab.large_image(name, PAYLOAD_BYTES);
        h1.sh(&format!("swarmctl image pull {image}; swarmctl image push --swarm {image}")).ok();
    }

    // A manager that holds the image would send it itself.
    h1.sh("swarmctl node promote h3").ok();
    h1.wait_output("swarmctl node ls --filter name=h3", "Reachable");
    for holder in [h2, h1] {
        manager.wait_output(&format!("swarmctl node demote {} && echo accepted", holder.name()), "accepted");
        holder.wait_output("ss -Hltn sport = 2377 | grep . || echo closed", "closed");
    }
    manager.wait_output("swarmctl node ls | grep -c Ready", "4");

    let run = |name: &str| {
        let create = "swarmctl service create -d --constraint node.hostname==h4";
        manager.sh(&format!("{create} --name {name} {}", lab.image(name))).ok();
        manager.wait_running(name, 1);
    };
    assert_eq!(route_of(manager, || run("first")), Route::Direct);

    block(reader, &format!("ip saddr {{ {}, {} }}", h1.addr(), h2.addr()));
    assert_eq!(route_of(manager, || run("second")), Route::Relayed);
}
