//! `backup recover`: brings a lost swarm back on empty machines. See `docs/internals/backups.md#recovery`.
//!
//! Invariant: nothing changes until the state has been downloaded and read, and each later step can be repeated.

mod bucket;

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, bail, ensure};
use clap::Args;
use futures_util::future::join_all;
use proto::local::info_response::State;
use proto::local::{InfoRequest, InspectSnapshotResponse, RestoreSnapshotRequest};
use proto::model::{NodeState, Recovery, Service};
use proto::recovery::{LoadImageRequest, Purpose, Report, StepRequest};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use self::bucket::{Bucket, SavedState};
use crate::client::host::HostOptions;
use crate::client::{Answer as _, Client, resolve};
use crate::command::node::add::Add;
use crate::command::swarm::addresses::Addresses;
use crate::command::swarm::{join_command, unlock_key};
use crate::command::volume::progress;
use crate::output::warning::{note, warn};
use crate::progress::{Change, WaitOptions, unless_interrupted};
use crate::provision::destination::Destination;
use crate::trust::TrustFlags;
use crate::units;

const POLL_PERIOD: Duration = Duration::from_millis(200);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const CONTINUE: &str = "Run the same command again to continue the recovery.";

#[derive(Debug, Args)]
pub struct Recover {
    #[command(flatten)]
    bucket: Bucket,
    /// Only show what the storage has
    #[arg(long)]
    dry_run: bool,
    /// Practise while the swarm still runs: tasks get no egress, and no notifications are sent
    #[arg(long)]
    rehearsal: bool,
    /// Recover even if something answers at the address of a former manager
    #[arg(short, long)]
    force: bool,
    /// Wait until this many nodes are ready, for machines that join with a token
    #[arg(long, default_value_t = 1, value_name = "COUNT")]
    nodes: usize,
    /// Time for surviving nodes to reconnect before they count as lost
    #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = units::duration)]
    wait: Duration,
    /// Release to install on the machines, as for "node add"
    #[arg(long, value_name = "FOLDER|URL", requires = "machines")]
    release: Option<String>,
    #[command(flatten)]
    trust: TrustFlags,
    #[command(flatten)]
    addresses: Addresses,
    /// More machines to add over SSH, as for "node add"
    #[arg(value_name = "[USER@]HOST")]
    machines: Vec<Destination>,
}

impl Recover {
    pub async fn run(self, host: &HostOptions, client: &Client) -> Result<()> {
        note("Reading the backups…");
        let state = self.bucket.download().await?;
        let snapshot = state.inspect(client).await?;
        if self.dry_run {
            return state.print(snapshot).await;
        }

        self.ensure_swarm(client, &state, &snapshot).await?;
        let cluster = resolve::cluster(client).await?;
        let Some(recovery) = cluster.recovery else {
            return Ok(try_println!("This node already manages that swarm, and no recovery is unfinished.")?);
        };
        ensure!(
            recovery.is_rehearsal == self.rehearsal,
            "this recovery has begun {} --rehearsal: continue it so, or begin again on empty machines",
            if recovery.is_rehearsal { "with" } else { "without" }
        );
        if cluster.spec.auto_lock_managers {
            unlock_key::print(client, false).await?;
        }

        show(client.recoveries().use_storage(state.access).await.answer()?);
        unless_interrupted(Box::pin(self.bring_back(host, client, &recovery)), CONTINUE.into()).await
    }

    /// Restores the state, unless an earlier run has done so.
    async fn ensure_swarm(
        &self,
        client: &Client,
        state: &SavedState,
        snapshot: &InspectSnapshotResponse,
    ) -> Result<()> {
        let info = client.node().info(InfoRequest::QUICK).await.answer()?;
        match info.state() {
            State::Inactive => {}
            State::Locked => bail!("this manager is locked: run \"swarmctl swarm unlock\" first"),
            _ if info.control_available && info.cluster_id == snapshot.cluster_id => {
                if let Some(id) = &self.bucket.backup {
                    warn(format_args!(
                        "this node keeps the state that it has: if that is not from backup {id}, begin again on \
                         empty machines, or take only the volumes with \"swarmctl backup restore {id}\""
                    ));
                }
                return Ok(());
            }
            _ => bail!(
                "this node is already in a swarm: use an empty machine, or run \"swarmctl swarm leave\""
            ),
        }
        if !self.rehearsal && !self.force {
            check_managers_are_gone(snapshot).await?;
        }

        let settings = RestoreSnapshotRequest {
            advertise_addr: self.addresses.advertise.clone(),
            listen_addr: self.addresses.listen.clone(),
            data_path_addr: self.addresses.data_path.clone(),
            purpose: if self.rehearsal { Purpose::Rehearsal } else { Purpose::Recovery }.into(),
            ..RestoreSnapshotRequest::default()
        };
        state.restore(client, settings).await?;
        note(format_args!("Restored the swarm's state (saved: {}).", bucket::age(snapshot.taken_at)));
        Ok(())
    }

