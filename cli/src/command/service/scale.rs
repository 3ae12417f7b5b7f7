//! `service scale`: changes the number of replicas.

use anyhow::{Context as _, Result, bail};
use clap::Args;
use proto::model::{Mode, Service};
use proto::wire;

use super::options::scaled;
use crate::client::save::save;
use crate::client::{Client, resolve};
use crate::progress::{Change, Detach, service_of};

#[derive(Debug, Args)]
pub struct Scale {
    #[command(flatten)]
    detach: Detach,
    #[arg(required = true, value_name = "SERVICE=REPLICAS", value_parser = target)]
    services: Vec<(String, String)>,
}

impl Scale {
    pub async fn run(self, client: &Client) -> Result<()> {
        // All arguments are checked before the first service is changed.
        let mut targets = Vec::new();
        for (name, replicas) in &self.services {
            let Ok(replicas) = replicas.parse() else {
                bail!("{name}={replicas}: the replicas must be a number, 0 or more");
            };
            let service: Service = resolve::find(client, name).await?;
            check_mode(&service, replicas)?;
            targets.push((service, name, replicas));
        }
        let mut changes = Vec::new();
        for (service, name, replicas) in &targets {
            changes.push(scale(client, service.id.as_str(), *replicas).await?);
            try_println!("{name} scaled to {replicas}")?;
        }
        self.detach.wait_for_changes(client, &changes).await
    }
}

/// Splits `<service>=<replicas>`. The number is parsed later, where the error can name the service, too.
fn target(text: &str) -> Result<(String, String), String> {
    let (name, replicas) =
        text.split_once('=').ok_or_else(|| format!("{text:?}: expected <service>=<replicas>"))?;
    Ok((name.into(), replicas.into()))
}

fn check_mode(service: &Service, replicas: u64) -> Result<Mode> {
    if let Some(range) =
        service.spec.autoscale.as_ref().map(|it| it.replicas).filter(|range| !range.contains(replicas))
    {
        let name = service.name();
        bail!(
            "service {name} scales itself within {range}: \"swarmctl service update --replicas\" sets another range or a fixed number"
        );
    }
    scaled(service.spec.mode, replicas).with_context(|| {
        let (name, mode) = (service.name(), service.spec.mode.name());
        format!("service {name} is {mode}: it has one task on each node and cannot be scaled")
    })
}

async fn scale(client: &Client, id: &str, replicas: u64) -> Result<Change> {
    let mut before = None;
    let answer = save(async || {
        let service: Service = resolve::find(client, id).await?;
        let mut spec = wire::ServiceSpec::from(service.spec.as_ref());
        spec.mode = Some(check_mode(&service, replicas)?.into());
        let request = wire::UpdateServiceRequest {
            service_id: service.id.to_string(),
            service_version: Some(wire::Version { index: service.meta.version }),
            spec: Some(spec),
            rollback: 0,
            ..Default::default()
        };
        before = Some(service);
        Ok(client.control().update_service(request).await)
    });
    let service = service_of(answer.await?.service)?;
    Ok(Change::new(before, service))
}
