//! Data that no spec shows moves with its services, and survives the way back.

use e2e::docker::DockerSwarm;
use e2e::{Host, Lab, TIMEOUT, wait};

use super::super::Project;
use super::{Swarms, hang_up_during};
use crate::services::assert_has;

/// The image of `db` declares `/var/lib/postgresql/data`, so its rows are not in the named volume. The other image has a digest,
/// and so Docker's client lists no platform for it. `files` stops slowly, which leaves time for a signal.
const LEDGER: &str = "
    version: '3.8'
    services:
      db:
        image: $POSTGRES
        volumes: ['pg:/var/lib/postgresql']
        healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, retries: 100}
        deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role==worker]}}
      files:
        image: $PINNED
        stop_grace_period: 3s
        volumes: ['/srv/files:/files']
        deploy: {endpoint_mode: dnsrr}
      idle:
        image: $PINNED
        stop_grace_period: 0s
        volumes: ['archive:/archive']
        deploy: {endpoint_mode: dnsrr, replicas: 0}
    volumes: {pg: , archive: }";

const SET_ATTRIBUTES: &str =
    r#"python3 -c 'import os; [os.setxattr("old", name, b"1") for name in ["security.NTACL", "trusted.x"]]'"#;

#[test]
fn unnamed_volumes_host_paths_and_idle_volumes_survive_an_import_and_its_undo() {
    let lab = Lab::with_own_folders("import data from docker", 3);
    let swarms = Swarms { lab: &lab, docker: DockerSwarm::form(&lab, 1) };
    let h1 = lab.host(1);
    let project = Project::new(&lab, "ledger", LEDGER);
    let variables = deploy_in_docker(&swarms);
    form_beside_docker(&lab);

    let files_node = swarms.docker_host_of("ledger_files");
    files_node.sh("echo kept >/srv/files/note").ok();
    sql_in_docker(&swarms, "CREATE TABLE orders AS SELECT 42 AS number");

    let hung_up = hang_up_during(h1, &swarms.import_line("--force ledger"));
    assert_has(&hung_up, &["starting Docker's services again"]);
    swarms.wait_replicas(&["ledger_db 1/1", "ledger_files 1/1"]);
    assert_eq!(sql_in_docker(&swarms, "SELECT number FROM orders"), "42");

    let report = swarms.import("--force ledger cache").ok();
    let stays = format!("task 1 stays on {}, since it writes to /srv/files", files_node.name());
    assert_has(&report, &[&stays]);
    let diff = project.sh(&format!("{variables} swarmctl stack diff ledger")).ok();
    assert!(!diff.contains("; restarts"), "{diff}");

    h1.sh("swarmctl service update --quiet --force --update-monitor 1s ledger_db").ok();
    h1.sh("swarmctl task exec ledger_db.1 psql -h /tmp -Atc 'SELECT number FROM orders'").prints("42");
    assert_eq!(project.exec("files", "cat /files/note").ok(), "kept");
    h1.sh("swarmctl task exec cache.1 cat /cache/warm").prints("yes");
    the_idle_service_finds_its_files(&lab, &project);

    h1.sh("swarmctl task exec ledger_db.1 psql -h /tmp -c 'INSERT INTO orders VALUES (1)'").ok();
    h1.sh("swarmctl task exec cache.1 sh -c 'echo still >/cache/warm'").ok();
    project.exec("idle", "touch /archive/new").ok();

    swarms.import("--force --undo ledger cache").ok();
    swarms.wait_replicas(&["ledger_db 1/1", "ledger_files 1/1", "cache 1/1"]);
    assert_eq!(sql_in_docker(&swarms, "SELECT sum(number) FROM orders"), "43");
    assert_eq!(swarms.exec_in_docker("ledger_files", "cat /files/note"), "kept");
    assert_eq!(swarms.exec_in_docker("cache", "cat /cache/warm"), "still");
    let archive = "cd $(docker volume inspect -f {{.Mountpoint}} ledger_archive)";
    let listed =
        swarms.docker.daemons()[2].sh(&format!("{archive}; echo * / $(ls ../../ledger_archive.*/_data)"));
    assert_eq!(listed.ok(), "new old / old");
    assert_eq!(h1.sh("swarmctl config ls --quiet").ok(), "");
    assert!(!swarms.docker("docker service ls").ok().contains("swarmd-"));
}

