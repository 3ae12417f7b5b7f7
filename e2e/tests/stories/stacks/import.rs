//! A user moves from Docker's swarm mode on the same three machines, as `docs/start/from-docker-swarm.md` describes it.

mod compose;
mod data;

use std::time::Duration;

use e2e::docker::DockerSwarm;
use e2e::manual::{Step, steps};
use e2e::{Host, Lab, Output, TIMEOUT, wait};

use super::{Project, wait_page};
use crate::getting_started::follow;

const GUIDE: &str = include_str!("../../../../docs/start/from-docker-swarm.md");
const IMPORT_TIMEOUT: Duration = Duration::from_secs(300);
const PASSWORD: &str = "only-in-memory-4711";

/// Docker's virtual addresses need IPVS, which not every kernel has.
const SHOP: &str = "
    version: '3.8'
    services:
      web:
        image: $IMG
        environment: {PRICE: 5$$}
        ports: ['8080:80']
        configs: [site]
        deploy: {replicas: 2, resources: {limits: {cpus: '0.5', memory: 64M}}}
      db:
        image: $POSTGRES
        secrets: [password]
        volumes: ['data:/var/lib/postgresql/data']
        healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, retries: 100}
        deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.disk==ssd]}}
      agent: {image: $IMG, deploy: {mode: global, endpoint_mode: dnsrr}}
    volumes: {data: }
    configs: {site: {file: site.conf}}
    secrets: {password: {external: true}}";

struct Swarms<'a> {
    lab: &'a Lab,
    docker: DockerSwarm<'a>,
}

impl Swarms<'_> {
    fn docker(&self, script: &str) -> Output {
        self.docker.daemons()[0].sh(script)
    }

    /// Each host of the lab has another directory for Docker.
    fn import_line(&self, arguments: &str) -> String {
        let roots =
            "--docker-root h1=$PWD/h1/docker --docker-root h2=$PWD/h2/docker --docker-root $PWD/h3/docker";
        let from = self.docker.daemons()[0].socket_path();
        format!("swarmctl import docker --from unix://{from} {roots} {arguments}")
    }

    fn import(&self, arguments: &str) -> Output {
        self.lab.host(1).sh_within(IMPORT_TIMEOUT, &self.import_line(arguments))
    }

    #[track_caller]
    fn import_as_printed(&self, step: &Step) -> Output {
        let output = self.import(&step.command.replace("swarmctl import docker", "--force"));
        assert_eq!(step.compare(self.lab, &output), Ok(()));
        output
    }

    #[track_caller]
    fn wait_replicas(&self, expected: &[&str]) {
        wait(&format!("Docker to have {expected:?}"), 2 * TIMEOUT, || {
            let listed = self.docker("docker service ls --format '{{.Name}} {{.Replicas}}'");
            if expected.iter().all(|line| listed.stdout.lines().any(|it| it == *line)) {
                Ok(())
            } else {
                Err(listed)
            }
        });
    }

    fn sql_in_docker(&self, query: &str) -> String {
        self.docker.daemons()[2]
            .sh(&format!("docker exec $(docker ps -qf name=shop_db) psql -h /tmp -Atc '{query}'"))
            .ok()
    }
}

#[test]
fn a_docker_swarm_moves_in_with_its_secrets_and_its_database() {
    let lab = Lab::with_own_folders("import from docker", 3);
    let swarms = Swarms { lab: &lab, docker: DockerSwarm::form(&lab, 1) };
    let h1 = lab.host(1);
    let project = Project::new(&lab, "shop", SHOP);
    let third = swarms.docker.daemons()[2].sh("docker info --format {{.Swarm.NodeID}}").ok();
    project.write("site.conf", "title=$Shop\n");
    swarms
        .docker(&format!(
            "printf {PASSWORD} | docker secret create password -
         docker node update --label-add disk=ssd {third}
         docker service create -d --name windows --replicas 0 --credential-spec file://a.json $IMG
         cd shop; POSTGRES={}:1 docker stack deploy -c compose.yaml shop",
            lab.postgres_image()
        ))
        .ok();
    swarms.wait_replicas(&["shop_web 2/2", "shop_db 1/1", "shop_agent 3/3"]);
    swarms.sql_in_docker("CREATE TABLE orders AS SELECT 42 AS number");
    let [joins @ .., report, import, undo] = &steps(GUIDE)[..] else {
        panic!("the guide lacks its commands")
    };
    join_beside_docker(&swarms, joins);

    let report = swarms.import_as_printed(report);
    assert!(report.code == 1 && h1.services().is_empty(), "{report}");
    swarms.import("shop").fails("--force");
    swarms.import("--force --docker-root h3=/tmp shop").fails("shop cannot move");

    swarms.import_as_printed(import);

    swarms.wait_replicas(&["shop_web 0/0", "shop_db 0/0", "shop_agent 0/0"]);
    assert_eq!(project.task("db").node, "h3");
    h1.sh("swarmctl task exec shop_db.1 psql -h /tmp -Atc 'SELECT number FROM orders'").prints("42");
    assert_eq!(project.exec("db", "cat /run/secrets/password").ok(), PASSWORD);
    assert_eq!(project.exec("web", "cat /site").ok(), "title=$Shop");
    project.exec("web", "ping -c 1 -W 5 tasks.db").ok();
    wait_page("version=1", || lab.bridge_sh("curl -sS -m 2 192.168.77.12:8080"));
    let on_disk = lab
        .hosts()
        .iter()
        .flat_map(|host| host.files_containing(PASSWORD))
        .filter(|file| !file.contains("/run/"));
    assert_eq!(Vec::from_iter(on_disk), [""; 0]);
    assert!(!swarms.docker("docker service ls; docker images").ok().contains("import"));

    both_files_describe_what_runs(&swarms, &project);
    a_failed_move_is_taken_back_and_a_drained_manager_gives_its_secrets(&swarms, &third);

    h1.sh("swarmctl task exec shop_db.1 psql -h /tmp -c 'INSERT INTO orders VALUES (1)'").ok();
    swarms.import_as_printed(undo);
    swarms.wait_replicas(&["shop_web 2/2", "shop_db 1/1"]);
    assert_eq!(swarms.sql_in_docker("SELECT sum(number) FROM orders"), "43");
}

