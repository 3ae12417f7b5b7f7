//! DNS while the daemon does not answer. `make machine` has the proof with the real systemd.

use e2e::{Host, Lab, TIMEOUT};

use super::tasks::{create, run_container, wait_until};

#[test]
fn names_resolve_while_the_daemon_hangs_is_stopped_killed_or_fails_to_start() {
    let lab = Lab::swarm("dns standby", 1, 0);
    let host = lab.host(1);
    host.sh(
        "swarmctl network create --driver overlay --attachable net && swarmctl network create -d bridge lan",
    )
    .ok();
    let task = create(&lab, "web", "h1", "--network net");
    let attached = run_container(host, "attached", "--network net");
    let standalone = run_container(host, "standalone", "--network lan");

    let questions =
        [(task, "web."), (attached, "tasks.web."), (task, "attached."), (standalone, "standalone.")];
    let expected = questions.map(|(client, name)| {
        client.wait_lookup("the name", TIMEOUT, name, |answer| !answer.records.is_empty())
    });
    let assert_answered = || {
        for ((client, name), expected) in questions.iter().zip(&expected) {
            assert_eq!(
                client.begin_lookup(name).answers().unwrap(),
                [expected.clone(), expected.clone()],
                "{name}"
            );
        }
    };

    let stops: [fn(&Host); 2] = [|host| assert!(host.terminate().success()), Host::kill];
    for stop in stops {
        host.freeze();
        assert_answered();
        host.resume();

        stop(host);
        assert_answered();

        host.launch_with_more(&["--group", "no-such-group"]);
        assert!(!host.wait_exit().success());
        assert_answered();

        host.launch();
        assert_answered();
        host.wait_ready();
        assert_answered();

        // The daemon has taken over when it answers with a name that the standby cannot know.
        let late = run_container(host, "late", "--network net");
        task.wait_lookup("a new name", TIMEOUT, "late.", |answer| !answer.records.is_empty());
        late.wait_lookup("an old name", TIMEOUT, "web.", |answer| *answer == expected[0]);
        host.sh("swarmctl container rm --force late").ok();
        wait_until("the old standby to exit", || standbys(host) == 1);
    }
}

fn standbys(host: &Host) -> usize {
    std::fs::read_dir(host.exec_root().join("dns")).unwrap().count()
}
