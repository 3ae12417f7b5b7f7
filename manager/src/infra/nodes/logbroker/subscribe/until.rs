//! Ends the output at the time that a client has named. Nodes and managers of version 0.1 ignore that time.

use std::pin::pin;
use std::time::{Duration, SystemTime};

use futures_util::{Stream, StreamExt as _};
use proto::Clock;
use proto::wire::{LogMessage, SubscribeLogsMessage};
use tokio::time::sleep;
use tonic::Status;

/// The time that a line may take from its task to this manager.
const TRANSIT: Duration = Duration::from_secs(1);

/// Drops the lines from `until` on. If the client follows the output, it ends once no earlier lines come any more.
pub fn limit(
    output: impl Stream<Item = Result<SubscribeLogsMessage, Status>> + Send,
    until: SystemTime,
    follow: bool,
    clock: Clock,
) -> impl Stream<Item = Result<SubscribeLogsMessage, Status>> + Send {
    let end = move || sleep(until.duration_since(clock.now()).unwrap_or_default().saturating_add(TRANSIT));
    async_stream::stream! {
        let (mut output, mut ending) = (pin!(output), pin!(end()));
        loop {
            let next = tokio::select! {
                next = output.next() => next,
                () = &mut ending, if follow => None,
            };
            let Some(mut next) = next else { break };
            if let Ok(SubscribeLogsMessage { messages, .. }) = &mut next
                && !messages.is_empty()
            {
                messages.retain(|line| !is_late(line, until));
                if messages.is_empty() {
                    continue;
                }
            }
            yield next;
            ending.set(end());
        }
    }
}

fn is_late(line: &LogMessage, until: SystemTime) -> bool {
    line.timestamp.and_then(|time| SystemTime::try_from(time).ok()).is_some_and(|time| time >= until)
}