/// Runs `import` in the background, and hangs up as soon as it stops something in Docker. Returns its output.
#[track_caller]
fn hang_up_during(host: &Host, import: &str) -> String {
    let script = format!(
        "log=$(mktemp -p {}); {import} >$log 2>&1 &
         until grep -q '^stopping' $log; do kill -0 $! || break; sleep 0.05; done
         kill -HUP $! || true
         code=0; wait $! || code=$?
         cat $log; test $code = 129",
        host.folder().display()
    );
    host.sh_within(IMPORT_TIMEOUT, &script).ok()
}

fn join_beside_docker(swarms: &Swarms<'_>, steps: &[Step]) {
    let [init, second, third] = steps else { panic!("the guide lacks its commands") };
    let lab = swarms.lab;
    let h1 = lab.host(1);
    lab.hosts().iter().for_each(Host::start);
    h1.sh("swarmctl swarm init").fails("--listen-addr");
    swarms.import("--dry-run").fails("--listen-addr 0.0.0.0:2378 --data-path-port 4790");
    follow(lab, init);
    follow(lab, second);
    follow(lab, third);
    h1.wait_nodes(3);
}

fn both_files_describe_what_runs(swarms: &Swarms<'_>, project: &Project<'_>) {
    let written = swarms.import("--write written shop");
    assert!(written.succeeded() && written.stderr.is_empty(), "{written}");
    swarms.import("--write written shop").fails("exists");
    let postgres = swarms.lab.image("postgres:1");
    for file in ["compose.yaml", "../written/shop/compose.yaml"] {
        let diff = project.sh(&format!("POSTGRES={postgres} swarmctl stack diff -c {file} shop")).ok();
        assert!(!diff.contains("; restarts") && !diff.contains("create "), "{file}: {diff}");
    }
}

/// The service has an image that only Docker has, and it runs only while the story allows that.
fn a_failed_move_is_taken_back_and_a_drained_manager_gives_its_secrets(swarms: &Swarms<'_>, third: &str) {
    let h1 = swarms.lab.host(1);
    let image = swarms.lab.image("only-in-docker");
    swarms.docker.daemons()[2]
        .sh(&format!("docker tag $(docker images -q --filter reference=${{IMG%:*}} | head -1) {image}"))
        .ok();
    swarms.docker(&format!(
        "docker pull $IMG; docker tag $IMG {image}
         docker node update --availability drain $(docker info --format {{{{.Swarm.NodeID}}}})
         printf second | docker secret create token -
         docker service create -d --name lone --secret token --constraint node.id=={third} --stop-grace-period 1s {image}"
    )).ok();
    swarms.wait_replicas(&["lone 1/1"]);
    h1.sh("swarmctl service create -d --name blocker --constraint node.hostname==h3 --reserve-cpu $(nproc) $IMG").ok();
    swarms.docker("docker service update -d --reserve-cpu 0.5 lone").ok();
    h1.wait_running("blocker", 1);
    wait("Docker to update the service", TIMEOUT, || {
        let state = swarms.docker("docker service inspect -f {{.UpdateStatus.State}} lone");
        if state.stdout.contains("completed") { Ok(()) } else { Err(state) }
    });

    swarms.import("--force --timeout 15s lone").fails("0 of the 1 tasks of lone run");

    swarms.wait_replicas(&["lone 1/1"]);
    h1.sh("swarmctl service rm blocker").ok();
    swarms.import("--force lone").prints("lone has moved");
    assert_eq!(h1.sh("swarmctl task exec lone.1 cat /run/secrets/token").ok(), "second");
    h1.sh("swarmctl image ls --swarm").prints("only-in-docker");
}
