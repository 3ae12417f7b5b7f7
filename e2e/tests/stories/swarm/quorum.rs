//! Loss of the quorum, and recovery by force or from a snapshot.

use std::collections::BTreeMap;

use e2e::{Host, Lab, TIMEOUT, wait};

/// Returns the process of each running task of `web`, by task id.
fn processes(lab: &Lab, manager: &Host, count: usize) -> BTreeMap<String, i32> {
    let tasks = manager.wait_running("web", count);
    tasks.iter().map(|task| (task.id.clone(), lab.enter(task).pid)).collect()
}

fn save(host: &Host, file: &str, more: &str) -> std::path::PathBuf {
    let path = host.folder().join(file);
    let shown = path.display().to_string();
    host.sh(&format!("swarmctl swarm snapshot save {more} {shown}")).ok();
    path
}

/// Asserts that the lost manager h2 returns as a worker, and can be promoted again.
fn assert_returns_as_worker(h1: &Host, h2: &Host) {
    h2.start();
    h1.wait_status("h2", "Ready", TIMEOUT);
    wait("h2 to be a worker", TIMEOUT, || {
        let refused = h2.sh("swarmctl node ls");
        if refused.to_string().contains("not a swarm manager") { Ok(()) } else { Err(refused) }
    });
    h1.sh("swarmctl node promote h2").ok();
    wait("h2 to be a manager with the current state", TIMEOUT, || {
        let shown = h2.sh("swarmctl service ls");
        if shown.to_string().contains("3/3") { Ok(()) } else { Err(shown) }
    });
    wait("all managers to be up to date", TIMEOUT, || {
        let shown = h2.sh("swarmctl node ls --format {{.Hostname}}:{{.Lag}}").ok();
        let lines: Vec<&str> = shown.lines().collect();
        if lines == ["h1:0", "h2:0", "h3:", "h4:"] { Ok(()) } else { Err(shown) }
    });
}

#[test]
fn force_new_cluster_keeps_all_services() {
    let lab = Lab::swarm("force new cluster", 3, 1);
    let [h1, h2, h3, h4] = [1, 2, 3, 4].map(|number| lab.host(number));
    h1.create_network("net", "10.0.9.0/24");
    let placed = "node.role==worker";
    h1.sh(&format!(
        "swarmctl service create --replicas 2 --network net --constraint {placed} --name web $IMG"
    ))
    .ok();
    let before = processes(&lab, h1, 2);

    // While there is a leader, a new cluster cannot be forced, and never on a worker.
    let force = "swarmctl swarm init --force-new-cluster";
    assert!(h1.sh(force).refused().contains("has a leader"));
    assert!(h4.sh(force).refused().contains("not a manager"));

    h2.kill();
    h3.kill();
    let mut attempt = 0;
    wait("writes to fail", TIMEOUT, || {
        attempt += 1;
        let output = h1.sh(&format!("swarmctl node update --label-add attempt={attempt} h4"));
        if output.succeeded() { Err(output) } else { Ok(()) }
    });
    // Reads still work without a quorum.
    assert_eq!(h1.nodes().len(), 4);
    assert!(h1.sh("swarmctl service ls").ok().contains("web"));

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
    assert_eq!(processes(&lab, h1, 2), before, "no task was touched");
    let managers: Vec<String> = h1
        .nodes()
        .into_iter()
        .filter(|node| !node.manager_status.is_empty())
        .map(|node| node.hostname)
        .collect();
    assert_eq!(managers, ["h1"]);
    h1.wait_status("h4", "Ready", TIMEOUT);
    h1.sh("swarmctl service scale web=3").ok();
    h1.wait_running("web", 3);

    assert_returns_as_worker(h1, h2);
}

#[test]
fn a_swarm_is_restored_from_a_snapshot() {
    let lab = Lab::swarm("a swarm is restored", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    h1.create_network("net", "10.0.9.0/24");
    h1.sh("swarmctl service create --network net --constraint node.hostname==h2 --name web $IMG").ok();
    let before = processes(&lab, h1, 1);
    let secret = h1.folder().join("passphrase");
    std::fs::write(&secret, "correct horse\n").unwrap();
    let secret = secret.display().to_string();

    let file = save(h1, "sealed", &format!("--passphrase-file {secret}"));
    let open = save(h1, "open", "");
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
        |file: &str, more: &str| h1.sh(&format!("swarmctl swarm snapshot inspect {more} {file}")).refused();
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
    let restore = format!("swarmctl swarm snapshot restore --passphrase-file {secret}");
    let member = h1.sh(&format!("{restore} {shown}")).refused();
    assert!(member.contains("already part of a swarm"), "{member}");

    // The manager's machine is lost with its disk, and another one has its address.
    h1.sh("swarmctl swarm leave --force").ok();
    assert!(h1.sh(&format!("{restore} {cut}")).refused().contains("damaged"));
    h1.sh(&format!("{restore} --advertise-addr {} {shown}", h1.addr())).ok();
    h1.wait_status("h2", "Ready", TIMEOUT);
    assert_eq!(processes(&lab, h1, 1), before, "the worker's task was not touched");
    assert_eq!(h1.nodes().len(), 2, "the machine is listed once");
    h1.sh("swarmctl service scale web=2").ok();
    h1.wait_running("web", 2);
    assert_eq!(h2.sh("swarmctl info").ok().matches("Error").count(), 0);
}
