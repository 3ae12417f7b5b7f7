//! Keeps the table of the sandboxes that may reach the metadata services. Most hosts have none.
//!
//! A new process takes the table over as it is. A grant that outlives its sandbox is harmless, since no other sandbox
//! gets a bridge port of that name.

use std::sync::Arc;

use tokio::sync::Mutex;

use super::Covered;
use crate::desired::Desired;
use crate::driver::metadata::{GRANTED, GRANTS};
use crate::error::Error;
use crate::kernel::nf_tables::{Elements, Value};
use crate::key::SandboxKey;
use crate::name;
use crate::namespaces::Namespaces;
use crate::policy::table::device_key;
use crate::report::{Outcome, Report, Subject};
use crate::set_table::WantedElements;

#[derive(Debug)]
pub struct MetadataGrants {
    namespaces: Arc<Namespaces>,
    /// The elements of the table. The lock is held during I/O.
    granted: Mutex<Elements>,
}

impl MetadataGrants {
    pub(crate) fn new(namespaces: Arc<Namespaces>) -> Self {
        Self { namespaces, granted: Mutex::default() }
    }

    pub(crate) async fn adopt(&self) -> Result<(), Error> {
        let mut granted = self.granted.lock().await;
        *granted = GRANTS.read(self.namespaces.handles().await.host_file().await?).await?;
        Ok(())
    }

    pub(crate) async fn ensure(&self, desired: &Desired, covered: &Covered, report: &mut Report) {
        let has_grant = |key: &SandboxKey| desired.sandboxes.get(key).is_some_and(|it| it.reaches_metadata);
        let mut granted = self.granted.lock().await;

        let knows_all = covered.all && !covered.spares_sandboxes;
        let mut wanted = if knows_all { Elements::new() } else { granted.clone() };
        for key in &covered.sandboxes {
            let port = (GRANTED, device_key(&name::gateway_port(key)));
            if has_grant(key) {
                wanted.insert(port, Value::None);
            } else {
                wanted.remove(&port);
            }
        }
        if wanted == *granted && (wanted.is_empty() || !covered.all) {
            return;
        }

        let result = self.write(&wanted).await;
        match &result {
            Ok(_) => *granted = wanted,
            Err(error) => {
                for key in covered.sandboxes.iter().filter(|key| has_grant(key)) {
                    report.errors.push((Subject::Sandbox(key.clone()), Error::policy(error)));
                }
            }
        }
        report.append(Report::new(&Subject::Gateway, result));
    }

    /// Restores the table after another program has changed it.
    pub(crate) async fn restore(&self) -> Result<Outcome, Error> {
        let granted = self.granted.lock().await;
        if granted.is_empty() { Ok(Outcome::default()) } else { self.write(&granted).await }
    }

    async fn write(&self, elements: &Elements) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let wanted = WantedElements { elements: elements.clone(), is_complete: true };
        let update = GRANTS.apply(handles.host_file().await?, wanted, None).await?;
        Ok(Outcome { changes: update.changes, errors: Vec::new() })
    }
}
