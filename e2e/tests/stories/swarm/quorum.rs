//! Loss of the quorum, and recovery by force or from a snapshot.

use e2e::{Host, Lab, TIMEOUT, wait};

use super::nodes::{wait_answers_as_worker, wait_managers};
use super::web::Web;

/// A constraint on the role would also match a lost manager, which becomes a worker.
fn start_web_on(lab: &Lab, worker: &Host) -> Web {
    let h1 = lab.host(1);
    let options = format!("--network net --constraint node.hostname=={}", worker.name());

    h1.create_network("net", "10.0.9.0/24");
    h1.sh(&format!("swarmctl service create --detach --name web {options} $IMG")).ok();
    Web::wait_running(lab, 1)
}

fn save(host: &Host, file: &str, more: &str) -> std::path::PathBuf {
    let path = host.folder().join(file);
    host.sh(&format!("{} save {more} {}", snapshot_command(host), path.display())).ok();
    path
}

/// The command stores its default passphrase in the host's own folder.
fn snapshot_command(host: &Host) -> String {
    format!("XDG_CONFIG_HOME={} swarmctl swarm snapshot", host.folder().join("config").display())
}

/// Asserts that the lost manager h2 returns as a worker, and can be promoted again.
fn assert_returns_as_worker(h1: &Host, h2: &Host) {
    h2.start();
    h1.wait_status("h2", "Ready", TIMEOUT);
    wait_answers_as_worker(h2);

    h1.sh("swarmctl node promote h2").ok();
    h2.wait_output("swarmctl service ls", "2/2");
    wait("all managers to be up to date", TIMEOUT, || {
        let shown = h2.sh("swarmctl node ls --format {{.Hostname}}:{{.Lag}}").ok();
        let lines: Vec<&str> = shown.lines().collect();
        if lines == ["h1:0", "h2:0", "h3:"] { Ok(()) } else { Err(shown) }
    });
}

#[test]
fn force_new_cluster_keeps_all_services() {
    let lab = Lab::swarm("force new cluster", 2, 1);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    wait_managers(h1, 2);
    let web = start_web_on(&lab, h3);

    // While there is a leader, a new cluster cannot be forced, and never on a worker.
    let force = "swarmctl swarm init --force-new-cluster";
    assert!(h1.sh(force).refused().contains("has a leader"));
    assert!(h3.sh(force).refused().contains("not a manager"));

    h2.kill();
    h1.wait_output("swarmctl node ls", "reaches no quorum");
    let write = h1.sh("swarmctl node update --label-add written=yes h3");
    assert!(!write.succeeded(), "{write}");

    // If the change cannot be written to disk, nothing is changed, and the command can be repeated.
    let obstacle = h1.data_root().join("node.json.new");
    std::fs::create_dir(&obstacle).unwrap();
    let refused = h1.sh(force).refused();
    assert!(refused.contains("cannot write") && refused.contains("node.json"), "{refused}");
    std::fs::remove_dir(&obstacle).unwrap();

    let locked = h1.sh(&format!("{force} --autolock")).refused();
    assert!(locked.contains("swarm update"), "{locked}");
    let output = h1.sh(force).ok();
    assert!(output.contains("is now its only manager"), "{output}");
    let managers: Vec<String> = h1
        .nodes()
        .into_iter()
        .filter(|node| !node.manager_status.is_empty())
        .map(|node| node.hostname)
        .collect();
    assert_eq!(managers, ["h1"]);
    h1.wait_status("h3", "Ready", TIMEOUT);
    Web::scale(&lab, 2);
    web.assert_untouched(h1);

    assert_returns_as_worker(h1, h2);
}

#[test]
fn a_swarm_is_restored_from_a_snapshot() {
    let lab = Lab::swarm("a swarm is restored", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let web = start_web_on(&lab, h2);
    let secret = h1.folder().join("passphrase");
    std::fs::write(&secret, "correct horse\n").unwrap();
    let secret = secret.display().to_string();

    let file = save(h1, "sealed", &format!("--passphrase-file {secret}"));
    let open = save(h1, "open", "--no-encryption");
    let shown = file.display().to_string();
    let again = h1.sh(&format!("swarmctl swarm snapshot save {shown}")).refused();
    assert!(again.contains("exists") && again.contains("--force"), "{again}");
    let seen = h1.sh(&format!("swarmctl swarm snapshot inspect {}", open.display())).ok();
    for line in ["Sealed: no", "Nodes: 2", "Managers: 1", "Services: 1", "Networks: 1"] {
        assert!(seen.contains(line), "{line}: {seen}");
    }
    // The service's constraint is part of the state, but its text is not readable in the file.
    assert!(!String::from_utf8_lossy(&std::fs::read(&open).unwrap()).contains("node.hostname"));

    // Files that cannot be read are refused without any change.
    let inspect =
        |file: &str, more: &str| h1.sh(&format!("{} inspect {more} {file}", snapshot_command(h1))).refused();
    let wrong = h1.folder().join("wrong");
    std::fs::write(&wrong, "wrong horse\n").unwrap();
    let wrong = wrong.display().to_string();
    assert!(inspect(&shown, "").contains("passphrase is needed"));
    assert!(inspect(&shown, &format!("--passphrase-file {wrong}")).contains("not the one"));
    let bytes = std::fs::read(&file).unwrap();
    let cut = h1.folder().join("cut");
    std::fs::write(&cut, &bytes[..bytes.len() - 9]).unwrap();
    let cut = cut.display().to_string();
    assert!(inspect(&cut, &format!("--passphrase-file {secret}")).contains("damaged"));
    assert!(inspect(&secret, "").contains("not a snapshot of a swarm"));

    // Without an option, a snapshot is sealed with a passphrase that this machine keeps.
    h1.sh("swarmctl token create --role viewer monitor").ok();
    let join_token = h1.token("worker");
    let by_default = save(h1, "default", "").display().to_string();
    h1.sh(&format!("{} inspect {by_default}", snapshot_command(h1))).prints("Sealed: with a passphrase");
    assert!(inspect(&shown, "").contains("backup-passphrase"));

    let restore = format!("swarmctl swarm snapshot restore --passphrase-file {secret}");
    let member = h1.sh(&format!("{restore} {shown}")).refused();
    assert!(member.contains("already part of a swarm"), "{member}");

    // The manager's machine is lost with its disk, and another one has its address.
    h1.sh("swarmctl swarm leave --force").ok();
    assert!(h1.sh(&format!("{restore} {cut}")).refused().contains("damaged"));
    h1.sh(&format!("{} restore --advertise-addr {} {by_default} 2>&1", snapshot_command(h1), h1.addr()))
        .prints("swarmctl token resume");
    assert_ne!(h1.token("worker"), join_token);
    h1.wait_status("h2", "Ready", TIMEOUT);
    assert_eq!(h1.nodes().len(), 2, "the machine is listed once");
    Web::scale(&lab, 2);
    web.assert_untouched(h1);
    assert_eq!(h2.sh("swarmctl info").ok().matches("Error").count(), 0);
}
