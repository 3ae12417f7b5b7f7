//! Keeps the egress table, and the filter that closes the NAT bridge without it, while a sandbox is restricted.

use std::fs::File;
use std::sync::Arc;

use tokio::sync::Mutex;

use super::{Covered, device_filter};
use crate::config::Config;
use crate::desired::Desired;
use crate::driver::device_filter::requiring_mark;
use crate::error::Error;
use crate::kernel::netlink::Netlink;
use crate::kernel::{nf_tables, tc};
use crate::key::Netns;
use crate::namespaces::Namespaces;
use crate::plan::{Action, Change};
use crate::policy::egress::{CHECKED, Restricted};
use crate::policy::transaction::{self, PolicyTable};
use crate::report::{Outcome, Report, Subject};

#[derive(Debug)]
pub struct EgressFilter {
    pub(crate) config: Arc<Config>,
    pub(crate) namespaces: Arc<Namespaces>,
    /// The sandboxes of the last call. The lock is held while the kernel is changed.
    pub(crate) wanted: Mutex<Restricted>,
}

pub(super) async fn try_filter(namespace: &File) -> Result<(), Error> {
    const LOOPBACK: tc::Place = tc::Place::ingress(1);
    let netlink = Netlink::open(Some(namespace)).await.map_err(Error::policy)?;
    device_filter::set(&netlink, LOOPBACK, &requiring_mark(CHECKED)).await.map_err(Error::policy)
}

impl EgressFilter {
    /// An error also counts for each restricted sandbox, so that its container does not start.
    pub(crate) async fn ensure_egress(&self, desired: &Desired, covered: &Covered) -> Report {
        let mut wanted = self.wanted.lock().await;
        let mut is_affected = covered.all;
        for key in &covered.sandboxes {
            let egress = desired.sandboxes.get(key).filter(|it| it.outbound).and_then(|it| it.egress.clone());
            is_affected |= wanted.sandboxes.remove(key).is_some() || egress.is_some();
            wanted.sandboxes.extend(egress.map(|egress| (key.clone(), egress)));
        }
        wanted.is_complete |= covered.all && !covered.spares_sandboxes;
        let result = if is_affected { self.apply(&wanted).await } else { Ok(Outcome::default()) };
        let failed = result.as_ref().err().into_iter().flat_map(|error| {
            wanted.sandboxes.keys().map(move |key| (Subject::Sandbox(key.clone()), Error::policy(error)))
        });
        let mut report = Report { errors: failed.collect(), changes: Vec::new() };
        report.append(Report::new(&Subject::Gateway, result));
        report
    }

    /// While not all sandboxes are known, the bridge stays closed.
    pub(crate) async fn restore_egress(&self) -> Result<Outcome, Error> {
        let wanted = self.wanted.lock().await;
        if wanted.is_complete && !wanted.sandboxes.is_empty() {
            self.apply(&wanted).await
        } else {
            Ok(Outcome::default())
        }
    }

    async fn apply(&self, wanted: &Restricted) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Outcome::default()) };
        let bridge =
            host.index(&self.config.gateway_bridge).await.map_err(Error::policy)?.map(tc::Place::ingress);
        let mut count = 0;
        if !wanted.sandboxes.is_empty() {
            (_, count) = transaction::apply(host.file.as_ref(), wanted.clone(), None).await?;
            if let Some(bridge) = bridge {
                device_filter::set(&host.netlink, bridge, &requiring_mark(CHECKED))
                    .await
                    .map_err(Error::policy)?;
            }
        } else if wanted.is_complete {
            if let Some(bridge) = bridge {
                device_filter::remove(&host.netlink, bridge).await.map_err(Error::policy)?;
            }
            count = remove_table(host.file.as_ref()).await?.into();
        }
        Ok(Outcome {
            changes: Vec::from_iter(
                (count > 0).then(|| Action::new(&Netns::Host, Change::UpdatePolicy(count))),
            ),
            errors: Vec::new(),
        })
    }
}

/// Returns whether there was a table.
async fn remove_table(host: Option<&File>) -> Result<bool, Error> {
    let table = Restricted::TABLE.for_netlink();
    let removed = nf_tables::with_socket(host, move |socket| {
        if table.exists(socket)? { socket.commit(None, &[table.delete()]).map(|()| true) } else { Ok(false) }
    });
    removed.await.map_err(Error::policy)
}
