use std::time::SystemTime;

use identity::Subject;
use proto::model::{ManagerStatus, NodeDescription};
use release::Digest;

use super::*;
use crate::fixtures::worker;
use crate::provision::survey::{BARE_MACHINE, Info, SwarmInfo};

fn manager(id: &str) -> Node {
    let reachability = if id == "down" { Reachability::Unreachable } else { Reachability::Reachable };
    let status =
        ManagerStatus { raft_id: 1, addr: String::new(), leader: id == "leader", reachability, lag: None };
    Node { manager: Some(status), ..worker(id) }
}

fn bare() -> Survey {
    Survey::parse(BARE_MACHINE, SystemTime::UNIX_EPOCH).unwrap()
}

fn stopped(cluster: &str, node: &str) -> Survey {
    Survey {
        membership: Some(Subject { node: node.into(), role: Role::Worker, cluster: cluster.into() }),
        ..bare()
    }
}

fn running(survey: Survey, version: &str, error: &str) -> Survey {
    let local_node_state = if error.is_empty() { State::Active } else { State::Error };
    let swarm = SwarmInfo { local_node_state, error: error.into(), removed: None };
    Survey { daemon: Some(Info { server_version: version.into(), swarm, ..Info::default() }), ..survey }
}

const REMOVED_IN_0_4: &str = "manager 192.0.2.1:2377: node gone is not part of this swarm: it was removed";

fn removed(mut survey: Survey) -> Survey {
    survey.daemon.as_mut().unwrap().swarm.removed = Some(true);
    survey
}

fn release() -> Index {
    let line = |extension| format!("{}  swarmd-0.4.0-linux-arm64.{extension}\n", Digest::of(b""));
    ["deb", "tar.gz"].map(line).concat().parse().unwrap()
}

/// Returns the plan for the last machine, in the swarm `ours` with the worker `w`.
fn plan(role: Role, surveys: &[Survey]) -> Result<Plan> {
    let index = release();
    let roster = Roster { cluster: Some("ours".into()), nodes: vec![worker("w")] };

    let mut planner = Planner::new(&roster, &index, role);
    Vec::from_iter(surveys.iter().map(|survey| planner.plan(survey))).pop().unwrap()
}

#[test]
fn each_machine_gets_only_what_it_lacks() {
    let installed = || Survey { installed: vec![Digest::of(b"")], ..stopped("ours", "w") };
    let keep = || Action::Keep("w".into());
    let cases = [
        (bare(), Action::Join, Some(Format::Deb)),
        (Survey { format: Format::Rpm, ..bare() }, Action::Join, Some(Format::Tar)),
        (running(stopped("ours", "w"), "0.3.0", ""), keep(), Some(Format::Deb)),
        (installed(), keep(), Some(Format::Deb)),
        (running(installed(), "0.4.0", ""), keep(), None),
        (running(stopped("ours", "gone"), "0.4.0", REMOVED_IN_0_4), Action::Rejoin, Some(Format::Deb)),
        (removed(running(stopped("ours", "gone"), "0.4.0", "any words")), Action::Rejoin, Some(Format::Deb)),
    ];

    for (survey, action, format) in cases {
        let plan = plan(Role::Worker, &[survey]).unwrap();
        assert_eq!((plan.action, plan.package.map(|package| package.format)), (action, format));
    }
}

#[test]
fn machines_that_must_not_be_changed_are_refused() {
    let newer = Survey::parse(&format!("{BARE_MACHINE}version=0.5.0\n"), SystemTime::UNIX_EPOCH).unwrap();
    let cases = [
        (newer, "with --release"),
        (stopped("theirs", "w"), "in another swarm"),
        (running(stopped("theirs", "gone"), "0.4.0", REMOVED_IN_0_4), "in another swarm"),
        (running(stopped("ours", "gone"), "0.4.0", ""), "does not list it"),
        (running(bare(), "0.4.0", ""), "unknown swarm"),
        (running(stopped("ours", "w"), "0.4.0", "this machine is a copy"), "is a copy"),
        (running(stopped("ours", "w"), "0.10.0", ""), "newer than 0.4.0"),
        (Survey { is_in_docker_swarm: true, ..bare() }, "Docker swarm"),
        (Survey { clock_skew: MAX_CLOCK_SKEW, ..bare() }, "by 60 minutes"),
        (Survey { architecture: release::Architecture::Amd64, ..bare() }, "no deb package for amd64"),
        (Survey { hostname: "PI".into(), ..bare() }, "also named PI"),
    ];

    for (survey, reason) in cases {
        let refusal = plan(Role::Worker, &[bare(), survey]).unwrap_err().to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }
    assert!(plan(Role::Manager, &[stopped("ours", "w")]).unwrap_err().to_string().contains("node promote w"));
}

#[test]
fn a_name_is_free_once_its_node_is_no_longer_ready() {
    let claim_beside = |state| {
        let mut namesake = worker("w");
        namesake.description = Some(NodeDescription { hostname: "PI".into(), ..NodeDescription::default() });
        namesake.status.state = state;

        let roster = Roster { cluster: None, nodes: vec![namesake] };
        Planner::new(&roster, &release(), Role::Worker).plan(&bare())
    };

    assert!(claim_beside(NodeState::Ready).unwrap_err().to_string().contains("if that was this machine"));
    assert_eq!(claim_beside(NodeState::Down).unwrap().action, Action::Join);
}

#[test]
fn members_restart_in_an_order_that_keeps_the_quorum() {
    let roster =
        Roster { cluster: None, nodes: vec![worker("w"), manager("down"), manager("m"), manager("leader")] };
    assert!(roster.nodes.iter().map(|node| roster.upgrade_order(&node.id)).is_sorted_by(|a, b| a < b));

    let may_restart = roster.nodes.iter().map(|node| check_quorum(&roster.nodes, &node.id).is_ok());
    assert_eq!(Vec::from_iter(may_restart), [true, true, false, false]);
    check_quorum(&["leader"].map(manager), &"leader".into()).unwrap();
    check_quorum(&["leader", "a", "b", "c", "down"].map(manager), &"a".into()).unwrap();
}

#[test]
fn a_manager_from_before_a_restore_is_neither_started_nor_accepted() {
    let subject = Subject { node: "w".into(), role: Role::Manager, cluster: "ours".into() };
    let former = || Survey { membership: Some(subject.clone()), ..bare() };

    for survey in [former(), running(former(), "0.4.0", "")] {
        assert!(plan(Role::Manager, &[survey]).unwrap_err().to_string().contains("second copy"));
    }
}
