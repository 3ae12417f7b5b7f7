//! Turns machines into nodes over SSH, for `node add`. `docs/internals/adding-nodes.md` describes the stages.
//!
//! Invariant: a machine is changed only after `plan` has accepted it, and every stage can be repeated.

mod batch;
pub(crate) mod destination;
mod founder;
mod join;
mod machine;
mod member;
mod overlay;
mod plan;
pub(crate) mod releases;
mod shell;
pub(crate) mod survey;

use anyhow::Result;
use proto::local::InitRequest;
use proto::model::{Node, Role};
use release::Key;

use self::batch::{Batch, IN_TURN, TOGETHER};
use self::destination::{Destination, Remote as _};
pub use self::join::Joining;
use self::machine::{Daemon, Machine};
use self::plan::{Action, Planner, Roster};
use self::releases::{Release, Releases};
use crate::client::host::HostOptions;
use crate::client::{Client, resolve};
use crate::input::password;
use crate::trust::TrustFlags;

pub enum Swarm<'a> {
    Existing(Box<Client>),
    /// The first machine creates it. `current` leads to the swarm that the user may have already.
    New {
        request: Box<InitRequest>,
        current: &'a HostOptions,
    },
}

impl Swarm<'_> {
    fn client(&self) -> Option<&Client> {
        match self {
            Self::Existing(client) => Some(client),
            Self::New { .. } => None,
        }
    }
}

pub struct Outcome {
    pub swarm: Client,
    /// The machines that are in the swarm, even if their overlay traffic does not pass.
    pub nodes: Vec<Node>,
}

/// Adds a line to `failures` for each problem of a machine. Returns `None` if there is no swarm to add them to.
pub async fn run(
    destinations: Vec<Destination>,
    mut swarm: Swarm<'_>,
    releases: Releases,
    trust: &TrustFlags,
    joining: &Joining,
    failures: &mut Vec<String>,
) -> Result<Option<Outcome>> {
    let founder = matches!(swarm, Swarm::New { .. }).then(|| destinations[0].clone());
    let mut batch = Batch::new(failures, founder.clone());
    let logins = if password::can_ask() { IN_TURN } else { TOGETHER };
    let shells = batch.each(destinations, logins, shell::Shell::open).await;
    let machines = machine::without_duplicates(batch.each(shells, TOGETHER, Machine::survey).await);
    let Some(first) = machines.first() else { return Ok(None) };

    if let Swarm::New { current, .. } = swarm {
        match founder::earlier_swarm(first).await? {
            Some(client) => swarm = Swarm::Existing(Box::new(client)),
            None => founder::refuse_member(first, current).await?,
        }
    }
    let roster = roster(&swarm).await?;
    let release = releases.choose(roster.version().as_ref())?;
    let verdict = trust.verify(release.folder(), swarm.client()).await?;
    let planner = Planner::new(&roster, release.index(), joining.role);
    let machines = prepare(&mut batch, machines, planner, &release, verdict.signer()).await;
    let (members, newcomers): (Vec<_>, Vec<_>) =
        machines.into_iter().partition(|(_, action)| matches!(action, Action::Keep(_)));

    let mut nodes = match &swarm {
        Swarm::Existing(client) => member::upgrade_all(&mut batch, client, &roster, members).await,
        Swarm::New { .. } => Vec::new(),
    };
    let install = async |(mut machine, action): (Machine, Action)| {
        machine.install().await?;
        if founder.as_ref() == Some(machine.destination()) {
            machine.grant_socket().await?;
        }
        join::forget_removal(machine.into_daemon().await?, &action).await
    };
    let mut newcomers = batch.each(newcomers, TOGETHER, install).await;

    let swarm = match swarm {
        Swarm::Existing(client) => *client,
        Swarm::New { .. } if newcomers.is_empty() => return Ok(None),
        Swarm::New { request, .. } => {
            let first = newcomers.remove(0);
            nodes.push(founder::create_swarm(&first, *request).await?);
            first.client
        }
    };
    if let Some(founder) = &founder {
        founder::use_context(founder)?;
    }

    let joins = if joining.role == Role::Manager { IN_TURN } else { TOGETHER };
    nodes.extend(
        batch.each(newcomers, joins, async |daemon: Daemon| joining.join(&swarm, daemon).await).await,
    );
    verdict.remember_or_warn(&swarm).await;
    overlay::check(&mut batch, &swarm, &nodes).await?;
    Ok(Some(Outcome { swarm, nodes: nodes.into_iter().map(|joined| joined.node).collect() }))
}

async fn roster(swarm: &Swarm<'_>) -> Result<Roster> {
    let Some(client) = swarm.client() else { return Ok(Roster::default()) };
    let (cluster, nodes) = tokio::try_join!(resolve::cluster(client), resolve::nodes(client))?;
    Ok(Roster { cluster: Some(cluster.id), nodes })
}

/// Plans for each machine, and uploads its package.
async fn prepare(
    batch: &mut Batch<'_>,
    machines: Vec<Machine>,
    mut planner: Planner<'_>,
    release: &Release,
    signer: Option<&Key>,
) -> Vec<(Machine, Action)> {
    let mut accepted = Vec::new();
    for machine in machines {
        match planner.plan(&machine.survey) {
            Ok(plan) => accepted.push((machine, plan)),
            Err(refusal) => batch.fail(machine.destination(), &refusal),
        }
    }

    let upload = async |(mut machine, plan): (Machine, plan::Plan)| {
        if let Some(package) = plan.package {
            machine.upload(release, package, signer).await?;
        }
        Ok((machine, plan.action))
    };
    batch.each(accepted, TOGETHER, upload).await
}
