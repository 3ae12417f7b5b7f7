//! Saves the history of a side copy that an operation is about to overwrite or to make live.
//!
//! A history leads back from the files of its copy, so it would end with the first write of a task. The node therefore
//! duplicates those files first, and the duplicate keeps the history for its promised time.

use std::time::Duration;

use proto::model::{CopyPurpose, Expiry, HistoryPolicy};
use raft_store::Transaction;

use super::attempt::Attempt;
use super::describe::node_name;
use super::failure::Failure;
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::features::copies::state::standbys::retention;

pub async fn preserve(attempt: &Attempt<'_>, copies: &CopySet) -> Result<(), Failure> {
    let view = attempt.view();
    let Some(record) = copies.records(&view).next().cloned() else { return Ok(()) };
    let standby = view.standbys().get(&copies.id);

    // An earlier attempt has come past this step.
    if record.may_be_live() {
        return Ok(());
    }
    let Some(keep) = keep_time(attempt, copies).await? else { return Ok(()) };

    // An activation that was taken back has cost the copy its history, and has left it another generation. So the
    // next duplicate must not replace the one from before.
    let id = side_copies::derived_id(&format!("{}/{}/history", copies.id, record.generation));
    let mut duplicate = CopySet { id, ..copies.clone() };
    duplicate.volumes.retain(|name| standby.is_none_or(|standby| standby.volumes.contains_key(name)));
    let original = CopySet { id: copies.id.clone(), ..duplicate.clone() };
    let taken_at = standby.map_or(record.taken_at, |standby| standby.as_of);

    let announce = |tx: &mut Transaction| {
        let expires_at = tx.now() + keep;
        duplicate.record(tx, CopyPurpose::History);
        duplicate.edit(tx, |copy| {
            copy.taken_at = taken_at;
            copy.expiry = Expiry::At(expires_at);
        });
    };
    attempt.announce(format!("saving the history on {}", node_name(&view, &copies.node)));
    attempt.save(announce).await?;

    match attempt.link.rewind(&original, None, &duplicate.id).await {
        Ok(_) => Ok(()),
        Err(Failure::Permanent(cause)) => {
            attempt.save(|tx| duplicate.discard(tx)).await?;
            Err(Failure::Permanent(format!(
                "cannot save the history of the standby: {cause}; fix that, or give the history up with \
                 \"swarmctl volume update --keep-history 0 {}\"",
                standby.map_or(&copies.volumes[0], |standby| &standby.anchor)
            )))
        }
        Err(transient) => Err(transient),
    }
}

/// Returns `None` if the copy has no history.
async fn keep_time(attempt: &Attempt<'_>, copies: &CopySet) -> Result<Option<Duration>, Failure> {
    let view = attempt.view();
    if let Some(standby) = view.standbys().get(&copies.id) {
        return Ok(retention::of(&view, standby).filter(|_| standby.as_of.is_some()).map(|it| it.keep));
    }

    let may_have_history = copies.records(&view).any(|copy| copy.purpose.may_have_history());
    if !may_have_history || retention::check_supported(&view, &copies.node).is_err() {
        return Ok(None);
    }
    let points = attempt.link.points(copies).await?;
    Ok((points.len() > 1).then_some(HistoryPolicy::DEFAULT_KEEP))
}
