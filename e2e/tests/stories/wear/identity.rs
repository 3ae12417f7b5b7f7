//! The key of a locked manager or of a worker is damaged.

use e2e::{Host, Lab};

fn restart_with_cut_key(host: &Host) {
    host.terminate();
    host.sh(&format!("truncate -s 100 {}/certificates/swarm-node.key", host.data_root().display())).ok();
    host.start();
}

#[test]
fn a_locked_manager_and_a_worker_repair_their_keys() {
    let lab = Lab::swarm_with("damaged keys", 1, 1, "--autolock");
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let id = h1.node("h1").id;
    h1.sh("swarmctl swarm unlock-key --quiet >key").ok();

    restart_with_cut_key(h1);
    h1.sh(&format!("echo SWMKEY-1-{} | swarmctl swarm unlock", "A".repeat(43))).fails("another unlock key");
    h1.sh("swarmctl swarm unlock <key").ok();
    assert_eq!(h1.node("h1").id, id);
    h1.sh(&format!("grep -q SEALED {}/certificates/swarm-node.key", h1.data_root().display())).ok();

    h1.sh("swarmctl node update --label-add disk=ssd h2").ok();
    restart_with_cut_key(h2);
    h1.sh("swarmctl service create -d --name web --constraint node.labels.disk==ssd $IMG").ok();
    h1.wait_running("web", 1);

    h2.sh(&format!("truncate -s 100 {}/certificates.spare", h2.data_root().display())).ok();
    restart_with_cut_key(h2);
    h2.wait_output("swarmctl info", "and join again");
    h2.sh("swarmctl swarm leave").ok();
    h2.join(&h1.token("worker"), h1).ok();
}
