//! Keeps a container's output open until its exit is recorded.
//!
//! The output ends when the process closes its pipes, which is before anyone has its exit code. Clients take the end of
//! the stream as the end of the container, and inspect it at once.

use std::io;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;

/// Ends only once `exit_recorded` has returned. Output that breaks off with an error ends at once, since the container
/// may keep running.
pub fn hold_end<T: Send + 'static>(
    mut output: BoxStream<'static, io::Result<T>>,
    exit_recorded: impl Future<Output = ()> + Send + 'static,
) -> BoxStream<'static, io::Result<T>> {
    let held = async_stream::stream! {
        let mut has_failed = false;
        while let Some(item) = output.next().await {
            has_failed = item.is_err();
            yield item;
        }

        drop(output);
        if !has_failed {
            exit_recorded.await;
        }
    };
    held.boxed()
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, stream};
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn the_output_ends_after_the_exit_is_recorded() {
        let (record, recorded) = oneshot::channel::<()>();
        let mut output = hold_end(stream::iter([Ok(1)]).boxed(), recorded.map(drop));

        assert!(matches!(output.next().now_or_never(), Some(Some(Ok(1)))));
        assert!(output.next().now_or_never().is_none());

        record.send(()).unwrap();
        assert!(matches!(output.next().now_or_never(), Some(None)));
    }

    #[test]
    fn broken_output_ends_at_once() {
        let broken = stream::iter([Err::<(), _>(io::Error::other("too slow"))]);
        let output = hold_end(broken.boxed(), std::future::pending());

        assert_eq!(output.count().now_or_never(), Some(1));
    }
}
