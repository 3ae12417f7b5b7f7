//! Rotates the keys of encrypted networks on request. The keys themselves are never shown.

use std::sync::Arc;
use std::time::Duration;

use proto::model::{Keyring, NetworkId};
use proto::network::keys_server::Keys;
use proto::network::{RotateRequest, RotateResponse};
use raft_store::{Transaction, UpdateError};
use tonic::{Request, Response, Status};

use super::Control;
use crate::error::{Error, status};
use crate::infra::caller;
use crate::infra::store_wait::until_found;

/// A call waits for the rotation twice as long as its three phases take at most.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(180);

#[compile_once::async_trait]
impl Keys for Control {
    async fn rotate(&self, request: Request<RotateRequest>) -> Result<Response<RotateResponse>, Status> {
        let actor = caller::actor(&request);
        let id = NetworkId::from(request.into_inner().network_id);
        let requested = self.store.update(&actor, |tx| {
            let network = tx.networks().get(&id).ok_or_else(|| Error::not_found("network", &id))?;
            let name = network.name();
            if !network.is_encrypted() {
                let reason = format!("network {name:?} is not encrypted: it has no key");
                return Err(Error::Precondition(reason));
            }
            let no_key = || Error::Precondition(format!("network {name:?} has no key yet: try again"));
            let keyring = Arc::clone(tx.keyrings().by_network(&id).ok_or_else(no_key)?);
            if keyring.is_rotating() {
                let reason =
                    format!("the key of network {name:?} is being rotated: try again when that is done");
                return Err(Error::Precondition(reason));
            }
            Ok(request_rotation(tx, &keyring))
        });
        let generation = requested.await.map_err(status)?;
        let rotated = until_found(&self.store, |view| {
            let is_done = |keyring: &Keyring| keyring.newest() >= generation && !keyring.is_rotating();
            view.keyrings().by_network(&id).is_none_or(|keyring| is_done(keyring)).then_some(())
        });
        let complete = tokio::time::timeout(ROTATION_TIMEOUT, rotated).await.is_ok();
        Ok(Response::new(RotateResponse { generation, complete }))
    }
}

pub(super) fn rotate_all(tx: &mut Transaction) {
    for keyring in Vec::from_iter(tx.keyrings().iter().cloned()) {
        request_rotation(tx, &keyring);
    }
}

/// Like [`rotate_all`], in one entry of the log for each network.
pub(super) async fn rotate_each(api: &Control) -> Result<(), UpdateError<Error>> {
    let ids = Vec::from_iter(api.store.view().keyrings().iter().map(|keyring| keyring.id.clone()));
    for id in ids {
        let requested = api.store.update(&api.actor, |tx| {
            if let Some(keyring) = tx.keyrings().get(&id).cloned() {
                request_rotation(tx, &keyring);
            }
            Ok::<_, Error>(())
        });
        requested.await?;
    }
    Ok(())
}

/// Returns the generation of the new key. If a rotation is in progress, this one follows it.
fn request_rotation(tx: &mut Transaction, keyring: &Keyring) -> u64 {
    let wanted = keyring.newest() + 1;
    tx.update(Keyring { wanted, ..keyring.clone() });
    wanted
}
