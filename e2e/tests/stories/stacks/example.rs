//! The project in `examples/visits` runs with real software on three hosts.

use std::net::SocketAddr;
use std::time::Duration;

use e2e::{Host, Lab, Load, TIMEOUT, wait};

use super::{Project, wait_page};

const DEPLOY_TIMEOUT: Duration = Duration::from_secs(240);

#[test]
fn the_example_is_deployed_updated_and_rolled_back_and_survives_a_power_cut() {
    let lab = Lab::swarm("the example", 1, 2);
    let (h1, project) = (lab.host(1), Project { lab: &lab, name: "visits" });
    h1.sh(concat!("cp -r ", env!("CARGO_MANIFEST_DIR"), "/../examples/visits .")).ok();
    let (nginx, postgres, busybox) = (lab.nginx_image(), lab.postgres_image(), lab.web_image());
    project.write(
        ".env",
        &format!(
            "NGINX_IMAGE={nginx}:1\nPOSTGRES_IMAGE={postgres}:1\nBUSYBOX_IMAGE={busybox}\nDB_PASSWORD=pw"
        ),
    );
    let run =
        |command: &str| h1.sh_within(DEPLOY_TIMEOUT, &format!("cd visits; swarmctl stack {command}")).ok();
    let visit = || lab.host(3).sh("curl -sS 192.168.77.12:8080");

    run("deploy");
    wait_page("Hello, visitor 1", visit);

    let database = project.task("db").id;
    let load = Load::between(&[(lab.bridge_netns(), SocketAddr::new(lab.host(2).addr().into(), 8080))]);
    load.wait_for_more(10);
    project.edit("app/page", "Hello", "Welcome");
    project.edit("nginx.conf", "location / {", "location / {\n        add_header X-Version 2;");
    project.write("migrations/002-agent.sql", "ALTER TABLE visits ADD COLUMN IF NOT EXISTS agent text;");
    run("deploy");
    visit().prints("Welcome, visitor");
    h1.sh("curl -sSI 192.168.77.11:8080").prints("X-Version: 2");
    h1.sh("swarmctl task exec visits_db.1 psql -h /tmp -c 'SELECT agent FROM visits LIMIT 1'").ok();

    run("rollback visits");
    visit().prints("Hello, visitor");
    let tally = load.finish();
    let wrong = Vec::from_iter(tally.answers.keys().filter(|answer| !answer.contains(", visitor ")));
    assert!(tally.failures.is_empty() && wrong.is_empty(), "{:#?} {wrong:#?}", tally.failures);
    assert_eq!(project.task("db").id, database);

    let before = project.task_ids();
    lab.hosts().iter().for_each(Host::power_off);
    for host in lab.hosts() {
        host.power_on();
        host.launch();
    }

    // Each service ends at once if the one before it does not answer, so only the right order gives no failed task.
    let tasks = wait("all services to run again", 2 * TIMEOUT, || {
        let mut tasks: Vec<e2e::TaskRow> = h1.try_rows("swarmctl task ls")?;
        tasks.retain(|task| !before.iter().any(|id| task.id.starts_with(id)));
        if tasks.iter().filter(|task| task.running()).count() == 5 {
            Ok(tasks)
        } else {
            Err(format!("{tasks:#?}"))
        }
    });
    assert!(
        tasks.iter().all(|task| !task.belongs_to("visits_migrate") && !task.error.contains("exit")),
        "{tasks:#?}"
    );
    wait_page("Hello, visitor", visit);
    let number: u64 = visit().ok().rsplit(' ').next().unwrap().parse().unwrap();
    assert!(number > tally.answered, "visits were lost");
}
