//! `stack rm`: removes stacks, and on request their volumes.

use anyhow::{Context as _, Result};
use clap::Args;
use compose::Project;
use proto::model::{Network, Volume};
use proto::stack::RemoveStackRequest;
use proto::volume::ListRequest;

use super::selection;
use crate::client::resolve::{self, Named as _};
use crate::client::{Answer as _, Client, idempotent};
use crate::input::compose_files::load_quietly;
use crate::output::warning::{note, warn};
use crate::progress::{Detach, WaitOptions};

#[derive(Debug, Args)]
#[command(mut_arg("detach", |flag| flag.help("Do not wait until the stacks are gone")))]
pub struct Rm {
    #[command(flatten)]
    detach: Detach,
    /// Also delete the stacks' logs, and their volumes with their data, except external ones
    #[arg(short, long)]
    volumes: bool,
    /// Names of the stacks [default: the project in the current directory]
    #[arg(value_name = "STACK")]
    stacks: Vec<String>,
}

impl Rm {
    pub async fn run(mut self, client: &Client) -> Result<()> {
        let mut project = None;
        if self.stacks.is_empty() {
            let stack = selection::stack_or_project(None)?;
            if self.volumes {
                let advice =
                    format!("cannot read which volumes the project has; {} all", delete_command(&stack));
                project = Some(load_quietly().context(advice)?);
            }
            self.stacks.push(stack);
        }

        let remove = async |name: &str| {
            if self.volumes {
                remove_with_volumes(client, name, project.as_ref()).await?;
            } else {
                send(client, RemoveStackRequest { name: name.into(), ..Default::default() }).await?;
            }
            if self.detach.is_set() { Ok(()) } else { wait(client, name).await }
        };
        resolve::remove_each(&self.stacks, self.stacks.len(), remove).await
    }
}

/// As with Compose, a `project` limits the removal to the volumes that it declares.
async fn remove_with_volumes(client: &Client, stack: &str, project: Option<&Project>) -> Result<()> {
    // A manager of 0.3.0 would remove the stack, and ignore the rest. It lacks this call too.
    let before = volumes_of(client, stack).await;
    let before = before.context("cannot list the stack's volumes, which takes managers of 0.4.0")?;
    let kept = project.map(|project| translate::undeclared_volumes(project, &before)).unwrap_or_default();

    send(client, RemoveStackRequest { name: stack.into(), remove_volumes: true, kept_volumes: kept.clone() })
        .await?;

    let left = volumes_of(client, stack).await?;
    for name in before.iter().filter(|it| it.kind.host_path().is_none()).map(|volume| &volume.id) {
        match left.iter().find(|volume| volume.id == *name) {
            None => note(format_args!("deleted volume {name}")),
            Some(_) if kept.contains(&name.to_string()) => {}
            Some(volume) => {
                let node = volume.current.iter().map(|copy| format!(" --node {}", copy.hostname));
                note(format_args!(
                    "volume {name} stays, since it has the project's files and what tasks have written there; \"swarmctl \
                     volume rm --discard{} {name}\" deletes it",
                    String::from_iter(node)
                ));
            }
        }
    }
    for name in kept {
        note(format_args!(
            "volume {name} stays, since it is not the project's any more; {} it",
            delete_command(stack)
        ));
    }
    Ok(())
}

fn delete_command(stack: &str) -> String {
    format!("\"swarmctl stack rm --volumes {stack}\" deletes")
}

async fn volumes_of(client: &Client, stack: &str) -> Result<Vec<Volume>> {
    let listed = client.volumes().list(ListRequest { stack: stack.into(), ..Default::default() }).await;
    resolve::model(listed.answer()?.volumes.into_iter().filter_map(|it| it.volume).collect())
}

async fn send(client: &Client, request: RemoveStackRequest) -> Result<()> {
    let removal =
        idempotent::remove_with_answer(request, async |request| client.control().remove_stack(request).await);
    removal.await?.unwrap_or_default().warnings.iter().for_each(warn);
    Ok(())
}

async fn wait(client: &Client, stack: &str) -> Result<()> {
    WaitOptions::wait_for_removal(client, stack).await?;

    let networks = Network::list(client, vec![], vec![]).await?;
    for network in networks.iter().filter(|network| network.spec.annotations.stack() == Some(stack)) {
        warn(format_args!("network {} stays, since something else is attached to it", network.name()));
    }
    Ok(())
}
