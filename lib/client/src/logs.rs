//! Subscribes to the output of tasks.

use proto::wire::logs_client::LogsClient;
use proto::wire::{SubscribeLogsMessage, SubscribeLogsRequest};
use tonic::{Status, Streaming};

use crate::{MAX_ANSWER_BYTES, Transport};

/// Returns the batches of lines, in the order of time.
pub async fn subscribe(
    channel: Transport,
    request: SubscribeLogsRequest,
) -> Result<Streaming<SubscribeLogsMessage>, Status> {
    let mut client = LogsClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
    Ok(client.subscribe_logs(request).await?.into_inner())
}
