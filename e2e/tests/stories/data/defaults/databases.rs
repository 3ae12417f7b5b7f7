//! PostgreSQL and Redis, started without any option about volumes, never answer from empty or older data.
//!
//! A client counts in each database without pause, and keeps all answers. A database that had lost a write would repeat a number.

use std::fs;
use std::path::PathBuf;

use e2e::{Background, Output, quoted, wait};

use super::*;

const POSTGRES_DATA: &str = "/var/lib/postgresql/data";
/// Without these, Redis itself would lose its latest writes in a crash.
const REDIS_OPTIONS: &str = "--appendonly yes --appendfsync always";
const COUNT_ROWS: &str =
    "CREATE TABLE IF NOT EXISTS t (); INSERT INTO t DEFAULT VALUES; SELECT count(*) FROM t";

struct Counter {
    answers: PathBuf,
    _client: Background,
}

/// Knows the services by their present names.
struct Databases<'a> {
    lab: &'a Lab,
    services: [&'static str; 2],
    counters: [Counter; 2],
}

#[test]
fn databases_of_service_create_keep_their_data() {
    let lab = three_hosts("databases as services");
    let manager = lab.host(1);
    let create = "swarmctl service create --detach --restart-delay 1s --name";
    manager.sh(&format!("{create} postgres --publish 5432:5432 {}:1", lab.postgres_image())).ok();
    manager.sh(&format!("{create} redis --publish 6379:6379 {} {REDIS_OPTIONS}", lab.redis_image())).ok();
    let databases = Databases::open(&lab, ["postgres", "redis"]);

    for (service, path) in [("postgres", POSTGRES_DATA), ("redis", "/data")] {
        let update = |flags: &str| manager.sh(&format!("swarmctl service update --detach {flags} {service}"));
        databases.replace(service, "the update", || drop(update("--env-add TZ=UTC").ok()));

        let volume = databases.volume_of(service);
        let mount = |name: &str| format!("--mount-add source={name},target={path}");
        update(&mount(&format!("{service}-data"))).fails(&mount(&volume));
        databases.replace(service, "the rename", || drop(update(&mount(&volume)).ok()));
    }
    databases.go_through_faults();
}

#[test]
fn databases_of_a_stack_keep_their_data() {
    let lab = three_hosts("databases in a stack");
    let [postgres_image, redis_image] = [lab.postgres_image(), lab.redis_image()];
    let deploy =
        |[postgres, redis]: [&str; 2], [postgres_more, redis_more]: [&str; 2], volumes: &str| -> Output {
            let project = format!(
                "services:
  {postgres}: {{image: '{postgres_image}:1', ports: ['5432:5432'], {postgres_more}}}
  {redis}: {{image: '{redis_image}', ports: ['6379:6379'], command: '{REDIS_OPTIONS}', {redis_more}}}
volumes: {{{volumes}}}"
            );
            let script = format!("printf %s {} | swarmctl stack deploy --prune -c - shop", quoted(&project));
            lab.host(1).sh_within(3 * TIMEOUT, &script)
        };
    deploy(["postgres", "redis"], [""; 2], "").ok();
    let mut databases = Databases::open(&lab, ["shop_postgres", "shop_redis"]);

    deploy(["postgres", "redis"], ["environment: [TZ=UTC]"; 2], "").ok();
    databases.assert_count_on("the update");

    let [rows, keys] = databases.services.map(|service| databases.volume_of(service));
    deploy(["db", "redis"], [""; 2], "").fails(&format!("name: {rows}"));
    deploy(["postgres", "queue"], [""; 2], "").fails(&format!("name: {keys}"));

    let mounts = [&format!("volumes: ['rows:{POSTGRES_DATA}']"), "volumes: ['keys:/data']"];
    deploy(["db", "queue"], mounts, &format!("rows: {{name: {rows}}}, keys: {{name: {keys}}}")).ok();
    databases.services = ["shop_db", "shop_queue"];
    databases.assert_count_on("the rename");

    // The faults shall meet a database whose volume has no name in the project.
    lab.host(1).sh_within(3 * TIMEOUT, "swarmctl stack rollback shop").ok();
    databases.services = ["shop_postgres", "shop_redis"];
    databases.assert_count_on("the rollback");
    databases.go_through_faults();
}

