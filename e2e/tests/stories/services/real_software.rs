//! nginx and PostgreSQL from Debian's packages keep serving through an update, a drain and restarts of the daemons.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;

use e2e::{Host, Lab, Load, TIMEOUT, TaskProcess, wait};

/// Commits transactions in one session, and prints the id of each. It says when it has lost the session.
const TELLER: &str = r"
while :; do
    printf '%s\n' 'CREATE TABLE IF NOT EXISTS ledger (id serial);' \
        'INSERT INTO ledger DEFAULT VALUES RETURNING id \watch 0.1' | psql -h db -qAt
    echo session lost
    sleep 1
done";

fn create(manager: &Host, arguments: &str) {
    manager.sh(&format!("swarmctl service create --detach --network shop {arguments}")).ok();
}

fn logs(manager: &Host, service: &str) -> String {
    let output = manager.sh(&format!("swarmctl service logs --raw {service}"));
    assert!(output.succeeded(), "{output}");
    output.stdout + &output.stderr
}

fn ids(text: &str) -> BTreeSet<u64> {
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

/// Waits until more requests are answered, and more transactions are committed.
fn keeps_serving(manager: &Host, load: &Load) {
    let before = ids(&logs(manager, "teller")).len();
    load.wait_for_more(100);
    wait("more transactions", TIMEOUT, || {
        let output = logs(manager, "teller");
        if ids(&output).len() > before + 3 { Ok(()) } else { Err(output) }
    });
}

fn user_of(task: TaskProcess) -> u32 {
    fs::metadata(format!("/proc/{}", task.pid)).unwrap().uid()
}

fn update(manager: &Host, service: &str, image: &str, replicas: usize) {
    manager.sh(&format!("swarmctl service update --detach --image {image} {service}")).ok();
    manager.wait_tasks(&format!("{service} to be updated"), TIMEOUT * 3, service, |tasks| {
        let updated = tasks.iter().filter(|task| task.running() && task.image == image);
        (updated.count() == replicas).then_some(())
    });
}

#[test]
fn requests_and_transactions_flow_through_updates_a_drain_and_restarts() {
    let lab = Lab::swarm("real software", 1, 2);
    let (h1, nginx, postgres) = (lab.host(1), lab.nginx_image(), lab.postgres_image());
    h1.create_network("shop", "10.0.9.0/24");
    create(
        h1,
        &format!(
            "--name db --constraint node.hostname==h2 \
             --mount src=ledger,dst=/var/lib/postgresql/data {postgres}:1"
        ),
    );
    create(h1, &format!("--name web --replicas 3 --publish 8080:80 --update-monitor 0s {nginx}:1"));
    let (web, db) = (h1.wait_running("web", 3), h1.wait_running_within(TIMEOUT * 3, "db", 1));
    assert_eq!([&web[0], &db[0]].map(|task| user_of(lab.enter(task))), [33, 999]);
    lab.enter(&web[0]).sh("grep -q ' /var/cache/nginx ' /proc/mounts").ok();
    let teller = format!("--name teller --constraint node.hostname==h1 --no-healthcheck {postgres}:1");
    create(h1, &format!("{teller} sh -c {}", e2e::quoted(TELLER)));
    h1.wait_running("teller", 1);

    let entries =
        Vec::from_iter(lab.hosts().iter().map(|host| (lab.bridge_netns(), (host.addr(), 8080).into())));
    for (_, entry) in &entries {
        wait("the published port", TIMEOUT, || {
            let answer = lab.bridge_sh(&format!("curl -sSf -m 2 http://{entry}/"));
            if answer.succeeded() { Ok(()) } else { Err(answer) }
        });
    }
    let load = Load::between(&entries);
    keeps_serving(h1, &load);

    update(h1, "web", &format!("{nginx}:2"), 3);
    assert!(logs(h1, "web").contains("(SIGQUIT) received"));
    keeps_serving(h1, &load);

    h1.sh("swarmctl node update --availability drain h3").ok();
    h1.wait_tasks("web to leave h3", TIMEOUT, "web", |tasks| {
        (tasks.iter().filter(|task| task.running() && task.node != "h3").count() == 3).then_some(())
    });
    keeps_serving(h1, &load);

    for host in lab.hosts() {
        host.terminate();
        load.wait_for_more(100);
        host.start();
    }
    h1.wait_nodes(3);
    keeps_serving(h1, &load);
    assert!(!logs(h1, "teller").contains("session lost"));

    // With SIGTERM, PostgreSQL would wait for the teller's session until it is killed.
    update(h1, "db", &format!("{postgres}:2"), 1);
    keeps_serving(h1, &load);
    let of_db = logs(h1, "db");
    assert!(of_db.contains("received fast shutdown request") && !of_db.contains("recovery"), "{of_db}");
    let committed = ids(&logs(h1, "teller"));
    let stored = lab.enter(&h1.running("db")[0]).sh("/bin/psql -h 127.0.0.1 -U postgres -Atc 'TABLE ledger'");
    assert_eq!(committed.difference(&ids(&stored.ok())).next(), None, "a committed transaction is lost");

    let tally = load.finish();
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);
    assert!(tally.answers.keys().all(|answer| answer.starts_with("nginx on ")), "{tally:#?}");
}
