//! The stages of a machine: a [`Machine`] has a shell, a [`Daemon`] answers calls, and a [`Joined`] is a node.

use std::net::IpAddr;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use proto::local::info_response::State;
use proto::local::{InfoRequest, InfoResponse};
use proto::model::{Node, NodeState, Role};
use release::{INSTALL_SCRIPT, Key, Package};

use super::destination::{Destination, Remote};
use super::plan::is_reachable;
use super::releases::Release;
use super::shell::Shell;
use super::survey::Survey;
use crate::client::{Answer as _, Client, resolve};

/// `install.sh` begins its progress lines with this.
const PROGRESS: &str = "install: ";
const READY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_PERIOD: Duration = Duration::from_millis(200);

pub struct Machine {
    shell: Shell,
    pub survey: Survey,
    /// The package that is uploaded, but not yet installed.
    pub staged: Option<Package>,
    /// The key that has signed it.
    signer: Option<Key>,
}

pub struct Daemon {
    destination: Destination,
    pub client: Client,
    /// Present if the user has named the machine by one of its own addresses.
    pub named_address: Option<IpAddr>,
}

pub struct Joined {
    pub destination: Destination,
    pub node: Node,
}

impl Machine {
    pub async fn survey(mut shell: Shell) -> Result<Self> {
        let destination = shell.destination().clone();
        let mut facts = String::new();
        let on_line = |line: &str| match line.strip_prefix(PROGRESS) {
            Some(step) => destination.report(step),
            None => facts.extend([line, "\n"]),
        };

        shell.call("survey", on_line).await.context("cannot examine the machine")?;
        Ok(Self { shell, survey: Survey::parse(&facts, SystemTime::now())?, staged: None, signer: None })
    }

    pub async fn upload(&mut self, release: &Release, package: Package, signer: Option<&Key>) -> Result<()> {
        self.report(format_args!("uploading {package}"));
        let files = [package.to_string(), INSTALL_SCRIPT.into()].into_iter().chain(release.index_files());
        for name in &Vec::from_iter(files) {
            let path = release.file(name).await?;
            self.shell.upload(&path, name).await.with_context(|| format!("cannot upload {name}"))?;
        }

        self.staged = Some(package);
        self.signer = signer.cloned();
        Ok(())
    }

    pub async fn install(&mut self) -> Result<()> {
        let Some(package) = self.staged.take() else {
            self.report("this release is already installed");
            return Ok(());
        };
        let signer = self.signer.as_ref().map_or("nobody".into(), Key::to_string);
        self.call_aloud(&format!("install_upload {} {signer}", package.format)).await
    }

    /// Prepares a running manager to unlock itself after [`install`](Self::install).
    pub async fn keep_unlock_key(&mut self) -> Result<()> {
        self.shell.call("keep_unlock_key", |_| {}).await.context("it could not be unlocked after a restart")
    }

    /// Lets the user reach the daemon without sudo, as a context does.
    pub async fn grant_socket(&mut self) -> Result<()> {
        if self.survey.uses_sudo {
            self.call_aloud("grant_socket").await?;
        }
        Ok(())
    }

    async fn call_aloud(&mut self, command: &str) -> Result<()> {
        let destination = self.destination().clone();
        self.shell.call(command, |line| destination.report(line.trim_start_matches(PROGRESS))).await
    }

    pub async fn into_daemon(self) -> Result<Daemon> {
        let destination = self.destination().clone();
        let is_named = |own: &IpAddr| !own.is_loopback() && destination.0.name().parse() == Ok(*own);
        let named_address = self.shell.server_address.filter(is_named);

        Ok(Daemon { destination, named_address, client: self.shell.into_client().await? })
    }
}

pub fn without_duplicates(machines: Vec<Machine>) -> Vec<Machine> {
    let mut distinct: Vec<Machine> = Vec::new();
    for machine in machines {
        match distinct.iter().find(|earlier| earlier.survey.identity == machine.survey.identity) {
            Some(earlier) => {
                machine.report(format_args!("this is the same machine as {}", earlier.destination()));
            }
            None => distinct.push(machine),
        }
    }
    distinct
}

impl Daemon {
    pub async fn info(&self) -> Result<InfoResponse> {
        self.client.node().info(InfoRequest::QUICK).await.answer()
    }

    /// Waits until both the daemon and the managers say that the node does its part.
    pub async fn wait_until_ready(&self, swarm: &Client) -> Result<Joined> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            let info = self.info().await?;
            match self.ready_node(swarm, &info).await {
                Ok(node) => return Ok(Joined { destination: self.destination.clone(), node }),
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => tokio::time::sleep(POLL_PERIOD).await,
            }
        }
    }

    async fn ready_node(&self, swarm: &Client, info: &InfoResponse) -> Result<Node> {
        ensure!(info.state() == State::Active, "the node is not ready: {}", info.error);

        if info.control_available {
            // A manager can answer this read only when it has caught up with its leader.
            resolve::node(&self.client, &info.node_id).await?;
        }

        // The machine's own view proves nothing, since it may serve another copy of the swarm.
        let node = resolve::node(swarm, &info.node_id).await?;
        let is_current = node.description.as_ref().is_some_and(|it| it.engine.version == info.version);
        ensure!(
            is_current && node.status.state == NodeState::Ready,
            "the managers do not list it as ready: check that \"swarmctl info\" there names this swarm's managers"
        );

        let votes = info.control_available && is_reachable(&node);
        ensure!(
            votes || node.spec.desired_role == Role::Worker,
            "it has no vote yet: see \"swarmctl info\" there"
        );
        Ok(node)
    }
}

/// Returns a daemon's warnings about its machine's firewall, each with the command that fixes it.
pub async fn firewall_warnings(client: &Client) -> Result<Vec<String>> {
    let others = client.node().info(InfoRequest::QUICK).await.answer()?.warnings;
    let all = client.node().info(InfoRequest::FULL).await.answer()?;

    let warnings = all.warnings.iter().filter(|warning| !others.contains(warning));
    Ok(warnings.map(|warning| format!("on {}, {warning}", all.hostname)).collect())
}

impl Remote for Machine {
    fn destination(&self) -> &Destination {
        self.shell.destination()
    }
}

impl Remote for Daemon {
    fn destination(&self) -> &Destination {
        &self.destination
    }
}
