//! Reads on managers: linearizable ones, and stale ones that come with a warning.

use std::thread;
use std::time::Duration;

use e2e::{Host, Lab, Output, TIMEOUT, wait};

use super::nodes::wait_managers;

const LINEARIZABLE: &str = "--consistency=linearizable";
const NOTICE: &str = "warning: this manager reaches no quorum; what is shown may be stale\n";

/// The time limit for the error of a read that needs a quorum.
const AT_ONCE: Duration = Duration::from_secs(5);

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

#[track_caller]
fn assert_needs_quorum(read: Output) {
    assert!(read.took < AT_ONCE, "{read}");
    let error = read.refused();
    assert!(error.contains("most managers must be up"), "{error}");
}

#[test]
fn reads_without_a_quorum_come_with_a_warning() {
    let lab = Lab::swarm("without a quorum", 2, 0);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    wait_managers(h1, 2);
    h1.create_network("net", "10.0.9.0/24");
    let shown = h1.sh(&format!("swarmctl node ls {LINEARIZABLE}"));
    assert!(shown.succeeded() && shown.stderr.is_empty(), "{shown}");

    h2.kill();
    wait_notice(h1);
    let reads = [
        "swarmctl node ls --format json",
        "swarmctl node inspect self",
        "swarmctl network ls",
        "swarmctl network inspect net",
        "swarmctl service ls",
        "swarmctl task ls",
        "swarmctl node ps",
        "swarmctl swarm join-token -q worker",
    ];
    // Each linearizable read waits a while for a leader, so they wait together.
    thread::scope(|scope| {
        for read in reads {
            let shown = h1.sh(read);
            assert!(shown.succeeded() && shown.stderr == NOTICE, "{shown}");
            scope.spawn(move || assert_needs_quorum(h1.sh(&format!("{read} {LINEARIZABLE}"))));
        }
    });

    // Standard output has no warning, so programs that read it are not disturbed.
    assert_eq!(h1.nodes().len(), 2);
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
    let lab = Lab::swarm("reads on three managers", 3, 0);
    wait_managers(lab.host(1), 3);

    a_write_is_seen_by_its_own_manager_and_by_every_linearizable_read(&lab);
    a_manager_that_is_cut_off_shows_old_state_and_warns(&lab);
    the_first_answer_of_a_restarted_manager_has_all_changes(&lab);
}

fn a_write_is_seen_by_its_own_manager_and_by_every_linearizable_read(lab: &Lab) {
    for (number, writer) in lab.hosts().iter().enumerate() {
        let name = format!("net{number}");
        writer.create_network(&name, &format!("10.1.{number}.0/24"));
        networks(writer, "").prints(&name);

        for reader in lab.hosts() {
            let shown = networks(reader, LINEARIZABLE).ok();
            assert!(shown.lines().any(|line| line == name), "{} lacks {name}: {shown}", reader.name());
        }
    }
}

fn a_manager_that_is_cut_off_shows_old_state_and_warns(lab: &Lab) {
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));

    h3.disconnect();
    wait("a write without h3", TIMEOUT, || {
        let create = "swarmctl network create --driver overlay --subnet 10.1.99.0/24 later";
        let created = h1.sh_within(Duration::from_secs(5), create);
        if created.succeeded() || created.stderr.contains("exists") { Ok(()) } else { Err(created) }
    });
    assert!(!networks(h3, "").ok().contains("later"));
    assert!(networks(h2, LINEARIZABLE).ok().contains("later"));
    assert_needs_quorum(networks(h3, LINEARIZABLE));
    wait_notice(h3);

    h3.reconnect();
    wait("h3 to be back", TIMEOUT, || {
        let shown = networks(h3, LINEARIZABLE);
        if shown.succeeded() { Ok(shown.stdout) } else { Err(shown) }
    });
    assert!(networks(h3, "").ok().contains("later"));
}

fn the_first_answer_of_a_restarted_manager_has_all_changes(lab: &Lab) {
    let [h1, h3] = [1, 3].map(|number| lab.host(number));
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
