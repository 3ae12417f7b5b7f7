//! Reads on managers: linearizable ones, and stale ones that come with a warning.

use std::time::Duration;

use e2e::{Host, Lab, Output, TIMEOUT, wait};

const LINEARIZABLE: &str = "--consistency=linearizable";
const NOTICE: &str = "warning: this manager reaches no quorum; what is shown may be stale\n";

/// The time limit for the error of a read that needs a quorum.
const AT_ONCE: Duration = Duration::from_secs(5);

fn wait_managers(manager: &Host, count: usize) {
    wait(&format!("{count} managers"), TIMEOUT, || {
        let nodes = manager.nodes();
        let part = nodes.iter().filter(|n| ["Leader", "Reachable"].contains(&n.manager_status.as_str()));
        if part.count() == count { Ok(()) } else { Err(format!("{nodes:#?}")) }
    });
}

fn networks(manager: &Host, more: &str) -> Output {
    manager.sh(&format!("swarmctl network ls --format {{{{.Name}}}} {more}"))
}

/// Waits until the manager warns that its answers may be stale.
fn wait_notice(manager: &Host) {
    wait("a notice", TIMEOUT, || {
        let shown = manager.sh("swarmctl node ls");
        if shown.succeeded() && shown.stderr == NOTICE { Ok(()) } else { Err(shown) }
    });
}

#[test]
fn reads_without_a_quorum_come_with_a_warning() {
    let lab = Lab::swarm("without a quorum", 3, 0);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    wait_managers(h1, 3);
    h1.create_network("net", "10.0.9.0/24");
    let shown = h1.sh(&format!("swarmctl node ls {LINEARIZABLE}"));
    assert!(shown.succeeded() && shown.stderr.is_empty(), "{shown}");

    h2.kill();
    h3.kill();
    wait_notice(h1);
    for read in [
        "swarmctl node ls --format json",
        "swarmctl node inspect self",
        "swarmctl network ls",
        "swarmctl network inspect net",
        "swarmctl service ls",
        "swarmctl task ls",
        "swarmctl node ps",
        "swarmctl swarm join-token -q worker",
    ] {
        let shown = h1.sh(read);
        assert!(shown.succeeded() && shown.stderr == NOTICE, "{shown}");
        let refused = h1.sh(&format!("{read} {LINEARIZABLE}"));
        assert!(refused.took < AT_ONCE, "{refused}");
        let error = refused.refused();
        assert!(error.contains("most managers must be up"), "{error}");
    }
    // Standard output has no warning, so programs that read it are not disturbed.
    assert_eq!(h1.nodes().len(), 3);
    assert_eq!(networks(h1, "").ok(), "net");

    h2.start();
    wait("a linearizable read", TIMEOUT, || {
        let shown = networks(h1, LINEARIZABLE);
        if shown.succeeded() && shown.stderr.is_empty() { Ok(()) } else { Err(shown) }
    });
    assert_eq!(networks(h2, "").stderr, "");
}

#[test]
fn a_linearizable_read_sees_every_acknowledged_write_and_a_local_one_may_not() {
    let lab = Lab::swarm("a linearizable read", 3, 0);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    wait_managers(h1, 3);
    for (number, writer) in lab.hosts().iter().cycle().take(6).enumerate() {
        let name = format!("net{number}");
        writer.create_network(&name, &format!("10.1.{number}.0/24"));
        for reader in lab.hosts() {
            let shown = networks(reader, LINEARIZABLE).ok();
            assert!(shown.lines().any(|line| line == name), "{} lacks {name}: {shown}", reader.name());
        }
    }

    // A manager that is cut off shows old state, whether it was the leader or not, and warns once it notices.
    h3.disconnect();
    wait("a write without h3", TIMEOUT, || {
        let create = "swarmctl network create --driver overlay --subnet 10.1.99.0/24 later";
        let created = h1.sh_within(Duration::from_secs(5), create);
        if created.succeeded() || created.stderr.contains("exists") { Ok(()) } else { Err(created) }
    });
    assert!(!networks(h3, "").ok().contains("later"));
    assert!(networks(h2, LINEARIZABLE).ok().contains("later"));
    let refused = networks(h3, LINEARIZABLE);
    assert!(refused.took < AT_ONCE, "{refused}");
    assert!(refused.refused().contains("most managers must be up"));
    wait_notice(h3);

    h3.reconnect();
    wait("h3 to be back", TIMEOUT, || {
        let shown = networks(h3, LINEARIZABLE);
        if shown.succeeded() { Ok(shown.stdout) } else { Err(shown) }
    });
    assert!(networks(h3, "").ok().contains("later"));
}

#[test]
fn the_first_answer_of_a_restarted_manager_has_all_changes() {
    let lab = Lab::swarm("a restarted manager", 3, 0);
    let [h1, _, h3] = [1, 2, 3].map(|number| lab.host(number));
    wait_managers(h1, 3);
    h3.terminate();
    // The state is larger than the first message of the leader.
    let env = String::from_iter((0..8).map(|number| format!(" --env E{number}=$(printf %0100000d 0)")));
    let names = ["a", "b", "c", "d"];
    for name in names {
        let created =
            h1.sh(&format!("swarmctl service create --detach --replicas 0 --name {name} {env} $IMG"));
        assert!(created.succeeded(), "{}", created.stderr);
    }
    h3.throttle("16mbit");
    h3.start();
    let mut shown: Vec<_> = h3.services().into_iter().map(|service| service.name).collect();
    shown.sort();
    assert_eq!(shown, names);
}
