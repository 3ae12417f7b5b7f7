//! The distribution replaces the programs that swarmd runs, while it runs.

use e2e::{Host, Lab};

/// scripts/setup has unpacked Debian's later packages there.
const KEPT: &str = "/usr/local/lib/swarmd-tests";

#[test]
fn containers_keep_running_and_starting_while_containerd_runc_and_nft_are_replaced() {
    let lab = Lab::with_own_folders("system updates", 1);
    let host = lab.host(1);
    host.own_system();
    host.start();
    host.init("");

    host.sh("swarmctl service create --detach --name old --publish 8000:80 $IMG").ok();
    let old = host.wait_running("old", 1).remove(0);
    let process = lab.enter(&old);
    host.sh("swarmctl info").prints("1.6.");

    install_containerd(host, "trixie");
    starts_a_service(host, 8001);
    host.sh("swarmctl info").prints("1.7.");

    host.sh("for name in runc nft; do mv $(command -v $name) /usr/local/bin/; done").ok();
    starts_a_service(host, 8002);

    host.sh("echo broken >/usr/bin/new; chmod +x /usr/bin/new; mv /usr/bin/new /usr/bin/containerd").ok();
    starts_a_service(host, 8003);
    host.wait_log("keeping the old process");

    install_containerd(host, "forky");
    starts_a_service(host, 8004);
    host.sh("swarmctl info | grep -i containerd").prints(" 2.");

    // A shim of 1.6 still serves its container.
    assert!(host.runs(process) && host.running("old")[0].id == old.id);
    answers(host, 8000);
    host.sh("swarmctl task exec old -- true; swarmctl service rm old").ok();
    e2e::wait("the old container to end", e2e::TIMEOUT, || {
        if host.runs(process) { Err("it runs") } else { Ok(()) }
    });
}

/// Replaces the files as dpkg does: each is written beside the old one, and renamed.
fn install_containerd(host: &Host, suite: &str) {
    host.sh(&format!(
        "for name in containerd containerd-shim-runc-v2; do
             cp {KEPT}/containerd-{suite}/usr/bin/$name /usr/bin/$name.dpkg-new
             mv /usr/bin/$name.dpkg-new /usr/bin/$name
         done"
    ))
    .ok();
}

#[track_caller]
fn starts_a_service(host: &Host, port: u16) {
    let name = format!("web{port}");
    host.sh(&format!("swarmctl service create --detach --name {name} --publish {port}:80 $IMG")).ok();
    host.wait_running(&name, 1);

    assert_eq!(host.tasks(&name).len(), 1, "a first task has failed");
    answers(host, port);
}

#[track_caller]
fn answers(host: &Host, port: u16) {
    host.wait_output(
        &format!("curl -fsS -m 2 --noproxy '*' http://{}:{port}/ && echo answered", host.addr()),
        "answered",
    );
}
