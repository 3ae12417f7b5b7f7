//! Decides what happens to each machine, and refuses those that must not be changed. Pure.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use proto::model::{ClusterId, Node, NodeId, NodeState, Reachability, Role};
use release::{Format, Index, Package, Version};

use super::survey::{State, Survey, SwarmInfo};

/// Certificates are valid from an hour before they are issued.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(3600);
pub const LOCKED: &str = "it is locked: run \"swarmctl swarm unlock\" there, and repeat this command";

/// The swarm as it is. It is empty before `--init`.
#[derive(Default)]
pub struct Roster {
    pub cluster: Option<ClusterId>,
    pub nodes: Vec<Node>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Plan {
    pub action: Action,
    /// `None` if the machine already runs it.
    pub package: Option<Package>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    Join,
    /// The machine was removed from this swarm, and must forget its old identity first.
    Rejoin,
    Keep(NodeId),
}

impl Roster {
    /// The newest version among the managers.
    pub fn version(&self) -> Option<Version> {
        let managers = self.nodes.iter().filter(|node| node.manager.is_some());
        managers.filter_map(|node| node.description.as_ref()?.engine.version.parse().ok()).max()
    }

    /// Sorts workers before managers, and the leader last. A manager that is down comes before the others, whose
    /// restarts may need its vote.
    pub fn upgrade_order(&self, id: &NodeId) -> impl Ord + use<> {
        let node = self.node(id);
        node.and_then(|node| Some((node.manager.as_ref()?.leader, is_reachable(node))))
    }

    fn node(&self, id: &NodeId) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == *id)
    }
}

pub struct Planner<'a> {
    roster: &'a Roster,
    release: &'a Index,
    role: Role,
    /// The host names of the machines that will join, in lower case.
    new_names: BTreeSet<String>,
}

impl<'a> Planner<'a> {
    pub fn new(roster: &'a Roster, release: &'a Index, role: Role) -> Self {
        Self { roster, release, role, new_names: BTreeSet::new() }
    }

    pub fn plan(&mut self, survey: &Survey) -> Result<Plan> {
        let action = self.action(survey)?;
        let package = self.package(survey)?;
        if !matches!(action, Action::Keep(_)) {
            self.admit(survey)?;
        }
        Ok(Plan { action, package })
    }

    fn action(&self, survey: &Survey) -> Result<Action> {
        let status = survey.daemon.as_ref().map(|info| &info.swarm);
        let state = status.map_or(State::Inactive, |status| status.local_node_state);
        let error = status.map_or("", |status| &status.error);

        let Some(membership) = &survey.membership else {
            ensure!(
                state == State::Inactive,
                "it is joining or in an unknown swarm: see \"swarmctl info\" there"
            );
            return Ok(Action::Join);
        };
        ensure!(
            self.roster.cluster.as_ref() == Some(&membership.cluster),
            "it is in another swarm, so nothing was changed; \"swarmctl swarm leave\" there takes it out, which \
             stops its tasks and, on the last manager, deletes that swarm"
        );

        match self.roster.node(&membership.node) {
            None if status.is_some_and(SwarmInfo::is_removed) => Ok(Action::Rejoin),
            // A swarm that was restored from a backup has the id of the original, which may still be running.
            None => bail!(
                "this swarm does not list it, but it has not learned of a removal: try again, or if it serves \
                 no copy of this swarm, run \"swarmctl swarm leave\" there, which stops its tasks"
            ),
            Some(node) if membership.role == Role::Manager && is_absent_without_vote(node) => bail!(
                "it has a manager's state but no vote here, as after a restore, so it may run a second copy of \
                 this swarm: while no other former manager runs, start its daemon and run \"swarmctl swarm leave \
                 --force\" there, which stops its tasks, deletes that state and keeps its volumes; then add it again"
            ),
            Some(_) if state == State::Locked => bail!(LOCKED),
            Some(_) if state == State::Error => bail!("{error:.1000}"),
            Some(node) if self.role > node.spec.desired_role => bail!(
                "it is already a worker, and members keep their role: use \"swarmctl node promote {}\"",
                node.name()
            ),
            Some(node) => Ok(Action::Keep(node.id.clone())),
        }
    }