impl<'a> Databases<'a> {
    /// The clients go through the routing mesh of h3, so they would reach a task on any node.
    fn open(lab: &'a Lab, services: [&'static str; 2]) -> Self {
        let manager = lab.host(1);
        assert!(services.iter().all(|service| node_of(manager, service) == "h2"));
        open_h3(manager);

        let entry = lab.host(3).addr();
        let counters = [
            Counter::start(
                manager,
                "postgres",
                &format!("psql -qAt -h {entry} -U postgres -c '{COUNT_ROWS}'"),
            ),
            Counter::start(manager, "redis", &format!("redis-cli -h {entry} incr count")),
        ];
        let databases = Self { lab, services, counters };
        databases.assert_count_on("the start");
        databases
    }

    fn go_through_faults(&self) {
        let [manager, worker] = [1, 2].map(|number| self.lab.host(number));

        let processes = self.services.map(|service| self.lab.enter(&manager.wait_running(service, 1)[0]).pid);
        manager.kill();
        worker.sh(&format!("kill -9 {} {}", processes[0], processes[1])).ok();
        self.assert_count_on("the crash without managers");
        manager.start();
        manager.wait_nodes(3);

        manager.sh("swarmctl node update --availability drain h2").ok();
        self.services.iter().for_each(|service| assert_waits_for_h2(manager, service));
        manager.sh("swarmctl node update --availability active h2").ok();
        self.services.iter().for_each(|service| assert_eq!(node_of(manager, service), "h2"));
        self.assert_count_on("the drain");

        worker.power_off();
        manager.wait_status("h2", "Down", TIMEOUT);
        self.services.iter().for_each(|service| assert_waits_for_h2(manager, service));
        worker.power_on();
        worker.start();
        self.assert_count_on("the return of the dead node");
    }

    /// Waits until `change` has replaced the service's task.
    fn replace(&self, service: &str, event: &str, change: impl FnOnce()) {
        let manager = self.lab.host(1);
        let old = manager.wait_running(service, 1).remove(0);
        change();
        manager.wait_running_without(&old, service, 1);
        self.assert_count_on(event);
    }

    fn volume_of(&self, service: &str) -> String {
        self.lab.host(2).sh(&format!("swarmctl volume ls --quiet | grep '^{service}[.]1-'")).ok()
    }

    #[track_caller]
    fn assert_count_on(&self, event: &str) {
        for (service, counter) in self.services.iter().zip(&self.counters) {
            let count = counter.assert_counts_on(&format!("{service} after {event}"));
            println!("after {event}, {service} has counted to {count}");
        }
    }
}

impl Counter {
    fn start(client: &Host, name: &str, command: &str) -> Self {
        let answers = client.folder().join(format!("answers-{name}"));
        fs::write(&answers, "").unwrap();
        let script = format!("while :; do timeout 5 {command} >>{}; sleep 0.2; done", answers.display());
        Self { answers, _client: client.start_program("sh", &["-c", &script]) }
    }

    /// Waits for more answers, and asserts that each answer so far was higher than the one before. Returns the last.
    #[track_caller]
    fn assert_counts_on(&self, what: &str) -> u64 {
        let wanted = self.answers().len() + 5;
        let answers = wait(&format!("answers of {what}"), 3 * TIMEOUT, || {
            Some(self.answers()).filter(|answers| answers.len() >= wanted).ok_or("there are too few")
        });

        let step_back = answers.windows(2).find(|pair| pair[1] <= pair[0]);
        assert!(step_back.is_none(), "{what} has answered from older data: {step_back:?}");
        answers[answers.len() - 1]
    }

    /// Leaves out errors, and a last line that is incomplete.
    fn answers(&self) -> Vec<u64> {
        let text = fs::read_to_string(&self.answers).unwrap();
        text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.parse().ok()).collect()
    }
}
