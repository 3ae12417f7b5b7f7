//! Checks the network policy of one service.

use proto::model::{NetworkMode, Selector, ServiceSpec};

use super::limits;
use crate::error::Error;

const EGRESS: &str = "spec.task.egress.rules";

pub(super) fn check(spec: &ServiceSpec) -> Result<(), Error> {
    for (field, policy) in [("spec.inbound.rules", &spec.inbound), (EGRESS, &spec.task.egress)] {
        limits::count(field, policy.rules.len())?;
        if policy.is_set() && spec.task.network_mode != NetworkMode::Attached {
            let reason = "rules need a task with its own network, not host, none or another service's";
            return Err(Error::Refused { field: field.into(), reason: reason.into() });
        }
    }
    match spec
        .task
        .egress
        .rules
        .iter()
        .find(|rule| matches!(rule.peer, Selector::Service(_) | Selector::Stack(_)))
    {
        Some(rule) => Err(Error::invalid(
            EGRESS,
            rule,
            "name an address outside of the swarm, or use --allow-from on that service",
        )),
        None => Ok(()),
    }
}
