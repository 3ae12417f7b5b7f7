//! Empty machines, the storage and the recovery key bring a swarm back.

mod slow;

use std::time::Duration;

use e2e::{Host, Lab, Output, quoted};

const PATIENCE: Duration = Duration::from_secs(300);

fn exec(manager: &Host, service: &str, script: &str) -> Output {
    let task = manager.wait_running(service, 1).remove(0);
    manager.sh(&format!("swarmctl task exec {} sh -ec {}", task.id, quoted(script)))
}

/// Creates a service with a volume of the same name.
fn create_on(manager: &Host, name: &str, constraint: &str) {
    let flags = format!("--name {name} --constraint {constraint} --mount src={name},dst=/data");
    manager.sh(&format!("swarmctl service create -d --stop-signal KILL {flags} $IMG")).ok();
    exec(manager, name, "echo old >/data/file").ok();
}

#[test]
fn an_empty_machine_recovers_a_service_with_its_data() {
    let lab = Lab::new("recover-folder", 2);
    let [lost, new] = [1, 2].map(|number| lab.host(number));
    lab.hosts().iter().for_each(Host::start);
    lost.init("");
    create_on(lost, "notes", "node.role==manager");
    lost.sh("swarmctl run --rm --network none -v loose:/data $IMG sh -c 'echo kept >/data/file'").ok();

    let back_up = "mkdir store; swarmctl backup target add nas $PWD/store >key; swarmctl backup create";
    lost.sh_within(PATIENCE, back_up).ok();
    lost.power_off();

    let flags = format!("--recovery-key-file key --wait 0s --advertise-addr {}", new.addr());
    new.sh_within(PATIENCE, &format!("swarmctl backup recover $PWD/store {flags}")).prints("is recovered");
    exec(new, "notes", "cat /data/file").prints("old");
    new.wait_output(&format!("cat {}/volumes/loose/_data/file", new.data_root().display()), "kept");
}
