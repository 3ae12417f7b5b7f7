//! Finds the services of a stack.

use anyhow::{Result, ensure};
use proto::model::Service;

use crate::client::Client;
use crate::client::resolve::Named as _;

/// It is an error if there are none.
pub async fn services(client: &Client, stack: &str) -> Result<Vec<Service>> {
    let mut services = Service::list(client, vec![], vec![]).await?;
    services.retain(|service| service.spec.annotations.stack() == Some(stack));
    ensure!(!services.is_empty(), "no such stack: {stack}");
    Ok(services)
}
