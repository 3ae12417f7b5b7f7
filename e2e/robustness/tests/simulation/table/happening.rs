//! The rows of the table: the things that can happen to a task. Some last until the operator ends them.

use robustness::{Event, Swarm as _};

use super::clients::{Change, Workload};
use super::kind::Kind;
use super::{HOME, STARTING_TIME};
use crate::session::{NOTICING_TIME, Session};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Happening {
    Update,
    Rollback,
    Crash,
    CrashWithoutManagers,
    DaemonRestart,
    ScaleToZero,
    Recreation,
    Rebalance,
    Constraint,
    RenamedVolume,
    RenamedService,
    Drain,
    Reboot,
    DeadNode,
    Partition,
    NodeRemoval,
    Leave,
}

impl Happening {
    /// A rebalance has something to do only if a node has two replicas.
    pub fn replicas(self, kind: Kind) -> usize {
        if kind == Kind::Copies || (self == Self::Rebalance && kind != Kind::Shared) { 2 } else { 1 }
    }

    /// Returns whether a task may outlast this, although no command was refused.
    pub fn may_spare_tasks(self) -> bool {
        matches!(self, Self::CrashWithoutManagers | Self::DaemonRestart | Self::Rebalance | Self::Constraint)
    }

    pub fn begin(self, session: &mut Session, workloads: &mut [Workload]) {
        match self {
            Self::Update => change(session, workloads, Change::Variable),
            Self::Rollback => {
                change(session, workloads, Change::Variable);
                session.wait(NOTICING_TIME);
                workloads.iter_mut().for_each(|workload| workload.roll_back(session));
            }
            Self::Crash => session.swarm.crash_tasks(HOME),
            Self::CrashWithoutManagers => {
                session.swarm.stop_manager();
                session.wait(STARTING_TIME);
                session.swarm.crash_tasks(HOME);
            }
            Self::DaemonRestart => session.swarm.restart_daemon(HOME),
            Self::ScaleToZero => {
                scale(session, workloads, |_| 0);
                wait_until_empty(session);
                scale(session, workloads, |workload| workload.replicas);
            }
            Self::Recreation => {
                workloads.iter().for_each(|workload| workload.remove(session));
                wait_until_empty(session);
                workloads.iter().for_each(|workload| workload.create(session));
            }
            // The command may refuse a service whose tasks cannot move.
            Self::Rebalance => workloads.iter().for_each(|workload| {
                session.run(&format!("service rebalance --detach {}", workload.service()));
            }),
            Self::Constraint => change(session, workloads, Change::Constraint),
            Self::RenamedVolume => change(session, workloads, Change::VolumeName),
            Self::RenamedService => change(session, workloads, Change::ServiceName),
            Self::Drain => drop(session.ok(&format!("node update --availability drain {HOME}"))),
            Self::Reboot => session.swarm.shut_down(HOME),
            Self::DeadNode => session.swarm.cause(Event::PowerOff(HOME)),
            Self::Partition => session.swarm.cause(Event::Isolate(HOME)),
            Self::NodeRemoval => {
                session.disturb(Event::PowerOff(HOME));
                session.ok(&format!("node rm {HOME}"));
            }
            Self::Leave => session.swarm.leave(HOME),
        }
    }

    pub fn end(self, session: &mut Session, workloads: &mut [Workload]) {
        match self {
            Self::CrashWithoutManagers => session.swarm.start_manager(),
            Self::Constraint => workloads.iter_mut().for_each(|workload| workload.roll_back(session)),
            Self::Drain => drop(session.ok(&format!("node update --availability active {HOME}"))),
            Self::Reboot | Self::DeadNode => session.swarm.cause(Event::PowerOn(HOME)),
            Self::Partition => session.swarm.cause(Event::Reconnect(HOME)),
            Self::NodeRemoval => {
                session.disturb(Event::PowerOn(HOME));
                session.swarm.leave(HOME);
                session.swarm.join(HOME);
            }
            Self::Leave => {
                session.ok(&format!("node rm {HOME}"));
                session.swarm.join(HOME);
            }
            _ => {}
        }
    }
}

fn change(session: &mut Session, workloads: &mut [Workload], change: Change) {
    workloads.iter_mut().for_each(|workload| workload.change(session, change));
}

fn scale(session: &mut Session, workloads: &[Workload], replicas: fn(&Workload) -> usize) {
    for workload in workloads {
        session.ok(&format!("service scale --detach {}={}", workload.service(), replicas(workload)));
    }
}

fn wait_until_empty(session: &mut Session) {
    session.wait(NOTICING_TIME);
    assert_eq!(session.swarm.replicas(), []);
}
