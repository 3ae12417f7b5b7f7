//! Logs outlive their tasks.

use e2e::{Lab, TIMEOUT, wait};

use super::Project;
use crate::services::assert_has;

/// The first task fails for another reason than all later ones.
const CRASHING: &str = "
    services:
      db:
        image: $IMG
        command: [sh, -c, 'test -e /data/lock && echo stale lock file || echo disk quota exceeded; touch /data/lock; exit 1']
        volumes: ['data:/data']
        deploy: {restart_policy: {delay: 100ms, max_attempts: 5}, placement: {constraints: [node.hostname==h2]}}
    volumes: {data: }";

#[test]
fn the_first_failure_of_a_crash_loop_is_kept_until_the_stack_goes_with_its_volumes() {
    let lab = Lab::swarm("kept logs", 2, 1);
    let h1 = lab.host(1);
    h1.sh("swarmctl swarm update --task-history-limit 1").ok();
    let project = Project::new(&lab, "shop", CRASHING);
    let expected = [&["disk quota exceeded"][..], &["stale lock file"; 5]].concat();
    let kept = || std::fs::read_dir(lab.host(2).data_root().join("task-logs")).map_or(0, Iterator::count);
    let wait_kept =
        |count| wait("the node to keep the logs", TIMEOUT, || (kept() == count).then_some(()).ok_or(kept()));

    project.deploy("--detach");
    project.wait_lines("db", &expected);
    let found = project.sh("swarmctl stack logs --grep '(?i)QUOTA|space'").ok();
    assert!(found.starts_with("shop_db.1.") && found.ends_with("@h2    | disk quota exceeded"), "{found}");
    project.sh("swarmctl stack logs --grep 'quota('").fails("unclosed group at character 6");

    project.sh("swarmctl stack rm").ok();
    wait_kept(6);
    lab.host(2).terminate();
    lab.host(2).start();
    wait("the logs of the removed stack", TIMEOUT, || {
        let logs = h1.sh("swarmctl stack logs --raw --since 1h shop");
        if logs.stdout.lines().eq(expected.iter().copied()) { Ok(()) } else { Err(logs) }
    });

    let task = &found["shop_db.1.".len()..found.find('@').unwrap()];
    assert_eq!(h1.sh(&format!("swarmctl service logs --raw {task}")).ok(), "disk quota exceeded");

    a_namesake_inherits_no_rights(&lab);

    lab.host(3).kill();
    wait("the silent node to be named", TIMEOUT, || {
        let logs = h1.sh("swarmctl stack logs shop");
        if logs.succeeded() && logs.stderr.contains("no answer from h3") { Ok(()) } else { Err(logs) }
    });

    assert_has(&h1.sh("swarmctl stack rm --volumes shop 2>&1").ok(), &["no answer from h3"]);
    wait_kept(0);
    h1.sh("swarmctl stack logs shop").fails("no such stack: shop");
}

fn a_namesake_inherits_no_rights(lab: &Lab) {
    let h1 = lab.host(1);
    let create =
        "swarmctl service create -d --name shop_db --replicas 0 --label com.docker.stack.namespace=blog $IMG";
    h1.sh(create).ok();
    let search = |stack: &str| {
        h1.sh(&format!(
            "swarmctl token create --role viewer --stack {stack} >{stack}.token
             swarmctl -H https://{} --token-file {stack}.token service logs --raw --grep quota shop_db",
            h1.addr()
        ))
    };

    assert_eq!(search("blog").ok(), "");
    assert_eq!(search("shop").ok(), "disk quota exceeded");
    assert_eq!(h1.sh("swarmctl service logs shop_db").ok(), "");
    h1.sh("swarmctl service rm shop_db").ok();
}
