//! Managers are promoted, demoted, leave and are removed in many orders, also the leader, also while another
//! manager is down, and while processes crash in the middle. At the end the certificates, the Raft group and
//! the role of each node must agree.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use crate::grpc::{channel, credentials, run_on};
use e2e::{Host, Lab, TIMEOUT, wait};
use identity::CertificateDir;
use proto::model::Role;
use proto::raft::MembersRequest;
use proto::raft::raft_client::RaftClient;

use super::nodes::{info, leader};

const CTL_TIMEOUT: Duration = Duration::from_secs(10);

type Names<'a> = BTreeSet<&'a str>;

fn role(host: &Host) -> Option<Role> {
    let certificate = CertificateDir::new(&host.data_root()).certificate().ok().flatten()?;
    Some(certificate.subject().role)
}

/// Returns the ids of the nodes with a vote, as the leader among `managers` knows them.
fn voters(managers: &[&Host]) -> BTreeSet<String> {
    let members = managers.iter().flat_map(|host| {
        let credentials = credentials(host);
        let members = run_on(host, async {
            RaftClient::new(channel(&credentials, host)).members(MembersRequest {}).await
        });
        members.map(|answer| answer.into_inner().members).unwrap_or_default()
    });
    let voters = members.filter(|member| member.voter).filter_map(|member| member.member);
    voters.map(|member| member.node_id).collect()
}

/// Describes what is still wrong if exactly `managers` are managers. Hosts without a running daemon are
/// skipped.
fn disagreement(lab: &Lab, managers: &Names<'_>) -> String {
    let mut found = String::new();
    let up = |host: &&Host| !host.has_exited() && host.sh_within(CTL_TIMEOUT, "swarmctl info").succeeded();
    let up: Vec<&Host> = lab.hosts().iter().filter(up).collect();
    let (led, others): (Vec<&Host>, Vec<&Host>) =
        up.into_iter().partition(|host| managers.contains(host.name()));
    for host in &led {
        let row = "{{.Hostname}}:{{.ManagerStatus}}";
        let shown = host
            .sh_within(CTL_TIMEOUT, &format!("swarmctl node ls --format '{row}' --consistency=linearizable"));
        let rows = shown.stdout.lines().filter_map(|line| line.split_once(':'));
        let seen: Names<'_> = rows.filter(|(_, status)| !status.is_empty()).map(|(name, _)| name).collect();
        if seen != *managers || role(host) != Some(Role::Manager) {
            let _ = writeln!(found, "{} with {:?}: {shown}", host.name(), role(host));
        }
    }
    for host in &others {
        let shown = host.sh_within(CTL_TIMEOUT, "swarmctl node ls");
        let left = host.data_root().join("raft").exists();
        if !shown.stderr.contains("not a swarm manager") || role(host) == Some(Role::Manager) || left {
            let _ = writeln!(found, "{} with {:?}, replica: {left}: {shown}", host.name(), role(host));
        }
    }
    if found.is_empty() {
        let ids: BTreeSet<String> = led.iter().map(|host| info(host, "/Swarm/NodeID")).collect();
        let voters = voters(&led);
        // Managers that are down have a vote as well.
        if !ids.is_subset(&voters) || voters.len() != managers.len() {
            let _ = writeln!(found, "{voters:?} have a vote, not {managers:?}: {ids:?}");
        }
    }
    found
}

#[track_caller]
fn wait_managers(lab: &Lab, managers: &[&str]) {
    let managers = managers.iter().copied().collect();
    wait(&format!("{managers:?} to be the managers"), TIMEOUT, || {
        let found = disagreement(lab, &managers);
        if found.is_empty() { Ok(()) } else { Err(found) }
    });
}

/// Demotes the leader and promotes it again.
fn demote_and_promote_leader(lab: &Lab) {
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    assert_eq!(leader(lab, h1).name(), "h1");
    h1.sh("swarmctl node demote h1").ok();
    wait_managers(lab, &["h2", "h3"]);
    h2.sh("swarmctl node promote h1").ok();
    wait_managers(lab, &["h1", "h2", "h3"]);
}

