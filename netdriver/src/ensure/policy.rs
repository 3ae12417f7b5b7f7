//! Gives a network the table that records its flows and enforces its policy.

use super::egress;
use super::network::Overlays;
use crate::desired::{NetworkPolicy, Overlay};
use crate::error::Error;
use crate::kernel::netns;
use crate::key::{Netns, NetworkKey};
use crate::plan::{Action, Change};
use crate::policy::inbound::Inbound;
use crate::policy::transaction;
use crate::report::Outcome;

/// Tries both kinds of policy in a namespace that is removed afterwards.
pub(crate) async fn try_support() -> Result<(), Error> {
    let namespace = netns::create_unnamed().await.map_err(Error::policy)?;
    transaction::apply(Some(&namespace), Inbound(Some(NetworkPolicy::new())), None).await?;
    egress::try_filter(&namespace).await
}

impl Overlays {
    /// A kernel without the features records no flows, but fails only for a network with a policy.
    pub(super) async fn ensure_policy(&self, key: &NetworkKey, overlay: &Overlay) -> Result<Outcome, Error> {
        let (cache, wanted) = (self.caches.get(key), Inbound(overlay.policy.clone()));
        let mut applied = cache.policy.lock().await;
        let is_needed = overlay.policy.is_some() || (!overlay.ingress && self.policy_support.is_ok());
        if !is_needed || applied.as_ref().is_some_and(|applied| applied.table == wanted) {
            return Ok(Outcome::default());
        }
        let (netns, mut handles) = (Netns::Network(key.clone()), self.namespaces.handles().await);
        let Some(handle) = handles.open(&netns).await? else { return Ok(Outcome::default()) };
        let (table, count) = transaction::apply(handle.file.as_ref(), wanted, applied.take()).await?;
        *applied = Some(table);
        Ok(Outcome {
            changes: Vec::from_iter((count > 0).then(|| Action::new(&netns, Change::UpdatePolicy(count)))),
            errors: Vec::new(),
        })
    }
}
