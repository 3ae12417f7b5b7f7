//! Asks the manager of a session when the tasks that wait in [`DrainingTasks`] may stop.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::model::TaskId;
use proto::network::DrainRequest;
use proto::network::directory_client::DirectoryClient;
use tonic::Code;
use tonic::transport::Channel;

use crate::connection_draining::DrainingTasks;

/// The pause before a request is sent again, because the task was busy or the manager could not answer.
const RETRY: Duration = Duration::from_millis(200);

/// Sends a request for each waiting task, all at the same time, until the session ends.
pub(super) async fn serve(draining: &DrainingTasks, channel: Channel, session_id: &str) -> Infallible {
    let directory = DirectoryClient::new(channel);
    let mut waiting = draining.subscribe();
    let mut requested = BTreeSet::new();
    let mut answers = FuturesUnordered::new();
    loop {
        let tasks = waiting.borrow_and_update().tasks.clone();
        for task in tasks {
            if requested.insert(task.clone()) {
                answers.push(request_drain(draining, directory.clone(), session_id, task));
            }
        }
        tokio::select! {
            _ = waiting.changed() => {}
            Some((task, is_drained)) = answers.next() => {
                requested.remove(&task);
                if is_drained {
                    draining.mark_drained(&task);
                }
            }
        }
    }
}

/// The task, and whether the manager says that it is drained; false if the manager could not answer.
async fn request_drain(
    draining: &DrainingTasks,
    mut directory: DirectoryClient<Channel>,
    session_id: &str,
    task: TaskId,
) -> (TaskId, bool) {
    let request = DrainRequest { session_id: session_id.to_owned(), task_id: task.to_string() };
    let is_drained = match directory.drain(request).await {
        Ok(response) if response.get_ref().is_busy => {
            draining.mark_busy(&task);
            tokio::time::sleep(RETRY).await;
            false
        }
        Ok(_) => true,
        // Managers of other implementations do not have this call.
        Err(status) if status.code() == Code::Unimplemented => true,
        Err(status) => {
            let error = identity::dial::explain(&status);
            tracing::debug!(%task, error, "the manager cannot answer the drain request");
            tokio::time::sleep(RETRY).await;
            false
        }
    };
    (task, is_drained)
}
