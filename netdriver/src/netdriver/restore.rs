//! Restores what other programs remove from the host's namespace, without a call for the whole node.

use std::sync::atomic::Ordering;

use super::Netdriver;
use crate::report::{Report, Subject};

impl Netdriver {
    /// Restores what [`host_changes`](Self::host_changes) has reported: the nftables tables, the filters on devices,
    /// forwarding, and the exceptions in the packet filters of other programs. It may run at the same time as other calls.
    pub async fn restore_rules(&self) -> Report {
        let mut report = Report::new(&Subject::Host, self.encryption.restore_encryption_filter().await);
        report.append(Report::new(&Subject::Host, self.overlays.data_path.restore().await));
        report.append(self.restore_wireguard().await);
        report.append(Report::new(&Subject::Gateway, self.metadata.restore().await));
        // The packet filters of others can be long, and most reports are not about them.
        if self.gateway.has_changed.swap(false, Ordering::Relaxed) {
            let restored = Report::new(&Subject::Gateway, self.gateway.restore_gateway().await);
            self.gateway.has_changed.fetch_or(!restored.errors.is_empty(), Ordering::Relaxed);
            report.append(restored);
        }
        report.append(Report::new(&Subject::Host, self.forwarding.restore_forwarding().await));
        // The barriers open last, when the gateway filters again.
        report.append(Report::new(&Subject::Gateway, self.policy.restore().await));
        report
    }

    /// Restores the tables of published ports and of bridges, and their exceptions. It may run at the same time as other
    /// calls.
    pub async fn restore_ports(&self) -> Report {
        let mut report = Report::new(&Subject::Host, self.ports.rewrite_ports().await);
        report.append(Report::new(&Subject::Host, self.local.restore_bridge_rules().await));
        report
    }

    /// Its errors are left to its own status, since the rest of the node works without it.
    pub(super) async fn restore_wireguard(&self) -> Report {
        let Some(wireguard) = &self.wireguard else { return Report::default() };
        Report::new(&Subject::Host, Ok(wireguard.restore().await.unwrap_or_default()))
    }
}
