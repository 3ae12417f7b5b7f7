//! Works through lists that grow with the swarm: in parts, side by side, on blocking threads.

use std::io;
use std::sync::Arc;

use futures_util::stream::iter;
use futures_util::{Stream, StreamExt, TryStreamExt};

/// A part takes up to half a millisecond, which is much more than handing it to a thread.
pub const ITEMS_PER_PART: usize = 64;
/// One list leaves the other CPUs of a large machine to the rest of the daemon.
const PARTS_AT_A_TIME: usize = 4;

/// Calls `work` with the position and the items of each part, and returns the results in order.
pub fn map<T: Send + 'static, R: Send + 'static>(
    items: Vec<T>,
    work: impl Fn(usize, Vec<T>) -> R + Send + Sync + 'static,
) -> impl Stream<Item = io::Result<R>> {
    let work = Arc::new(work);
    let parts = iter(items).chunks(ITEMS_PER_PART).enumerate().map(move |(position, items)| {
        let work = work.clone();
        tokio::task::spawn_blocking(move || work(position, items))
    });
    parts.buffered(PARTS_AT_A_TIME).map_err(io::Error::from)
}
