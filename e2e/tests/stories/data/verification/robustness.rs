//! Verifications on real hosts, which are interrupted in every way.

use super::*;

#[test]
#[ignore = "see make robustness"]
fn sandboxes_are_closed_and_go_away_after_a_new_leader_a_cancellation_or_a_crash() {
    let lab = Lab::swarm_with_own_folders("sandbox-ends", 1, 0);
    let manager = lab.host(1);
    let s3 = S3::start(&lab);
    deploy_shop(manager, &s3);
    in_db(manager, "touch /data/hang");
    backup(manager, "create --stack shop").ok();

    let operation = backup(manager, "verify --detach").ok();
    let first = wait_for_clone(manager, "none");
    for address in [format!("{} 8080", manager.addr()), "192.168.77.1 9000".into()] {
        manager.sh(&format!("swarmctl exec {first} nc -w 1 {address}")).fails("unreachable");
    }
    assert!(!manager.sh("swarmctl status").stdout.contains("verif"));

    manager.kill();
    manager.start();
    wait_for_clone(manager, &first);
    manager.sh(&format!("swarmctl volume operation cancel {operation}")).ok();
    wait_until_swept(manager);

    in_db(manager, "echo 'invalid page in block 7' >/data/crash");
    backup(manager, "create --stack shop").ok();
    backup(manager, "verify").fails("invalid page in block 7");
    wait_until_swept(manager);
}

/// Returns the container of a clone of `db`.
fn wait_for_clone(manager: &Host, except: &str) -> String {
    let find = format!("swarmctl ps -q --filter name=verify-shop-db | grep -v {except}");
    manager.sh_within(PATIENCE, &format!("until {find}; do sleep 0.2; done")).ok()
}
