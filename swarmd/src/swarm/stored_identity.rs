//! Loads this node's certificate and key. If their files are damaged, a manager replaces them from its
//! replica, and a worker from its spare copy.

use std::time::SystemTime;

use identity::{NodeIdentity, RootCertificate, Signers};
use manager::manager_certificate;
use proto::model::Role;
use proto::{Clock, with_causes};
use raft_store::Store;

use super::Context;
use crate::error::Error;
use crate::sealing;

const WORKER_REMEDY: &str = "restore the file, or run \"swarmctl swarm leave\" and join again: the node's tasks are \
                             replaced and its volumes stay, but its labels must be set again";

type StoredIdentity = (NodeIdentity, RootCertificate);

/// Returns `None` if the node is in no swarm.
pub(super) async fn load(context: &Context) -> Result<Option<StoredIdentity>, Error> {
    let damage = match context.certificates.load() {
        Err(error) if error.is_damage() => with_causes(&error),
        loaded => return Ok(loaded?),
    };

    let remedy = match Box::pin(reissue(context)).await {
        Ok(Some(identity)) => {
            tracing::warn!(damage, "this manager has replaced its damaged certificate files");
            return Ok(Some(identity));
        }
        Ok(None) => match context.certificates.restore()? {
            Some(identity) => {
                tracing::warn!(damage, "this worker has restored its damaged certificate files");
                return Ok(Some(identity));
            }
            None => WORKER_REMEDY.into(),
        },
        Err(Error::Store(error)) if error.is_sealed() => return Err(Error::Locked),
        Err(error) => {
            format!("restore the file, since this manager cannot replace it: {}", with_causes(&error))
        }
    };
    Err(Error::DamagedIdentity { damage, remedy })
}

/// Returns `None` if the node is no manager.
async fn reissue(context: &Context) -> Result<Option<StoredIdentity>, Error> {
    let seal = sealing::seal(context.certificates.unlock_key().0);
    let Some((node, view)) = Store::inspect(&context.raft_dir(), seal)? else { return Ok(None) };
    if view.node(&node).is_none_or(|known| known.role != Role::Manager) {
        return Ok(None);
    }

    let signers = Signers::anonymous(Clock::system());
    let (identity, root) =
        manager_certificate::new_identity(&view, node, &signers, SystemTime::now()).await?;
    context.certificates.save(&identity, &root)?;
    Ok(Some((identity, root)))
}
