//! Reviews each update that a call makes: checks its content, and adds its entry for the audit log.
//!
//! The changes of a rollout count as changes of the call that begins it.

use std::sync::atomic::{AtomicBool, Ordering};

use proto::account::AuditEntry;
use proto::account::audit_entry::Outcome;
use proto::capabilities::Capability;
use proto::model::{AccessRole, Grant, OneOff, Service, Stack, TokenId};
use raft_store::{Change, Object, Reviewer, Tables, Transaction};

use crate::api::access::changes;
use crate::features::admission::{Check, check_inherited_hooks};
use crate::features::stacks;
use crate::infra::audit::{Attempt, rollout_results};
use crate::infra::reconcile::versions;
use crate::rules::capabilities;
use crate::rules::rights::{policy_limits, power_over_node};

pub(super) struct CallReview {
    pub attempt: Attempt,
    grant: Grant,
    token: Option<TokenId>,
    needs_entry: AtomicBool,
}

impl CallReview {
    pub fn new(attempt: Attempt, grant: Grant, token: Option<TokenId>, is_audited: bool) -> Self {
        Self { attempt, grant, token, needs_entry: AtomicBool::new(is_audited) }
    }

    fn check(&self, tx: &Transaction, written: &[Change], coming: &[Change]) -> Result<(), String> {
        let check = Check::new(tx, &self.grant);
        for change in written {
            check.change(change).map_err(|refusal| with_differences(tx, change, refusal))?;
        }

        // A rollout removes only members of the stack, which is the call's target.
        for change in coming {
            let Some(Object::Service(next)) = &change.after else { continue };
            let current = tx.base().services().by_name(next.name());
            check
                .service(current.map(|service| &*service.spec), &next.spec)
                .map_err(|refusal| with_differences(tx, change, refusal))?;
            // An earlier leader would not check the step again.
            if !has_stack_rights(tx) {
                check.unprivileged(&next.spec)?;
            }
        }

        let breach = policy_limits::routes::breaches(tx, &self.grant, coming).pop();
        breach.map_or(Ok(()), |breach| Err(breach.refusal(&self.grant)))
    }

    /// A delegate's token is not in the store.
    fn tie_one_offs_to_token(&self, tx: &mut Transaction, changes: &[Change]) {
        let token = self.token.clone().filter(|id| tx.tokens().get(id).is_some());
        for change in changes.iter().filter(|_| token.is_some()) {
            if let (None, Some(job)) = versions(change, Object::as_service)
                && let Some(one_off) = job.one_off.as_deref()
            {
                let one_off = OneOff { token: token.clone(), ..one_off.clone() };
                tx.update(Service { one_off: Some(one_off.into()), ..Service::clone(job) });
            }
        }
    }

    fn entry(&self, tx: &Transaction, changes: &[Change]) -> AuditEntry {
        let of_stack =
            changes.iter().find_map(stacks::begun_rollout).map(|it| rollout_results::name_of_stack(it));
        let of_update = |change| match versions(change, Object::as_service) {
            (Some(_), Some(new)) if new.name() == self.attempt.target => {
                Some(rollout_results::name_of_update(new))
            }
            _ => None,
        };

        AuditEntry {
            rollout: of_stack.or_else(|| changes.iter().find_map(of_update)).unwrap_or_default(),
            ..self.attempt.entry(tx.now(), Outcome::Done, &changes::describe(changes))
        }
    }
}

impl Reviewer for CallReview {
    fn review(&self, tx: &mut Transaction) -> Result<(), String> {
        let mut changes = Vec::from_iter(tx.changes());
        let begun = changes.iter().find_map(stacks::begun_rollout).map(|stack| Stack::clone(stack));
        let coming = match &begun {
            Some(stack) => stacks::forecast(tx, stack).map_err(|error| error.to_string())?,
            None => Vec::new(),
        };

        if !self.is_unlimited() {
            self.check(tx, &changes, &coming)?;
        }
        self.tie_one_offs_to_token(tx, &changes);
        changes.extend(coming);
        for service in changes.iter().filter_map(|change| change.after.as_ref()?.as_service()) {
            check_inherited_hooks(tx, &service.spec, begun.as_ref())?;
        }

        for change in &changes {
            policy_limits::replaced::forget_if_final(tx, change.object());
        }
        changes.retain(|change| change.before != change.after);

        let begins_rollout = begun.is_some();
        if let Some(mut stack) = begun {
            stack.rollout.grant = (!self.is_unlimited()).then(|| self.grant.clone());
            stacks::set_author(tx.base(), &mut stack, &self.attempt.who);
            tx.update(stack);
        }
        if self.grant.is_for_whole_swarm() && has_stack_rights(tx.base()) {
            for change in &changes {
                record_policy(tx, change);
                // Nothing rolls a removal by hand back.
                if change.after.is_none() && !begins_rollout {
                    policy_limits::replaced::forget_if_final(tx, change.object());
                }
            }
        }
        if self.needs_entry.load(Ordering::Relaxed) && !changes.is_empty() {
            tx.audit(self.entry(tx, &changes));
        }
        Ok(())
    }

    fn is_unlimited(&self) -> bool {
        self.grant.role == AccessRole::Admin
    }

    fn committed(&self) {
        self.needs_entry.store(false, Ordering::Relaxed);
    }
}

/// A token may deploy a service with power over its node only as it is, so it needs to know what differs.
fn with_differences(tables: &Tables, change: &Change, refusal: String) -> String {
    let (Some(old), Some(new)) = versions(change, Object::as_service) else { return refusal };
    let settings = stacks::differences(&old.spec, &new.spec);
    if settings.is_empty() || power_over_node(tables, &old.spec).is_none() {
        return refusal;
    }
    format!(
        "{refusal}; the request changes {}: leave the service as it is, or ask an admin",
        settings.join(", ")
    )
}

fn has_stack_rights(tables: &Tables) -> bool {
    capabilities::obstacle(tables, Capability::StackRights).is_none()
}

fn record_policy(tx: &mut Transaction, change: &Change) {
    match change.object() {
        Object::Service(service) if service.one_off.is_none() => {
            let (old, new) = versions(change, Object::as_service);
            policy_limits::record_service(tx, old.map(|it| &*it.spec), new.map(|it| &*it.spec));
        }
        Object::Network(_) => {
            let (old, new) = versions(change, Object::as_network);
            policy_limits::record_network(tx, old.map(|it| &it.spec), new.map(|it| &it.spec));
        }
        Object::DataObject(version) => policy_limits::logins::record(tx, version),
        _ => {}
    }
}