/// Removes h3 while it is down. Both other managers are then needed for a quorum, so they cannot be demoted.
fn remove_manager_that_is_down(lab: &Lab) {
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    h3.kill();
    wait("h3 to be unreachable", TIMEOUT, || {
        let node = h1.node("h3");
        if node.manager_status == "Unreachable" { Ok(()) } else { Err(format!("{node:?}")) }
    });
    for (by, demoted) in [(h1, "h2"), (h2, "h1"), (h1, "h1")] {
        let refused = by.sh(&format!("swarmctl node demote {demoted}")).refused();
        assert!(refused.contains("only 1 of 2 managers would be reachable"), "{refused}");
    }
    assert!(h1.sh("swarmctl node rm h3").refused().contains("demote it first"));
    assert!(h1.sh("swarmctl node rm --force h2").refused().contains("demote it first"));
    h1.sh("swarmctl node rm --force h3").ok();
    wait_managers(lab, &["h1", "h2"]);
    h3.start();
    wait("h3 to say that it was removed", TIMEOUT, || {
        let (state, error) = (info(h3, "/Swarm/LocalNodeState"), info(h3, "/Swarm/Error"));
        if state == "error" && error.contains("was removed") {
            Ok(())
        } else {
            Err(format!("{state}: {error}"))
        }
    });
    h3.sh("swarmctl swarm leave").ok();
    h3.join(&h1.token("manager"), h1).ok();
    wait_managers(lab, &["h1", "h2", "h3"]);
}

/// Lets the leader leave without being demoted first, and makes it and h4 managers afterwards.
fn let_leader_leave(lab: &Lab) {
    let h1 = lab.host(1);
    let left = leader(lab, h1);
    let stays = lab.hosts().iter().take(3).find(|host| host.name() != left.name()).unwrap();
    assert!(left.sh("swarmctl swarm leave").refused().contains("--force"));
    left.sh("swarmctl swarm leave --force").ok();
    let refused = stays.sh(&format!("swarmctl node rm {}", left.name())).refused();
    assert!(refused.contains("demote it first"), "{refused}");
    stays.sh(&format!("swarmctl node demote {}", left.name())).ok();
    wait("the node that has left to be removed", TIMEOUT, || {
        let removed = stays.sh(&format!("swarmctl node rm --force {}", left.name()));
        if removed.succeeded() { Ok(()) } else { Err(removed) }
    });
    let two: Vec<&str> = ["h1", "h2", "h3"].into_iter().filter(|name| *name != left.name()).collect();
    wait_managers(lab, &two);
    left.join(&stays.token("worker"), stays).ok();
    // A node is known by its hostname only once it has a session.
    stays.wait_nodes(4);
    stays.sh(&format!("swarmctl node promote {} h4", left.name())).ok();
    wait_managers(lab, &["h1", "h2", "h3", "h4"]);
}

/// Demotes the leader while another of the four managers is down, and then the one that is down.
fn demote_managers_while_one_is_down(lab: &Lab) {
    let [h1, h3, h4] = [1, 3, 4].map(|number| lab.host(number));
    let down = if leader(lab, h1).name() == "h4" { h3 } else { h4 };
    down.kill();
    let leads = wait("a running manager to be the leader", TIMEOUT, || {
        let leads = leader(lab, h1);
        if leads.name() == down.name() {
            Err("the killed manager is still listed as the leader")
        } else {
            Ok(leads)
        }
    });
    leads.sh(&format!("swarmctl node demote {}", leads.name())).ok();
    let three: Vec<&str> =
        ["h1", "h2", "h3", "h4"].into_iter().filter(|name| *name != leads.name()).collect();
    wait_managers(lab, &three);

    // A manager that is demoted while it is down learns that when it starts, although its own replica still
    // lists it.
    let manager =
        lab.hosts().iter().find(|host| three.contains(&host.name()) && host.name() != down.name()).unwrap();
    manager.sh(&format!("swarmctl node demote {}", down.name())).ok();
    let two: Vec<&str> = three.into_iter().filter(|name| *name != down.name()).collect();
    wait_managers(lab, &two);
    down.start();
    wait_managers(lab, &two);
    for host in lab.hosts().iter().filter(|host| two.contains(&host.name())) {
        let number = host.addr().octets()[3];
        host.create_network(&format!("by-{}", host.name()), &format!("10.9.{number}.0/24"));
    }
}

