//! Commands that reach the tasks of other nodes.

use e2e::{Lab, TIMEOUT, wait};

use super::{QUICK, assert_has, start_service, wait_lines};

pub fn commands_reach_a_task_through_any_manager(lab: &Lab) {
    let arguments = format!(
        "--constraint node.hostname==h3 --hostname far {QUICK} $IMG \
            sh -c 'while :; do echo tick; sleep 0.2; done'"
    );
    start_service(lab, "far", 1, &arguments);
    lab.host(2).wait_running("far", 1);
    lab.host(1).sh("head -c 20000000 /dev/urandom > noise; mkdir -p tree/a; echo leaf > tree/a/b").ok();
    let digest = lab.host(1).sh("md5sum < noise").ok();

    // One of the managers has the worker's stream, and the other has to pass requests on.
    for (manager, client) in [(1, "docker"), (2, "swarmctl task")] {
        let run = |line: &str| lab.host(manager).sh(&line.replace("CLIENT", client));
        assert_eq!(run("swarmctl task exec far.1 hostname; docker exec far.1 hostname").ok(), "far\nfar");
        assert_eq!(run("CLIENT exec far.1 sh -c 'exit 7'").code, 7);
        assert_eq!(run("CLIENT exec -i far.1 md5sum < noise").ok(), digest);
        assert_has(&run("CLIENT exec -t far.1 tty").ok(), &["/dev/pts/"]);
        assert_has(&run("CLIENT top far.1").ok(), &["PID", "tick"]);
        assert_has(&run("CLIENT stats --no-stream far.1").ok(), &["far.1", "iB / "]);
        assert_eq!(
            run("rm -rf back; CLIENT cp tree far.1:/tmp/; CLIENT cp far.1:/tmp/tree back; cat back/a/b").ok(),
            "leaf"
        );
    }

    let inspected = "docker inspect --format '{{.Status.State}} {{.Config.Hostname}}' $(docker service ps -q --no-trunc far)";
    assert_eq!(lab.host(1).sh(inspected).ok(), "running far");
    let signalled = "mkfifo pid; swarmctl task exec far -- sh -c 'trap \"exit 5\" TERM; echo ready; sleep 60 >&- 2>&- & wait' > pid &
        read ready < pid; kill -TERM $!; wait $!";
    assert_eq!(lab.host(1).sh(signalled).code, 5);
    let exec = format!("{} task exec", lab.host(2).ctl_line());
    // crun sets the first size while the process already runs.
    let resized = format!(
        r#"cat > resize.sh <<'END'
            stty rows 31 cols 97; terminal=$(tty)
            (until {exec} far -- test -e /tmp/sized; do sleep 0.1; done; stty -F $terminal rows 40) &
            {exec} -it far -- sh -c 'sized() {{ until stty size | grep -x "$1"; do sleep 0.1; done; }}
                sized "31 97"; touch /tmp/sized; sized "40 97"'
END
        mkfifo keys; timeout 60 script -qec 'sh resize.sh' /dev/null 0<> keys"#
    );
    assert_has(&lab.host(2).sh(&resized).ok(), &["31 97", "40 97"]);
    assert_eq!(lab.host(2).sh("swarmctl task attach far | head -1").ok(), "tick");
    assert_has(&lab.host(1).sh("swarmctl task exec far.2 -- true").refused(), &["far"]);
    assert_has(&lab.host(3).sh("swarmctl task exec far -- true").refused(), &["manager"]);
    lab.host(1).sh("swarmctl service rm far").ok();
}

pub fn logs_have_details_and_reach_a_syslog_server(lab: &Lab) {
    let server = lab.host(3).bind_udp(("127.0.0.1", 5514));
    server.set_read_timeout(Some(TIMEOUT)).unwrap();
    let arguments = format!(
        "--constraint node.hostname==h3 {QUICK} --env TIER=front --log-driver syslog --log-opt env=TIER \
            --log-opt syslog-address=udp://127.0.0.1:5514 $IMG sh -c 'echo hello; sleep 1d'"
    );
    start_service(lab, "logged", 1, &arguments);

    let mut message = [0; 1024];
    let length = server.recv(&mut message).unwrap();
    assert_has(&String::from_utf8_lossy(&message[..length]), &["hello"]);
    wait_lines(lab, "logged", &["hello"]);

    let logs = |line: &str| lab.host(1).sh(&format!("{line} logged")).ok();
    assert_has(&logs("swarmctl service logs --details"), &["TIER=front"]);
    assert_has(&logs("docker service logs --details"), &["TIER=front"]);
    assert_has(&logs("swarmctl service logs --no-trunc"), &[&lab.host(1).running("logged")[0].id]);
    assert!(logs("swarmctl service logs --no-task-ids").starts_with("logged.1@h3"));
    assert_eq!(
        ["--until 1h", "--since 0s", "--tail 0"].map(|flag| logs(&format!("swarmctl service logs {flag}"))),
        [""; 3]
    );
    assert!(logs("swarmctl service logs --raw --since 1h --tail 1 --timestamps").ends_with("Z hello"));
    let refused =
        lab.host(1).sh("swarmctl service update --log-opt max-size=huge --log-driver local logged").refused();
    assert_has(&refused, &["max-size", "huge"]);

    lab.host(1).sh("swarmctl service rm logged").ok();
    wait("the events of the service and its task", TIMEOUT, || {
        let events = lab.host(2).sh("swarmctl events --since 1h --until 0s --filter service=logged").ok();
        let has_all = ["service create", "task create", "state.new=running", "service remove"]
            .iter()
            .all(|word| events.contains(word));
        if has_all { Ok(()) } else { Err(events) }
    });
}
