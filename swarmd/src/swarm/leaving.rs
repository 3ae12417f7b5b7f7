//! Decides whether this node may leave its swarm without `--force`.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::model::Role;
use tokio::time::timeout;

use super::Swarm;
use crate::error::{Error, UnsentWrites};

/// A node must also be able to leave a swarm whose managers are gone.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

impl Swarm {
    pub async fn check_may_leave(&self) -> Result<(), Error> {
        // The node knows its leases even while no manager answers.
        let mut names = BTreeSet::from_iter(self.worker.leased_volumes());
        if let Ok(Some(copied)) = timeout(ANSWER_TIMEOUT, self.context.engine.volumes.copied_by_swarm()).await
        {
            names.extend(copied);
        }

        let unsent = (!names.is_empty()).then(|| UnsentWrites { volumes: Vec::from_iter(names) });
        match (self.role(), unsent) {
            (Role::Worker, None) => Ok(()),
            (Role::Worker, Some(unsent)) => Err(Error::LeavesWithWrites(unsent)),
            (Role::Manager, None) => Err(Error::ManagerLeaves),
            (Role::Manager, Some(unsent)) => Err(Error::ManagerLeavesWithWrites(unsent)),
        }
    }
}
