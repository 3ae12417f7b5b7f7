//! Exchanges the state of this node's networks with the manager of a session.
//!
//! The manager sends the directory: endpoints, virtual IPs and encryption keys. The node answers with the updates that
//! its kernel applies, with the state of its own encryption keys, and with the published ports that its programs have.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;

use endpoint_batch::StreamDecoder;
use engine::network::{self, AppliedUpdates, Networks};
use proto::model::{NetworkId, TakenPort};
use proto::network::directory_client::DirectoryClient;
use proto::network::{ConfirmRequest, Confirmed, KeysReport, ReportKeysRequest, ReportPortsRequest};
use tokio::sync::watch;
use tonic::Code;
use tonic::transport::Channel;

use super::Error;
use crate::manager_call::{self, next_message};

/// Follows the directory. `message_bytes` bounds one message.
pub(super) async fn follow(
    networks: &Networks,
    channel: Channel,
    session_id: &str,
    message_bytes: usize,
) -> Result<Infallible, Error> {
    const CALL: &str = "Directory.Watch";
    let mut directory = DirectoryClient::new(channel).max_decoding_message_size(message_bytes);
    let request = networks.watch_request(session_id).await;
    let stream = directory.watch(request).await;
    let mut stream = stream.map_err(|status| manager_call::Error::failed(CALL, status))?.into_inner();
    let mut decoder = StreamDecoder::default();
    loop {
        let mut response = next_message(CALL, &mut stream).await?;
        response.updates.iter_mut().try_for_each(|update| decoder.expand(update))?;
        networks.update(response).await?;
    }
}

/// Confirms the updates that the kernel has applied, among those for which the manager has asked for a confirmation.
/// It also names the removed tasks to which the proxy still has open requests.
pub(super) async fn confirm_updates(
    networks: &Networks,
    channel: Channel,
    session_id: &str,
) -> Result<Infallible, Error> {
    let mut directory = DirectoryClient::new(channel);
    let mut applied = networks.applied_updates();
    let mut busy_tasks = networks.proxy().busy_tasks();
    let mut confirmed = AppliedUpdates::new();
    let mut reported_busy = Vec::new();

    loop {
        // In this order, the busy tasks are at least as recent as the updates.
        let latest = applied.borrow_and_update().clone();
        let busy = busy_tasks.borrow_and_update().clone();

        let unconfirmed = latest.iter().filter(|(network, index)| confirmed.get(*network) != Some(*index));
        let unconfirmed =
            unconfirmed.map(|(id, index)| Confirmed { network_id: id.to_string(), index: *index });
        let request = ConfirmRequest {
            session_id: session_id.to_owned(),
            confirmed: unconfirmed.collect(),
            busy_task_ids: busy.clone(),
        };
        if !request.confirmed.is_empty() || busy != reported_busy {
            match directory.confirm(request).await {
                Err(status) if status.code() != Code::Unimplemented => {
                    return Err(manager_call::Error::failed("Directory.Confirm", status).into());
                }
                _ => {}
            }
        }
        confirmed = latest;
        reported_busy = busy;

        let changed = tokio::select! {
            changed = applied.changed() => changed,
            changed = busy_tasks.changed() => changed,
        };
        if changed.is_err() {
            // The worker stops, and with it this session.
            return pending().await;
        }
    }
}

/// Reports the state of this node's keys on encrypted networks: first of all networks, then of those that changed.
pub(super) async fn report_keys(
    networks: &Networks,
    channel: Channel,
    session_id: &str,
) -> Result<Infallible, Error> {
    let mut directory = DirectoryClient::new(channel);
    let mut reports = networks.key_reports();
    let mut reported = BTreeMap::new();
    loop {
        let latest = reports.borrow_and_update().clone();
        let changed = latest.iter().filter(|(network, report)| reported.get(*network) != Some(*report));
        let changed: Vec<KeysReport> = changed.map(|(network, report)| to_wire(network, report)).collect();
        if !changed.is_empty() {
            let index = networks.directory_index().await;
            let request = ReportKeysRequest { session_id: session_id.to_owned(), reports: changed, index };
            let answer = directory.report_keys(request).await;
            answer.map_err(|status| manager_call::Error::failed("Directory.ReportKeys", status))?;
        }
        reported = latest;
        reports.changed().await.map_err(|_| Error::Stopped)?;
    }
}

/// Reports the published ports that programs of this node have: at once, and after each change.
pub(super) async fn report_ports(
    mut taken: watch::Receiver<Vec<TakenPort>>,
    channel: Channel,
    session_id: &str,
) -> Result<Infallible, Error> {
    let mut directory = DirectoryClient::new(channel);
    loop {
        let request = ReportPortsRequest {
            session_id: session_id.to_owned(),
            taken: taken.borrow_and_update().iter().map(Into::into).collect(),
        };
        match directory.report_ports(request).await {
            // A manager of the first release refuses the call.
            Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {}
            Err(status) => return Err(manager_call::Error::failed("Directory.ReportPorts", status).into()),
            Ok(_) => {}
        }
        if taken.changed().await.is_err() {
            // The worker stops, and with it this session.
            return pending().await;
        }
    }
}

fn to_wire(network: &NetworkId, report: &network::KeysReport) -> KeysReport {
    KeysReport {
        network_id: network.to_string(),
        incarnation: report.incarnation.to_vec(),
        epoch: report.epoch,
        receives: report.receives,
        sends: report.sends,
        passed_over: report.passed_over.iter().map(ToString::to_string).collect(),
        instead_of: Some(report.instead_of.map(Vec::from).unwrap_or_default()),
    }
}
