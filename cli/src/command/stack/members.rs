//! Finds a stack and its services.

use anyhow::{Result, bail, ensure};
use proto::model::{Service, Stack};

use crate::client::Client;
use crate::client::resolve::Named as _;
use crate::progress::rollout;

/// It is an error if there are none.
pub async fn services(client: &Client, stack: &str) -> Result<Vec<Service>> {
    let mut services = Service::list(client, vec![], vec![]).await?;
    services.retain(|service| service.spec.annotations.stack() == Some(stack));
    ensure!(!services.is_empty(), "no such stack: {stack}");
    Ok(services)
}

pub async fn with_history(client: &Client, name: &str) -> Result<Stack> {
    if let Some(stack) = rollout::find(client, name).await?.filter(|_| !name.is_empty()) {
        return Ok(stack);
    }
    services(client, name).await?;
    bail!(
        "stack {name} has no revisions, since Docker's client has deployed it: \"swarmctl stack deploy\" takes it over"
    )
}
