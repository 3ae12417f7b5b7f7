//! Finds a stack and its services.

use anyhow::{Context as _, Result, bail};
use proto::model::{Service, Stack};

use crate::client::Client;
use crate::client::resolve::Named as _;
use crate::progress::rollout;

/// A stack with its services, of which there is at least one. One-off tasks do not count.
pub struct Members {
    pub stack: String,
    pub services: Vec<Service>,
}

impl Members {
    pub async fn of(client: &Client, stack: &str) -> Result<Self> {
        Self::find(client, stack).await?.with_context(|| format!("no such stack: {stack}"))
    }

    pub async fn find(client: &Client, stack: &str) -> Result<Option<Self>> {
        let mut services = Service::list(client, vec![], vec![]).await?;
        services.retain(|service| service.member_of() == Some(stack));
        services.sort_by(|a, b| a.name().cmp(b.name()));
        Ok((!services.is_empty()).then(|| Self { stack: stack.into(), services }))
    }

    /// Finds a service by its name in the project, or by its full name.
    pub fn get(&self, wanted: &str) -> Option<&Service> {
        let named = |name: &str| self.services.iter().find(|service| service.name() == name);
        named(&translate::service_name(&self.stack, wanted)).or_else(|| named(wanted))
    }

    /// Like [`get`](Self::get), with an error that lists the services.
    pub fn require(&self, wanted: &str) -> Result<&Service> {
        self.get(wanted).with_context(|| {
            let prefix = format!("{}_", self.stack);
            let names = self.services.iter().map(|it| it.name().strip_prefix(&prefix).unwrap_or(it.name()));
            format!(
                "stack {} has no service {wanted}, only {}: a service must be deployed first, with its --profile if it \
                 has one",
                self.stack,
                Vec::from_iter(names).join(", ")
            )
        })
    }

    /// Returns the wanted services, or all if none is named.
    pub fn choose(self, wanted: &[String]) -> Result<Vec<Service>> {
        if wanted.is_empty() {
            return Ok(self.services);
        }
        wanted.iter().map(|name| self.require(name).cloned()).collect()
    }
}

pub async fn with_history(client: &Client, name: &str) -> Result<Stack> {
    if let Some(stack) = rollout::find(client, name).await?.filter(|_| !name.is_empty()) {
        return Ok(stack);
    }
    Members::of(client, name).await?;
    bail!(
        "stack {name} has no revisions, since Docker's client has deployed it: \"swarmctl stack deploy\" takes it over"
    )
}
