//! A machine that shuts down stops its containers in order. `make machine` shows the same with systemd.

use std::fs;

use e2e::{Lab, Load, TIMEOUT, wait};

/// On SIGUSR1 this uses the network, and then leaves the file `/notes/$0`. Other signals leave none.
const FAREWELL: &str =
    r#"trap "wget -qO- 192.168.77.1:5000/v2/ >/notes/$0; exit" USR1; touch /tmp/ok; sleep 1d & wait"#;

#[test]
fn containers_get_their_signals_and_tasks_move_without_losing_a_request() {
    let lab = Lab::swarm("a shutdown", 1, 1);
    let (h1, h2, notes) = (lab.host(1), lab.host(2), lab.folder().join("notes"));
    fs::create_dir(&notes).unwrap();
    let (before, notes_mount) =
        (h2.kernel_state(), format!("--mount type=bind,src={},dst=/notes", notes.display()));
    let polite = format!("--detach --name polite --stop-signal USR1 {notes_mount}");
    let services = format!(
        "swarmctl service create {polite} --constraint node.hostname==h2 --restart-condition on-failure \
            $IMG sh -c '{FAREWELL}' task
        swarmctl service create --detach --name web --replicas 2 --publish 8080:80 --restart-delay 1h {}:1 /bin/graceful",
        lab.graceful_image()
    );
    lab.host(1).sh(&services).ok();
    let container = format!(
        "docker run {polite} --restart unless-stopped --network own $IMG sh -c '{FAREWELL}' container"
    );
    lab.host(2).sh(&format!("docker network create own; {container}")).ok();
    lab.enter(&h1.wait_running("polite", 1)[0]).sh("until [ -e /tmp/ok ]; do sleep 0.1; done").ok();
    assert!(h1.wait_running("web", 2).iter().any(|task| task.node == "h2"));
    lab.bridge_sh(&format!("until curl -sf -m 2 {}:8080; do sleep 0.1; done", h1.addr())).ok();
    let load = Load::between(&[(lab.bridge_netns(), (h1.addr(), 8080).into())]);

    assert!(h2.terminate().success());
    h2.launch_with_more(&["shutdown"]);
    assert!(h2.wait_exit().success());
    for file in ["task", "container"] {
        assert_eq!(fs::read_to_string(notes.join(file)).unwrap().trim(), "{}", "{file}");
    }
    assert_eq!(h2.kernel_state().difference(&before).next(), None);
    h1.wait_tasks("web to leave h2", TIMEOUT, "web", |tasks| {
        (tasks.iter().filter(|task| task.running() && task.node == "h1").count() == 2).then_some(())
    });
    assert_eq!(load.finish().failures, [""; 0]);

    h2.power_off();
    h2.power_on();
    h2.start();
    h1.wait_running("polite", 1);
    wait("the container to run again", TIMEOUT, || {
        let answer = lab.host(2).sh("docker exec polite true");
        if answer.succeeded() { Ok(()) } else { Err(answer) }
    });
}
