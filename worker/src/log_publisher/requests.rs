//! Sends the selected requests from the access log of this node's proxy.

use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use access_log::{Filter, Reader, Record};
use engine::logs::{Changes, LogQuery};
use proto::log_order::MAX_LINES;
use proto::wire::{AccessLogSelector, LogMessage, LogStream, PublishLogsMessage};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// A busy proxy writes all the time, so a follower lets some records collect.
const FOLLOW_PAUSE: Duration = Duration::from_millis(50);

/// With `follow`, it returns only when the manager ends the subscription.
pub(super) async fn publish(
    subscription_id: String,
    directory: Option<&Path>,
    selector: AccessLogSelector,
    query: LogQuery,
    sender: mpsc::Sender<PublishLogsMessage>,
) {
    let sent = tokio::select! {
        sent = send_records(&subscription_id, directory, selector, query, &sender) => sent,
        () = sender.closed() => return,
    };
    if let Err(error) = &sent {
        tracing::warn!(%error, "cannot read the access log");
    }

    // The client may be gone.
    let _ =
        sender.send(PublishLogsMessage { subscription_id, messages: Vec::new(), close: sent.is_ok() }).await;
}

async fn send_records(
    subscription_id: &str,
    directory: Option<&Path>,
    selector: AccessLogSelector,
    query: LogQuery,
    sender: &mpsc::Sender<PublishLogsMessage>,
) -> io::Result<()> {
    let directory = directory.ok_or(io::ErrorKind::NotFound)?.to_owned();
    let filter = filter(selector, &query);
    let tail = query.tail;
    let mut changes = Changes::new(directory.clone());
    let mut reader = spawn_blocking(move || Reader::open(directory, filter, tail)).await??;

    loop {
        let block;
        (block, reader) = spawn_blocking(move || (reader.read(), reader)).await?;

        let Some(records) = block? else {
            if !query.follow {
                return Ok(());
            }
            changes.next().await;
            sleep(FOLLOW_PAUSE).await;
            continue;
        };

        for batch in records.chunks(MAX_LINES) {
            let messages = batch.iter().map(message).collect();
            let publication =
                PublishLogsMessage { subscription_id: subscription_id.into(), messages, close: false };
            if sender.send(publication).await.is_err() {
                return Ok(());
            }
        }
    }
}

fn filter(selector: AccessLogSelector, query: &LogQuery) -> Filter {
    // Without this limit, a slow client would never reach the end of a busy log.
    let now = (!query.follow).then(SystemTime::now);
    Filter {
        service_ids: selector.service_ids.into_iter().collect(),
        routes: selector.routes,
        only_errors: selector.only_errors,
        since: query.since,
        until: query.until.or(now),
    }
}

/// The manager adds the node.
fn message(record: &Record) -> LogMessage {
    LogMessage {
        timestamp: record.ended_at().map(Into::into),
        stream: LogStream::Stdout.into(),
        data: record.to_line().into_bytes(),
        ..LogMessage::default()
    }
}
