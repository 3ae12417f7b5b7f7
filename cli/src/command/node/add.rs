//! `node add`: installs swarmd on machines over SSH, and joins them to a swarm. `provision` does the work.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use proto::local::{InitRequest, JoinRequest};
use proto::model::{NodeSpec, Role};
use proto::wire::{ClusterSpec, node_spec};

use super::{former_entries, spec};
use crate::client::host::HostOptions;
use crate::client::{Client, resolve};
use crate::command::swarm::addresses::Addresses;
use crate::command::swarm::network_defaults::NetworkDefaults;
use crate::command::swarm::settings::Settings;
use crate::command::swarm::{Availability, unlock_key};
use crate::input::environment::variable;
use crate::input::list_changes::change_map;
use crate::output::warning::note;
use crate::progress::{unless_interrupted, yield_to_interrupt};
use crate::provision::destination::Destination;
use crate::provision::releases::Releases;
use crate::provision::{self, Joining, Outcome, Swarm};
use crate::trust::TrustFlags;
use crate::units;

const INTERRUPTED: &str =
    "Installations that have begun will finish. Run the same command again to continue.";

#[derive(Debug, Default, Args)]
pub struct Add {
    /// Create a swarm on the first machine, and a context for it
    #[arg(long)]
    init: bool,
    /// Join the machines as managers
    #[arg(long)]
    manager: bool,
    /// Release to install [env: SWARMD_RELEASE] [default: the source of swarmctl, or a swarmd-VERSION folder here]
    #[arg(long, value_name = "FOLDER|URL")]
    release: Option<String>,
    #[command(flatten)]
    trust: TrustFlags,
    /// Set a label on each node; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label: Vec<(String, String)>,
    /// Availability of new nodes for tasks
    #[arg(long, value_enum, ignore_case = true, default_value_t)]
    availability: Availability,
    #[command(flatten)]
    addresses: Addresses,
    /// Machines as for ssh, optionally with :PORT; the user must be root or have sudo
    #[arg(required = true, value_name = "[USER@]HOST")]
    machines: Vec<Destination>,
    #[command(flatten, next_help_heading = "Options for --init")]
    networks: NetworkDefaults,
    #[command(flatten)]
    settings: Settings,
}

impl Add {
    /// The command without other flags than those about the release.
    pub fn workers(machines: Vec<Destination>, release: Option<String>, trust: TrustFlags) -> Self {
        Self { release, trust, machines, ..Self::default() }
    }

    pub async fn run(self, host: &HostOptions) -> Result<()> {
        self.check_flags(host)?;

        let mut failures = Vec::new();
        let work = async {
            let result = Box::pin(self.add(host, &mut failures)).await;
            if result.is_err() || !failures.is_empty() {
                yield_to_interrupt().await;
            }
            result
        };

        let result = unless_interrupted(work, INTERRUPTED.into()).await;
        result.inspect_err(|_| failures.iter().for_each(note))?;
        resolve::fail_with(&failures)
    }

    fn check_flags(&self, host: &HostOptions) -> Result<()> {
        if self.init {
            ensure!(
                host.host.is_none() && host.context.is_none(),
                "--init creates a new swarm: omit --host and --context"
            );
        } else {
            ensure!(
                self.settings.is_empty() && self.networks.is_default(),
                "settings of the swarm need --init: change an existing swarm with \"swarmctl swarm update\""
            );
        }

        let Addresses { advertise, listen, data_path } = &self.addresses;
        for (flag, value) in [("advertise", advertise), ("listen", listen), ("data-path", data_path)] {
            let address =
                value.parse::<IpAddr>().or_else(|_| value.parse().map(|addr: SocketAddr| addr.ip()));
            ensure!(
                self.machines.len() == 1 || address.ok().is_none_or(|address| address.is_unspecified()),
                "--{flag}-addr {value} fits only one machine: name an interface, or add the machines one by one"
            );
        }
        Ok(())
    }

    async fn add(&self, host: &HostOptions, failures: &mut Vec<String>) -> Result<()> {
        let releases = Releases::find(self.release.clone().or_else(|| variable("SWARMD_RELEASE"))).await?;
        let swarm = if self.init {
            Swarm::New { request: Box::new(self.init_request()), current: host }
        } else {
            connect(host).await?
        };

        let outcome = Box::pin(provision::run(
            self.machines.clone(),
            swarm,
            releases,
            &self.trust,
            &self.joining(),
            failures,
        ))
        .await?;
        let Some(Outcome { swarm, nodes }) = outcome else { return Ok(()) };
        if self.init && resolve::cluster(&swarm).await?.spec.auto_lock_managers {
            unlock_key::print(&swarm, false).await?;
        }

        // A recovery decides by itself which entries the machines replace.
        let is_recovering = resolve::cluster(&swarm).await?.recovery.is_some_and(|it| it.holds_all_tasks);
        let entries = if is_recovering { Vec::new() } else { resolve::nodes(&swarm).await? };
        for node in nodes {
            Box::pin(former_entries::replace(&swarm, &node, &entries)).await;
            if !self.label.is_empty() {
                spec::update(&swarm, node.id.as_str(), |spec| Ok(self.set_labels(spec))).await?;
            }
            try_println!(
                "{} is a {} of the swarm.",
                proto::printable::line(node.name()),
                node.spec.desired_role
            )?;
        }
        Ok(())
    }

    /// Returns whether the labels have changed.
    fn set_labels(&self, spec: &mut NodeSpec) -> bool {
        let before = spec.annotations.labels.clone();
        spec.annotations.labels.edit(|labels| change_map(labels, &self.label, &[]));
        spec.annotations.labels != before
    }

    fn init_request(&self) -> InitRequest {
        let mut spec = ClusterSpec::default();
        self.settings.apply(&mut spec);

        let JoinRequest { advertise_addr, listen_addr, data_path_addr, availability, .. } =
            self.joining().request;
        InitRequest {
            advertise_addr,
            listen_addr,
            data_path_addr,
            availability,
            spec: Some(spec),
            ..self.networks.request()
        }
    }

    fn joining(&self) -> Joining {
        let request = JoinRequest {
            advertise_addr: self.addresses.advertise.clone(),
            listen_addr: self.addresses.listen.clone(),
            data_path_addr: self.addresses.data_path.clone(),
            availability: node_spec::Availability::from(self.availability).into(),
            ..JoinRequest::default()
        };
        Joining { role: if self.manager { Role::Manager } else { Role::Worker }, request }
    }
}

/// Fails before the user has typed any machine's password.
async fn connect(host: &HostOptions) -> Result<Swarm<'static>> {
    const NO_SWARM: &str = "cannot reach a swarm to add to (choose its context, or create one with --init)";
    let client = Client::connect(host).await.context(NO_SWARM)?;

    ensure!(client.is_admin().await?, "adding nodes needs the role admin");
    resolve::cluster(&client).await.context(NO_SWARM)?;
    Ok(Swarm::Existing(Box::new(client)))
}
