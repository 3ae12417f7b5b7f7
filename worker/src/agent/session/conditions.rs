//! Reports each change of the node's conditions, without ending the session.

use std::time::Duration;

use proto::model::NodeConditions;
use proto::wire::ReportConditionsRequest;
use proto::wire::dispatcher_client::DispatcherClient;
use tokio::sync::watch;
use tonic::Code;
use tonic::transport::Channel;

/// The manager may run on this node, and wait for the very disk that is reported.
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Returns when the manager has not taken a report. The next registration carries it, which managers of all
/// versions accept.
pub(super) async fn report(
    mut conditions: watch::Receiver<NodeConditions>,
    channel: Channel,
    session_id: &str,
) {
    let mut dispatcher = DispatcherClient::new(channel);
    while conditions.changed().await.is_ok() {
        let current = conditions.borrow_and_update().to_string();
        let request = ReportConditionsRequest { session_id: session_id.to_owned(), conditions: current };

        match tokio::time::timeout(TIMEOUT, dispatcher.report_conditions(request)).await {
            Ok(Ok(_)) => {}
            // A manager with a full disk would refuse a registration too, and needs this session to remove
            // the task that fills it.
            Ok(Err(status)) if status.code() == Code::ResourceExhausted => {
                tokio::time::sleep(RETRY_PAUSE).await;
                conditions.mark_changed();
            }
            answer => {
                tracing::debug!(?answer, "cannot report the conditions of this node");
                return;
            }
        }
    }
}
