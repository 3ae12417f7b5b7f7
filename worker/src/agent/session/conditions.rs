//! Reports each change of the node's conditions, without ending the session.

use std::time::Duration;

use proto::model::NodeConditions;
use proto::wire::ReportConditionsRequest;
use proto::wire::dispatcher_client::DispatcherClient;
use tokio::sync::watch;
use tonic::transport::Channel;

/// The manager may run on this node, and wait for the very disk that is reported.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns when the manager has not taken a report. The next registration carries it, which managers of all
/// versions accept.
pub(super) async fn report(
    mut conditions: watch::Receiver<NodeConditions>,
    channel: Channel,
    session_id: &str,
) {
    let mut dispatcher = DispatcherClient::new(channel);
    while conditions.changed().await.is_ok() {
        let conditions = conditions.borrow_and_update().to_string();
        let request = ReportConditionsRequest { session_id: session_id.to_owned(), conditions };

        let answer = tokio::time::timeout(TIMEOUT, dispatcher.report_conditions(request)).await;
        if !matches!(answer, Ok(Ok(_))) {
            tracing::debug!(?answer, "cannot report the conditions of this node");
            return;
        }
    }
}