    async fn bring_back(&self, host: &HostOptions, client: &Client, recovery: &Recovery) -> Result<()> {
        Box::pin(self.gather_nodes(host, client)).await?;
        let report = show(client.recoveries().replace_nodes(StepRequest {}).await.answer()?);

        // One image or volume that fails must not keep the other stacks down.
        for (digest, name) in report.missing_images {
            note(format_args!("Loading the image {name}…"));
            if let Err(error) = client.recoveries().load_image(LoadImageRequest { digest }).await.answer() {
                warn(format_args!("cannot load the image {name}: {error}"));
            }
        }
        let report = show(client.recoveries().restore_volumes(StepRequest {}).await.answer()?);
        if let Err(error) = progress::follow(client, &report.operation_ids).await {
            warn(error);
        }

        let Report { mut obstacles, service_ids, .. } =
            show(client.recoveries().finish(StepRequest {}).await.answer()?);
        if !obstacles.is_empty() {
            obstacles.push(CONTINUE.into());
        }

        let failures = [Box::pin(wait_for_services(client, &service_ids)).await, obstacles].concat();
        if failures.is_empty() {
            try_println!("The swarm is recovered, and its services run.")?;
        }
        if !self.rehearsal {
            warn(format_args!(
                "backups are paused: once the old swarm is gone for good, run \"swarmctl backup target update {} \
                 --read-only=false\"",
                recovery.target
            ));
        }
        crate::command::token::warn_after_restore(client).await;
        resolve::fail_with(&failures)
    }

    /// Adds the named machines, and waits for those that join or return by themselves.
    async fn gather_nodes(&self, host: &HostOptions, client: &Client) -> Result<()> {
        let began = Instant::now();
        if !self.machines.is_empty() {
            Add::workers(self.machines.clone(), self.release.clone(), self.trust.clone()).run(host).await?;
        }

        let mut shown = String::new();
        loop {
            let nodes = resolve::nodes(client).await?;
            let ready = nodes.iter().filter(|node| node.status.state == NodeState::Ready).count();
            let step = if ready < self.nodes {
                format!("Waiting for nodes: {ready} of {} are ready.", self.nodes)
            } else if ready < nodes.len() && !self.rehearsal && began.elapsed() < self.wait {
                "Waiting for surviving nodes to reconnect…".into()
            } else {
                return Ok(());
            };

            if shown.is_empty() && ready < self.nodes {
                show_join_command(client).await?;
            }
            if step != shown {
                note(&step);
                shown = step;
            }
            sleep(POLL_PERIOD).await;
        }
    }
}

async fn show_join_command(client: &Client) -> Result<()> {
    let cluster = resolve::cluster_with_join_tokens(client).await?;
    let info = client.node().info(InfoRequest::QUICK).await.answer()?;
    let manager = info.manager_addrs.first().map_or("", String::as_str);

    note("To add a machine, run this on it:");
    note(join_command(cluster.root_ca.join_tokens.worker.expose(), manager));
    Ok(())
}

fn show(report: Report) -> Report {
    report.notes.iter().for_each(note);
    report
}

/// Two swarms with the same secrets would both send mail, charge cards and write to shared storage.
async fn check_managers_are_gone(snapshot: &InspectSnapshotResponse) -> Result<()> {
    let addrs = snapshot.contents.iter().flat_map(|contents| &contents.manager_addrs);
    let probes = addrs.map(async |addr| {
        let stream = timeout(PROBE_TIMEOUT, TcpStream::connect(addr)).await.ok()?.ok()?;
        stream.peer_addr().ok()
    });

    match join_all(probes).await.into_iter().flatten().next() {
        Some(addr) => bail!(
            "the swarm may still run, since its manager's address {addr} answers: practise with --rehearsal, stop \
             that manager, or use --force"
        ),
        None => Ok(()),
    }
}

/// Returns a reason for each service that does not come up.
async fn wait_for_services(client: &Client, ids: &[String]) -> Vec<String> {
    let mut late = Vec::new();
    for id in ids {
        if wait_for_service(client, id).await.is_err() {
            late.push(id);
        }
    }

    // These may only have failed because their database was not up yet.
    let mut failures = Vec::new();
    for id in late {
        failures.extend(wait_for_service(client, id).await.err().map(|error| error.to_string()));
    }
    failures
}

async fn wait_for_service(client: &Client, id: &str) -> Result<()> {
    let mut service: Service = resolve::find(client, id).await?;
    if service.spec.mode.is_job() {
        return Ok(());
    }

    // Tasks that have failed before this time do not count.
    service.meta.updated_at = SystemTime::now();
    let name = service.name().to_owned();

    note(format_args!("Waiting for service {name}…"));
    Box::pin(WaitOptions::QUIET.wait_for_change(client, &Change::new(None, service))).await?;
    note(format_args!("Service {name} is up."));
    Ok(())
}
