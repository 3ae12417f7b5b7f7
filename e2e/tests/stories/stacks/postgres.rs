//! PostgreSQL under writes keeps every committed row, from Docker Compose to a restored swarm.

mod ledger;

use std::fs;
use std::time::Duration;

use e2e::docker::Daemon;
use e2e::{Host, Lab, TIMEOUT, wait};

use self::ledger::Ledger;
use crate::services::assert_has;

/// The data of `audit` is in the unnamed volume that its image declares.
const COMPOSE: &str = "
x-postgres: &postgres
  image: $POSTGRES:$TAG
  restart: always
  deploy: {update_config: {monitor: 1s}}
services:
  db: {<<: *postgres, ports: ['5432:5432'], volumes: ['data:/var/lib/postgresql/data']}
  audit: {<<: *postgres, ports: ['5433:5432']}
volumes: {data: }
";

const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

#[test]
fn no_committed_row_is_lost_from_compose_to_a_restored_swarm() {
    let lab = Lab::with_own_folders("postgres keeps its rows", 4);
    let server = lab.host(1);
    let client = lab.host(4);

    let dockerd = Daemon::start_for_compose(server);
    write_project(&lab, server);
    dockerd.sh("cd /srv/shop; docker-compose up --detach").ok();

    let mut orders = Ledger::open(client, server, 5432);
    let mut audit = Ledger::open(client, server, 5433);

    form_swarm(&lab);
    in_project(server, &format!("swarmctl import compose --force --from unix://{}", dockerd.socket_path()));
    assert_eq!(dockerd.sh("docker ps --quiet").ok(), "");
    orders.assert_survives("the import");
    audit.assert_survives("the import");

    let plan = in_project(server, "sed -i s/TAG=1/TAG=2/ .env; swarmctl stack deploy");
    assert_has(
        &plan,
        &["volume shop_data: found on h1", "(unnamed, at /var/lib/postgresql/data): found on h1"],
    );
    orders.assert_survives("the update");
    audit.assert_survives("the update");

    in_project(server, "sed -i 's/ db:/ postgres:/' compose.yaml; swarmctl stack deploy --prune");
    assert_services(server, ["shop_audit", "shop_postgres"]);
    orders.assert_survives("the rename");

    in_project(server, "swarmctl stack rollback shop");
    assert_services(server, ["shop_audit", "shop_db"]);
    orders.assert_survives("the rollback");

    rejoin(server, lab.host(2));
    orders.assert_survives("the rejoin");
    audit.assert_survives("the rejoin");

    restore(server);
    orders.assert_survives("the restore");
    audit.assert_survives("the restore");
}

fn write_project(lab: &Lab, server: &Host) {
    let directory = server.srv().join("shop");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("compose.yaml"), COMPOSE).unwrap();
    fs::write(directory.join(".env"), format!("POSTGRES={}\nTAG=1\n", lab.postgres_image())).unwrap();
}

#[track_caller]
fn in_project(server: &Host, script: &str) -> String {
    let output = server.sh_within(COMMAND_TIMEOUT, &format!("cd /srv/shop; {script} 2>&1")).ok();
    println!("{output}");
    output
}

/// The two workers are idle, so the scheduler would prefer them for a database that its data did not hold back.
fn form_swarm(lab: &Lab) {
    let members = &lab.hosts()[..3];
    members.iter().for_each(Host::start);

    let manager = lab.host(1);
    manager.init("");
    for worker in &members[1..] {
        worker.join(&manager.token("worker"), manager).ok();
    }
    manager.wait_nodes(members.len());
}

#[track_caller]
fn assert_services(manager: &Host, expected: [&str; 2]) {
    let mut names = Vec::from_iter(manager.services().into_iter().map(|service| service.name));
    names.sort();
    assert_eq!(names, expected);
}

/// Lets the only manager leave and join again as a new node, while `deputy` manages the swarm.
fn rejoin(server: &Host, deputy: &Host) {
    let earlier_id = server.node(server.name()).id;
    hand_over(server, deputy);

    // A demoted manager counts as one until it has a worker's certificate.
    wait("the server to leave", TIMEOUT, || {
        let left = server.sh("swarmctl swarm leave");
        if left.succeeded() { Ok(()) } else { Err(left) }
    });
    deputy.wait_status(server.name(), "Down", TIMEOUT);
    deputy.sh(&format!("swarmctl node rm {earlier_id}")).ok();
    server.join(&deputy.token("worker"), deputy).ok();
    deputy.wait_nodes(3);
    assert_ne!(deputy.node(server.name()).id, earlier_id);

    hand_over(deputy, server);
}

/// Makes `to` the only manager in place of `from`.
fn hand_over(from: &Host, to: &Host) {
    from.sh(&format!("swarmctl node promote {}", to.name())).ok();
    wait_manager_status(from, to, "Reachable");

    from.sh(&format!("swarmctl node demote {}", from.name())).ok();
    wait_manager_status(to, to, "Leader");
    wait(&format!("{} to be a worker", from.name()), TIMEOUT, || {
        let info = from.sh("swarmctl info");
        if info.stdout.contains("Is Manager: false") { Ok(()) } else { Err(info) }
    });
}

fn wait_manager_status(manager: &Host, node: &Host, status: &str) {
    wait(&format!("{} to be {status}", node.name()), TIMEOUT, || {
        let shown = manager.sh("swarmctl node ls --format '{{.Hostname}} {{.ManagerStatus}}'");
        if shown.stdout.contains(&format!("{} {status}", node.name())) { Ok(()) } else { Err(shown) }
    });
}

/// Destroys the swarm's only manager, which also has the data, and restores a snapshot on its machine.
fn restore(server: &Host) {
    let script = format!(
        "swarmctl swarm snapshot save --no-encryption /srv/swarm.snapshot
         swarmctl swarm leave --force
         swarmctl swarm snapshot restore --advertise-addr {} /srv/swarm.snapshot",
        server.addr()
    );
    server.sh(&script).ok();
    server.wait_nodes(3);
}
