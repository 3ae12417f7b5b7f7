//! Warns users when tasks receive many packets with wrong checksums.
//!
//! The kernel drops such packets silently. A few occur in any network. Many mean that a network card or a hypervisor
//! computes the checksums of packets in VXLAN tunnels wrongly.

use std::sync::Arc;
use std::time::Duration;

use netdriver::ChecksumErrors;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::kernel::Kernel;

/// The counters of all sandboxes are read each time, and a warning is not urgent.
const PERIOD: Duration = Duration::from_secs(30);
/// Fewer errors in one period are normal.
const MIN_ERRORS: u64 = 20;

/// Keeps the warning in `published` up to date until `stop`.
pub(super) async fn monitor(
    kernel: Arc<dyn Kernel>,
    published: watch::Sender<Option<String>>,
    stop: CancellationToken,
) {
    let mut before = ChecksumErrors::new();
    while stop.run_until_cancelled(tokio::time::sleep(PERIOD)).await.is_some() {
        let now = kernel.checksum_errors().await;
        let warning = warning(count_new(&before, &now));
        if let Some(warning) = &warning {
            tracing::warn!("{warning}");
        }
        published.send_if_modified(|published| std::mem::replace(published, warning.clone()) != warning);
        before = now;
    }
}

/// The number of errors since `before`. Counters of a task start at 0.
fn count_new(before: &ChecksumErrors, now: &ChecksumErrors) -> u64 {
    now.iter().map(|(sandbox, count)| count - before.get(sandbox).copied().unwrap_or(0).min(*count)).sum()
}

fn warning(errors: u64) -> Option<String> {
    (errors >= MIN_ERRORS).then(|| {
        format!(
            "tasks of this node received {errors} packets with wrong checksums within {PERIOD:?}: some network cards and \
             hypervisors compute checksums in VXLAN tunnels wrongly; start swarmd on the nodes that send them with \
             --vxlan-checksum-offload=off"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(counts: &[(&str, u64)]) -> ChecksumErrors {
        counts.iter().map(|(sandbox, count)| ((*sandbox).into(), *count)).collect()
    }

    #[test]
    fn only_many_new_errors_cause_a_warning() {
        let (before, now) = (counts(&[("a", 100), ("gone", 5)]), counts(&[("a", 115), ("new", 5)]));
        assert_eq!(count_new(&before, &now), 20);
        assert_eq!(count_new(&now, &now), 0);
        assert!(warning(20).unwrap().contains("--vxlan-checksum-offload=off") && warning(19).is_none());
    }
}