impl Swarms<'_> {
    /// Returns the index of the host on which Docker runs the only task of `service`.
    #[track_caller]
    fn docker_index_of(&self, service: &str) -> usize {
        wait(&format!("a container of {service}"), TIMEOUT, || {
            let mut daemons = self.docker.daemons().iter();
            daemons
                .position(|daemon| !daemon.sh(&format!("docker ps -qf name={service}")).ok().is_empty())
                .ok_or("none runs")
        })
    }

    fn docker_host_of(&self, service: &str) -> &Host {
        &self.lab.hosts()[self.docker_index_of(service)]
    }

    #[track_caller]
    fn exec_in_docker(&self, service: &str, command: &str) -> String {
        let daemon = &self.docker.daemons()[self.docker_index_of(service)];
        daemon.sh(&format!("docker exec $(docker ps -qf name={service}) {command}")).ok()
    }
}

/// Returns the variables that the project needs.
fn deploy_in_docker(swarms: &Swarms<'_>) -> String {
    let lab = swarms.lab;
    for host in lab.hosts() {
        host.sh("mkdir /srv/files").ok();
    }
    let archive = "cd $(docker volume inspect -f {{.Mountpoint}} $(docker volume create ledger_archive))";
    swarms.docker.daemons()[2].sh(&format!("{archive}; echo 1999 >old; {SET_ATTRIBUTES}")).ok();

    let pinned = swarms
        .docker("docker pull -q $IMG >&2; docker image inspect -f '{{index .RepoDigests 0}}' $IMG")
        .ok();
    let variables = format!("POSTGRES={}:1 PINNED={pinned}", lab.postgres_image());
    let script = format!(
        "docker service create -d --name cache --mount target=/cache --stop-grace-period 0s $IMG
         cd ledger; {variables} docker stack deploy --resolve-image never -c compose.yaml ledger"
    );
    swarms.docker(&script).ok();

    swarms.wait_replicas(&["ledger_db 1/1", "ledger_files 1/1", "cache 1/1"]);
    swarms.exec_in_docker("cache", "sh -c 'echo yes >/cache/warm'");
    variables
}

fn form_beside_docker(lab: &Lab) {
    lab.hosts().iter().for_each(Host::start);
    let h1 = lab.host(1);
    h1.sh("swarmctl swarm init --listen-addr 0.0.0.0:2378 --data-path-port 4790").ok();

    let join = format!(
        "swarmctl swarm join --listen-addr 0.0.0.0:2378 --token {} {}:2378",
        h1.token("worker"),
        h1.addr()
    );
    for worker in &lab.hosts()[1..] {
        worker.sh(&join).ok();
    }
    h1.wait_nodes(3);
}

fn the_idle_service_finds_its_files(lab: &Lab, project: &Project<'_>) {
    lab.host(1).sh("swarmctl service scale --detach ledger_idle=1").ok();
    lab.host(1).wait_running("ledger_idle", 1);
    assert_eq!(project.exec("idle", "cat /archive/old").ok(), "1999");

    let script = r#"cd $(swarmctl volume inspect -f {{.Mountpoint}} ledger_archive)
        python3 -c 'import os; print(*sorted(os.listxattr("old")))'"#;
    assert_has(&lab.host(3).sh(script).ok(), &["security.NTACL", "trusted.x"]);
}

#[track_caller]
fn sql_in_docker(swarms: &Swarms<'_>, query: &str) -> String {
    swarms.exec_in_docker("ledger_db", &format!("psql -h /tmp -Atc '{query}'"))
}
