//! Volumes and bind mounts.

use e2e::{Lab, TIMEOUT, wait};

use super::{QUICK, assert_has, start_service, wait_error, wait_lines, wait_updated};

pub fn each_replica_finds_its_volume_again(lab: &Lab) {
    let arguments = format!(
        "--replicas 2 {QUICK} --mount 'src=rows-{{{{.Task.Slot}}}},dst=/www,volume-label=app=rows' \
            $IMG sh -c 'test -d /www/cgi-bin && hostname >> /www/who; wc -l < /www/who; sleep 1d'"
    );
    start_service(lab, "rows", 2, &arguments);
    wait_lines(lab, "rows", &["1", "1"]);

    lab.host(1).sh("swarmctl service update --detach --force rows").ok();
    wait_lines(lab, "rows", &["1", "1", "2", "2"]);

    lab.host(1).sh("swarmctl service rm rows").ok();
    start_service(lab, "rows", 2, &arguments);
    wait_lines(lab, "rows", &["3", "3"]);

    let list =
        || lab.host(1).sh("swarmctl volume ls --all-nodes --filter label=app=rows --quiet | sort").ok();
    assert_eq!(list(), "rows-1\nrows-2");
    assert_has(&lab.host(1).sh("swarmctl volume rm --all-nodes rows-1").stderr, &["in use"]);
    let node =
        lab.host(1).running("rows").into_iter().find(|task| task.slot.to_string() == "1").unwrap().node;
    assert_has(&lab.host(1).sh("swarmctl volume inspect --all-nodes rows-1").ok(), &["rows-1/_data", &node]);
    lab.host(1).sh("swarmctl service rm rows").ok();
    wait("the first volume to be free", TIMEOUT, || {
        let removed = lab.host(1).sh(&format!("swarmctl volume rm --node {node} rows-1"));
        if removed.succeeded() { Ok(()) } else { Err(removed) }
    });
    assert_has(&lab.host(1).sh("swarmctl volume release rows-1").refused(), &["rows-1"]);
    wait("the volumes to be removed", TIMEOUT, || {
        lab.host(1).sh("swarmctl volume prune --all-nodes --all --force --filter label=app=rows").ok();
        Some(list()).filter(|left| !left.is_empty()).map_or(Ok(()), Err)
    });
}

pub fn other_options_for_a_volume_are_refused(lab: &Lab) {
    let deploy = |megabytes: u8| {
        let script = format!(
            r#"echo "{{version: '3.8', volumes: {{disk: {{driver_opts: {{type: tmpfs, device: tmpfs, o: size={megabytes}m}}}}}},
                services: {{a: {{image: $IMG, stop_grace_period: 0s, command: [sh, -c, 'stat -f -c %b /d; sleep 1d'], volumes: ['disk:/d']}}}}}}" > sized.yml
            docker stack deploy -c sized.yml sized"#
        );
        lab.host(1).sh(&script)
    };
    deploy(1).ok();
    wait_lines(lab, "sized_a", &["256"]);
    let node = lab.host(1).wait_running("sized_a", 1).remove(0).node;
    assert_has(&deploy(2).stderr, &["sized_disk", &node, "option"]);
    lab.host(1).sh("docker stack rm sized").ok();
}

pub fn a_task_goes_to_the_node_that_has_its_path(lab: &Lab) {
    // All hosts share one file system, so the path has the name of the host.
    let create = |name: &str, more: &str| {
        let mount = format!("type=bind,src=$PWD/{name}-{{{{.Node.Hostname}}}},dst=/d{more}");
        lab.host(1)
            .sh(&format!("swarmctl service create -d --name {name} {QUICK} --mount {mount} $IMG sleep 1d"))
            .ok()
    };
    lab.host(1).sh("mkdir bound-h2").ok();
    create("bound", "");
    create("unbound", "");
    create("created", ",bind-create-src");
    assert_eq!(lab.host(1).wait_running("bound", 1)[0].node, "h2");
    wait_error(lab, "unbound", &["unbound-", "h1", "h2", "h3"]);
    lab.host(1).wait_running("created", 1);
    lab.host(1).sh("swarmctl service rm bound unbound created").ok();
}

#[test]
fn no_command_deletes_what_a_service_needs() {
    let lab = Lab::swarm("what services need", 1, 1);
    let on = |host, script: &str| lab.host(host).sh(script);
    let (old, new) = (lab.publish_web("kept", "1"), lab.image("web:2"));
    let arguments = format!(
        "--constraint node.hostname==h2 --restart-delay 1s {QUICK} \
            --mount src=old,dst=/o --mount 'src=db-{{{{.Task.Slot}}}},dst=/d' \
            {old} sh -c 'echo row >> /d/rows; wc -l < /d/rows; sleep 1d'"
    );
    start_service(&lab, "db", 1, &arguments);
    wait_lines(&lab, "db", &["1"]);

    on(1, &format!("swarmctl service update --detach --mount-rm /o --image {new} db")).ok();
    wait_updated(&lab, "db");
    wait_lines(&lab, "db", &["1", "2"]);

    // Scaling would replace the previous spec.
    let drained = on(1, "swarmctl node update --availability drain h2 2>&1").ok();
    assert_has(&drained, &["service db has data on node h2"]);
    wait_error(&lab, "db", &["db-1", "drained"]);
    wait("the tasks to end", TIMEOUT, || {
        Some(on(2, "docker ps -q").ok()).filter(|ids| !ids.is_empty()).map_or(Ok(()), Err)
    });

    assert_has(&on(1, "swarmctl volume prune --all-nodes -f").stderr, &["--all"]);
    on(2, "docker volume create spare").ok();
    assert_eq!(on(2, "docker volume ls -qf dangling=true").ok(), "spare");
    on(1, "swarmctl volume prune --all-nodes --all -f").ok();
    assert_eq!(on(2, "docker volume ls -q").ok(), "db-1\nold");

    on(1, "swarmctl service scale db=0").ok();
    wait("the containers to go", TIMEOUT, || {
        Some(on(2, "docker ps -aq").ok()).filter(|ids| !ids.is_empty()).map_or(Ok(()), Err)
    });
    on(2, "docker system prune -af; docker volume prune -af; swarmctl image prune -af").ok();
    let counts = on(2, "docker system df --format '{{.Type}} {{.TotalCount}} {{.Active}}'").ok();
    assert_has(&counts, &["Images 1 1", "Volumes 1 1"]);
    for removal in [
        "docker volume rm -f db-1".to_owned(),
        format!("docker rmi {new}"),
        format!("swarmctl image rm {new}"),
    ] {
        assert_has(&on(2, &removal).stderr, &["service db"]);
    }

    let (volume, moved) = (lab.host(2).data_root().join("volumes/db-1"), lab.folder().join("db-1"));
    std::fs::rename(&volume, &moved).unwrap();
    on(1, "swarmctl node update --availability active h2; swarmctl service scale -d db=1").ok();
    wait_error(&lab, "db", &["db-1 has disappeared", "volume release"]);
    std::fs::rename(&moved, &volume).unwrap();
    wait_lines(&lab, "db", &["1", "2", "3"]);

    // A volume that a user removes is not lost.
    on(1, "swarmctl service scale db=0").ok();
    wait("the volume to be free", TIMEOUT, || {
        let removed = on(2, "swarmctl volume rm --discard db-1");
        if removed.succeeded() { Ok(()) } else { Err(removed) }
    });
    on(1, "swarmctl service scale -d db=1").ok();
    wait_lines(&lab, "db", &["1", "1", "2", "3"]);
}