#[test]
fn managers_are_promoted_demoted_and_removed_in_many_orders() {
    let lab = Lab::swarm("managers change in many orders", 3, 1);
    wait_managers(&lab, &["h1", "h2", "h3"]);
    demote_and_promote_leader(&lab);
    remove_manager_that_is_down(&lab);
    let_leader_leave(&lab);
    demote_managers_while_one_is_down(&lab);
}

/// Restarts `host` so that it crashes at the failpoint `step`.
fn restart_with_failpoint(host: &Host, step: &str) {
    host.kill();
    host.launch_with_failpoint(step);
    host.wait_ready();
}

/// Restarts every daemon that crashes, until exactly `managers` are managers. Returns the hosts that crashed.
#[track_caller]
fn restart_crashed<'a>(lab: &'a Lab, managers: &[&str]) -> Names<'a> {
    let managers = managers.iter().copied().collect();
    let mut crashed = Names::new();
    wait(&format!("{managers:?} to be the managers after crashes"), TIMEOUT, || {
        for host in lab.hosts().iter().filter(|host| host.has_exited()) {
            host.wait_exit();
            host.launch();
            crashed.insert(host.name());
        }
        let found = disagreement(lab, &managers);
        // A daemon that crashes only now was not checked.
        if found.is_empty() && !lab.hosts().iter().any(Host::has_exited) { Ok(()) } else { Err(found) }
    });
    crashed
}

/// Crashes at each failpoint of a change of role, in the leader's part and in the node's own part. Where both
/// take part in a change, both crash.
#[test]
fn a_role_change_is_completed_after_a_crash() {
    let lab = Lab::swarm("crashes during role changes", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let promotions = [
        ("roles: Promote", "role: open the replica"),
        ("member: caught up", "role: ask to join"),
        ("roles: joined", ""),
    ];
    let demotions = [("roles: Remove", ""), ("roles: Demote", ""), ("", "role: remove the replica")];
    for (promotion, demotion) in promotions.into_iter().zip(demotions) {
        restart_with_failpoint(h1, promotion.0);
        restart_with_failpoint(h2, promotion.1);
        // The daemon may crash before it answers.
        let _ = h1.sh_within(CTL_TIMEOUT, "swarmctl node promote h2");
        let crashed = restart_crashed(&lab, &["h1", "h2"]);
        let expected = if promotion.1.is_empty() { vec!["h1"] } else { vec!["h1", "h2"] };
        assert_eq!(crashed, expected.into_iter().collect(), "{promotion:?}");

        // Either manager may be the leader and do the leader's part.
        let of_h2 = if demotion.1.is_empty() { demotion.0 } else { demotion.1 };
        restart_with_failpoint(h2, of_h2);
        restart_with_failpoint(h1, demotion.0);
        wait("both managers to answer", TIMEOUT, || {
            let shown = h1.sh_within(CTL_TIMEOUT, "swarmctl node ls --consistency=linearizable");
            if shown.succeeded() { Ok(()) } else { Err(shown) }
        });
        let _ = h1.sh_within(CTL_TIMEOUT, "swarmctl node demote h2");
        let crashed = restart_crashed(&lab, &["h1"]);
        assert!(!crashed.is_empty(), "no daemon crashed at {demotion:?}");
    }
}
