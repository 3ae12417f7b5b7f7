//! Creates the swarm and its context, for `--init`.
//!
//! The context is saved first. A repeated command thus tells the swarm that it has created from someone else's.

use anyhow::{Context as _, Result, ensure};
use proto::local::InitRequest;
use proto::model::{NameRule, Role};

use super::destination::{Destination, Remote as _};
use super::machine::{Daemon, Joined, Machine, firewall_warnings};
use crate::client::contexts::{Context, Contexts};
use crate::client::host::{Host, HostOptions};
use crate::client::{Answer as _, Client, resolve};

/// Connects to the swarm that an earlier run has created on the machine.
pub async fn earlier_swarm(machine: &Machine) -> Result<Option<Client>> {
    let host = host(machine.destination());
    let has_context = context_of(&Contexts::load()?, &host).is_some();
    let is_manager = machine.survey.membership.as_ref().is_some_and(|subject| subject.role == Role::Manager);
    if !(has_context && is_manager) {
        return Ok(None);
    }

    machine.report("the swarm already exists, and keeps its settings");
    Client::connect_to(host, None).await.map(Some)
}

/// Refuses a machine of the current context's swarm, which the plan would take for a stranger's.
pub async fn refuse_member(machine: &Machine, current: &HostOptions) -> Result<()> {
    let Some(membership) = &machine.survey.membership else { return Ok(()) };
    let Ok(client) = Client::connect(current).await else { return Ok(()) };

    let is_member = resolve::cluster(&client).await.is_ok_and(|cluster| cluster.id == membership.cluster);
    ensure!(!is_member, "{}: it is already in your swarm: omit --init", machine.destination());
    Ok(())
}

pub async fn create_swarm(daemon: &Daemon, mut request: InitRequest) -> Result<Joined> {
    save_context(&host(daemon.destination()), &daemon.info().await?.hostname)?;
    if let (Some(address), "", "") = (daemon.named_address, &*request.advertise_addr, &*request.listen_addr) {
        request.advertise_addr = address.to_string();
    }

    daemon.report("creating the swarm");
    daemon.client.node().init(request).await.answer().with_context(|| daemon.destination().to_string())?;
    for warning in firewall_warnings(&daemon.client).await? {
        daemon.report(format_args!("warning: {warning}"));
    }
    daemon.wait_until_ready(&daemon.client).await
}

pub fn use_context(founder: &Destination) -> Result<()> {
    let mut contexts = Contexts::load()?;
    let name = context_of(&contexts, &host(founder)).context("the swarm's context was removed meanwhile")?;

    contexts.make_current(&name);
    contexts.save()?;
    Ok(try_println!("The context {name} is now the current one.")?)
}

/// Never replaces a context.
fn save_context(host: &Host, hostname: &str) -> Result<()> {
    let mut contexts = Contexts::load()?;
    if context_of(&contexts, host).is_some() {
        return Ok(());
    }

    let base = if NameRule::OBJECT.check(hostname).is_ok() { hostname } else { "swarm" };
    let mut names = std::iter::once(base.to_owned()).chain((2..).map(|number| format!("{base}-{number}")));
    let name = names.find(|name| contexts.get(name).is_err()).expect("there are more names than contexts");

    contexts.contexts.insert(name, Context { host: host.to_string(), token_file: None });
    contexts.save()
}

fn context_of(contexts: &Contexts, host: &Host) -> Option<String> {
    contexts
        .contexts
        .iter()
        .find(|(_, context)| context.host == host.to_string())
        .map(|(name, _)| name.clone())
}

fn host(destination: &Destination) -> Host {
    Host::Ssh(destination.0.clone())
}