    fn package(&self, survey: &Survey) -> Result<Option<Package>> {
        let version = self.release.version();
        let Survey { architecture, format, .. } = *survey;
        let running = survey.daemon.as_ref().and_then(|info| info.server_version.parse::<Version>().ok());
        if let Some(present) = running.max(survey.version.clone()) {
            ensure!(
                present <= *version,
                "it has swarmd {present}, which is newer than {version}: name that release with --release"
            );
        }

        let mut formats = [format].into_iter().chain(survey.daemon.is_none().then_some(Format::Tar));
        let (format, file) = formats
            .find_map(|format| Some((format, self.release.package(architecture, format)?)))
            .with_context(|| {
                format!("the release has no {format} package for {architecture}: use --release")
            })?;

        let is_running = survey.daemon.is_some() && survey.installed.contains(&file.digest);
        Ok((!is_running).then(|| Package { version: version.clone(), architecture, format }))
    }

    fn admit(&mut self, survey: &Survey) -> Result<()> {
        ensure!(
            !survey.is_in_docker_swarm,
            "it is in a Docker swarm, so nothing was changed: see \"swarmctl import docker\", or run \"docker swarm \
             leave\" there, which stops its tasks and, on the last manager, deletes that swarm"
        );
        ensure!(
            survey.clock_skew < MAX_CLOCK_SKEW,
            "its clock differs from this machine's by {} minutes, so certificates may be refused: run \"timedatectl \
             set-ntp true\" on the one that is wrong",
            survey.clock_skew.as_secs() / 60
        );

        self.claim_name(survey)
    }

    fn claim_name(&mut self, survey: &Survey) -> Result<()> {
        let name = &survey.hostname;
        let restart = if survey.daemon.is_some() { ", and restart swarmd" } else { "" };
        let rename = format!("run \"hostnamectl set-hostname NAME\" there{restart}");

        // A machine may replace an absent node. Its own former entry stays Ready until the heartbeats are overdue.
        let mut present = self.roster.nodes.iter().filter(|node| node.status.state == NodeState::Ready);
        if let Some(namesake) = present.find(|node| node.hostname().eq_ignore_ascii_case(name)) {
            bail!(
                "node {} is also named {name}: if that was this machine, as after a restore, try again once \
                 \"swarmctl node ls\" no longer shows it as Ready; otherwise {rename}",
                namesake.id
            );
        }

        ensure!(self.new_names.insert(name.to_lowercase()), "another machine is also named {name}: {rename}");
        Ok(())
    }
}

/// Refuses to restart a manager whose vote stands in for one that is down. A swarm of one or two managers has no
/// vote to spare, and pauses during each restart.
pub fn check_quorum(nodes: &[Node], restarting: &NodeId) -> Result<()> {
    let managers = nodes.iter().filter(|node| node.manager.is_some());
    let (up, down): (Vec<&Node>, Vec<&Node>) = managers.partition(|node| is_reachable(node));
    let quorum = (up.len() + down.len()) / 2 + 1;

    match down.first() {
        Some(missing) if up.len() <= quorum && up.iter().any(|node| node.id == *restarting) => bail!(
            "its restart would cost the quorum, because manager {} is unreachable: start, unlock or remove that one",
            missing.name()
        ),
        _ => Ok(()),
    }
}

fn is_absent_without_vote(node: &Node) -> bool {
    node.manager.is_none() && node.status.state != NodeState::Ready
}

pub fn is_reachable(node: &Node) -> bool {
    node.manager.as_ref().is_some_and(|manager| manager.reachability == Reachability::Reachable)
}
