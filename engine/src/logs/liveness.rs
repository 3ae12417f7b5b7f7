//! Notices that a container's logger was killed.
//!
//! A logger also ends when its container closes both outputs and keeps running. Its lock file tells the two apart.

use std::future::pending;
use std::path::Path;

use super::files;
use crate::pidfd;

pub(crate) fn was_killed(directory: &Path) -> bool {
    // In this order, since a logger clears its process id before it releases the lock.
    has_ended(directory) && files::unfinished_logger(directory).is_some()
}

/// Returns once the present logger was killed, even if that was before this process started.
pub(crate) async fn killed(directory: &Path) {
    let Some(pid) = files::unfinished_logger(directory) else { return pending().await };

    // While the lock is held, the id cannot belong to another process.
    if let Ok(logger) = pidfd::open(pid.cast_unsigned())
        && !has_ended(directory)
    {
        let _ = logger.readable().await;
    }

    if !was_killed(directory) {
        pending::<()>().await;
    }
}

fn has_ended(directory: &Path) -> bool {
    matches!(files::ended(directory), Ok(Some(true)))
}
