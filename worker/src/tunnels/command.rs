//! The node's end of a command tunnel: it reads one command, and writes its events and keepalives.
//!
//! Invariant: a handler is cancelled when its tunnel ends, but never dropped, because it may have containers to thaw.

use std::io;

use proto::ByteStream;
use proto::copy::{Command, Event};
use proto::frames::{self, KEEPALIVE, KEEPALIVE_INTERVAL, MAX_COMMAND_BYTES};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const QUEUED_EVENTS: usize = 4;

pub(super) async fn serve<F: Future<Output = ()>>(
    tunnel: impl ByteStream,
    stop: &CancellationToken,
    handler: impl FnOnce(Command, mpsc::Sender<Event>, CancellationToken) -> F,
) -> io::Result<()> {
    let (mut from_manager, mut to_manager) = tokio::io::split(tunnel);
    let first = stop.run_until_cancelled(frames::read(&mut from_manager, MAX_COMMAND_BYTES)).await;
    let Some(command) = first.transpose()?.flatten() else { return Ok(()) };

    let (events, queued) = mpsc::channel(QUEUED_EVENTS);
    let cancel = CancellationToken::new();
    let handling = handler(command, events, cancel.clone());

    // After the last event, the tunnel stays open until the manager has read it and hangs up.
    let carrying = async move {
        let _cancel_at_the_end = cancel.drop_guard();
        tokio::select! {
            // Only keepalives follow the command, so this returns when the manager has gone.
            _ = frames::read::<()>(&mut from_manager, 0) => {}
            Err(_) = write_events(queued, &mut to_manager) => {}
            () = stop.cancelled() => {}
        }
    };
    tokio::join!(handling, carrying);
    Ok(())
}

async fn write_events(
    mut events: mpsc::Receiver<Event>,
    mut manager: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    loop {
        let frame = match timeout(KEEPALIVE_INTERVAL, events.recv()).await {
            Ok(Some(event)) => frames::encode(&event),
            Ok(None) => break,
            Err(_elapsed) => KEEPALIVE.into(),
        };
        manager.write_all(&frame).await?;
    }
    manager.shutdown().await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::DuplexStream;
    use tokio::time::sleep;

    use super::*;

    /// The manager's end, which has sent a command, and the node's end.
    async fn tunnel() -> (DuplexStream, DuplexStream) {
        let (mut manager, node) = tokio::io::duplex(64);
        manager.write_all(&frames::encode(&Command::default())).await.unwrap();
        (manager, node)
    }

    #[tokio::test(start_paused = true)]
    async fn a_command_may_be_silent_for_an_hour() {
        let (manager, node) = tunnel().await;
        let (mut from_node, mut to_node) = tokio::io::split(manager);
        let stop = CancellationToken::new();
        let serving = serve(node, &stop, |_, events, _| async move {
            sleep(Duration::from_hours(1)).await;
            events.send(Event::default()).await.unwrap();
        });
        let keepalives = async {
            while to_node.write_all(&KEEPALIVE).await.is_ok() {
                sleep(KEEPALIVE_INTERVAL).await;
            }
        };
        let reading = async {
            assert!(frames::read::<Event>(&mut from_node, 0).await.unwrap().is_some());
            assert!(frames::read::<Event>(&mut from_node, 0).await.unwrap().is_none());
            stop.cancel();
        };

        tokio::join!(serving, keepalives, reading).0.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_dead_or_frozen_manager_cancels_the_command_which_still_cleans_up() {
        for is_frozen in [false, true] {
            let (manager, node) = tunnel().await;
            let _kept_open = is_frozen.then_some(manager);
            let stop = CancellationToken::new();
            let cleaned_up = &CancellationToken::new();

            let serving = serve(node, &stop, |_, events, cancel| async move {
                cancel.cancelled().await;
                assert!(events.is_closed());
                sleep(Duration::from_secs(1)).await;
                cleaned_up.cancel();
            });
            timeout(Duration::from_secs(12), serving).await.unwrap().unwrap();
            assert!(cleaned_up.is_cancelled());
        }
    }
}
