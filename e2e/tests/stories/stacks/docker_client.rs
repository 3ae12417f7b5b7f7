//! Stacks that Docker's client deploys.

use e2e::{Lab, TIMEOUT, wait};

use crate::services::assert_has;

pub fn a_short_name_means_the_own_stack(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("proxy", "10.1.31.0/24");
    let deploy = |stack: &str, replicas: u8| {
        let script = format!(
            r#"SERVICE="image: $IMG, networks: [proxy], hostname: {stack}"
            echo "{{version: '3.8', networks: {{proxy: {{external: true}}}}, services: {{
                db: {{$SERVICE}}, app: {{$SERVICE, deploy: {{replicas: {replicas}}}}}}}}}" > {stack}.yml
            docker stack deploy --resolve-image never -c {stack}.yml {stack} 2>&1"#
        );
        lab.host(1).sh(&script).ok()
    };
    deploy("blog", 0);
    deploy("wiki", 1);
    h1.wait_running("blog_db", 1);
    let app = lab.enter(&h1.wait_running("wiki_app", 1)[0]);
    for name in ["blog_db", "wiki_db"] {
        wait(name, TIMEOUT, || Some(app.get(name)).filter(|page| page.succeeded()).ok_or("no answer"));
    }
    (0..10).for_each(|_| assert_has(&app.get("db").ok(), &["hostname=wiki "]));
    for client in ["swarmctl", "docker"] {
        let warned =
            lab.host(1).sh(&format!("{client} service update --detach --label-add a=b wiki_db 2>&1")).ok();
        assert_has(&warned, &["the name db means both wiki_db and blog_db"]);
    }
    // Docker's client prints warnings only for the services that it updates.
    assert_has(&deploy("blog", 0), &["the name db means both blog_db and wiki_db"]);
    lab.host(1).sh("docker stack rm blog wiki; swarmctl network rm proxy").ok();
}

pub fn swarmctl_shows_the_services_tasks_and_logs_of_a_stack(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("pages", "10.1.178.0/24");
    let script = r#"service() { echo "$1: {image: $IMG, networks: [pages], stop_grace_period: 0s, command: [sh, -c, 'echo $1 is up; sleep 1000']}"; }
        echo "{version: '3.8', networks: {pages: {external: true}}, services: {$(service api), $(service db)}}" > forum.yml
        docker stack deploy --resolve-image never -c forum.yml forum
        swarmctl service create --detach --name forum_stranger --replicas 0 $IMG"#;
    h1.sh(script).ok();
    h1.wait_running("forum_api", 1);
    h1.wait_running("forum_db", 1);

    for client in ["swarmctl", "docker"] {
        let stack = |arguments: &str| h1.sh(&format!("{client} stack {arguments}")).ok();
        assert!(stack("ls --format '{{.Name}} {{.Services}}'").lines().any(|line| line == "forum 2"));
        assert_eq!(stack("services --format '{{.Name}} {{.Replicas}}' forum"), "forum_api 1/1\nforum_db 1/1");
        assert_eq!(stack("ps --format '{{.Name}}' forum"), "forum_api.1\nforum_db.1");
    }
    assert_eq!(
        h1.sh("swarmctl stack services --filter name=forum_db --format {{.Name}} forum").ok(),
        "forum_db"
    );
    let logs = wait("the output of both services", TIMEOUT, || {
        let logs = h1.sh("swarmctl stack logs --no-task-ids forum").ok();
        if logs.lines().count() == 2 { Ok(logs) } else { Err(logs) }
    });
    assert_has(&logs, &["forum_api.1@", "| api is up", "forum_db.1@", "| db is up"]);
    for command in ["services", "ps", "logs"] {
        assert_eq!(h1.sh(&format!("swarmctl stack {command} foru")).refused(), "Error: no such stack: foru");
    }
    h1.sh("docker stack rm forum; swarmctl service rm forum_stranger; swarmctl network rm pages").ok();
}
