//! Starts verifications.

use std::time::Duration;

use proto::model::{Backup, BackupScope, OperationId, OperationKind, Verify, VolumeOperation};
use proto::recovery::{VerifyRequest, VerifyResponse, verifications_server};
use raft_store::{Store, Tables, Transaction};
use tonic::{Request, Response, Status};

use crate::error::{Error, status};
use crate::features::copies::backups::records;
use crate::features::copies::operations::lifecycle;
use crate::infra::caller;

const MAX_TIMEOUT: Duration = Duration::from_hours(24);
/// Each one runs a second instance of a stack.
const MAX_RUNNING: usize = 4;

pub struct Verifications(pub Store);

#[compile_once::async_trait]
impl verifications_server::Verifications for Verifications {
    async fn start(&self, request: Request<VerifyRequest>) -> Result<Response<VerifyResponse>, Status> {
        let actor = caller::actor(&request);
        let started = self.0.update(&actor, |tx| {
            let verify = read(tx, request.get_ref())?;
            let backup_id = verify.backup.to_string();
            Ok(VerifyResponse { backup_id, operation_id: start(tx, verify)?.into() })
        });
        started.await.map(Response::new).map_err(status)
    }
}

fn read(view: &Tables, request: &VerifyRequest) -> Result<Verify, Error> {
    let timeout = proto::convert::duration("timeout", request.timeout)?.unwrap_or(Verify::DEFAULT_TIMEOUT);
    if timeout.is_zero() || timeout > MAX_TIMEOUT {
        return Err(Error::invalid(
            "timeout",
            proto::units::duration(timeout),
            "it must be above 0, and 24h at most",
        ));
    }

    let node = match request.node_id.as_str() {
        "" => None,
        id => Some(view.node(&id.into()).ok_or_else(|| Error::not_found("node", id))?.id.clone()),
    };
    Ok(Verify { backup: choose(view, request)?.id.clone(), node, timeout, sandbox: None })
}

fn choose<'a>(view: &'a Tables, request: &VerifyRequest) -> Result<&'a Backup, Error> {
    if !request.backup.is_empty() {
        return records::find(view, &request.backup);
    }

    let scope = BackupScope::from(request.scope.clone());
    let is_wanted = |backup: &Backup| scope == BackupScope::Everything || backup.scope == scope;
    newest_complete(view, is_wanted).ok_or_else(|| {
        Error::Precondition(format!("there is no complete backup of {scope}: see \"swarmctl backup ls\""))
    })
}

pub(super) fn newest_complete(view: &Tables, is_wanted: impl Fn(&Backup) -> bool) -> Option<&Backup> {
    let mut backups = view.backups().newest_first().into_iter();
    backups.find(|backup| backup.has_succeeded() && is_wanted(backup))
}

/// Joins the verification of the same backup, if one is under way.
pub(super) fn start(tx: &mut Transaction, verify: Verify) -> Result<OperationId, Error> {
    if let Some((operation, other)) = running(tx).find(|(_, other)| other.backup == verify.backup) {
        let has_options = verify.node.is_some() || verify.timeout != Verify::DEFAULT_TIMEOUT;
        if has_options && (verify.node != other.node || verify.timeout != other.timeout) {
            return Err(Error::Precondition(format!(
                "backup {} is being verified with other options: wait, or run \"swarmctl volume operation cancel {}\"",
                verify.backup.short(),
                operation.id
            )));
        }
        return Ok(operation.id.clone());
    }
    if !has_room(tx) {
        return Err(Error::Precondition(format!(
            "{MAX_RUNNING} verifications are under way: wait for one to end"
        )));
    }

    let backup =
        tx.backups().get(&verify.backup).ok_or_else(|| Error::not_found("backup", &verify.backup))?;
    if !backup.has_succeeded() {
        return Err(Error::Precondition(format!(
            "only a complete backup can be verified, and the status of {} is {}",
            backup.id.short(),
            backup.status()
        )));
    }

    let only_stack = records::only_stack(backup).cloned();
    tx.expect_unchanged(&verify.backup);
    lifecycle::start(tx, only_stack, Vec::new(), OperationKind::Verify(verify))
}

pub(super) fn has_room(view: &Tables) -> bool {
    running(view).count() < MAX_RUNNING
}

pub(super) fn running(view: &Tables) -> impl Iterator<Item = (&VolumeOperation, &Verify)> {
    view.volume_operations().unfinished().filter_map(|operation| match &operation.kind {
        OperationKind::Verify(verify) => Some((&**operation, verify)),
        _ => None,
    })
}
