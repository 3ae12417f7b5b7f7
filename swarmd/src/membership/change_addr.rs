//! Gives this node the addresses that an operator names (`swarm change-addr`).

use proto::local::ChangeAddrRequest;

use super::Actor;
use crate::addr;
use crate::error::Error;
use crate::record::{self, Record};
use crate::swarm::{Swarm, with_new_addresses};

impl Actor {
    /// Also replaces a record that is missing or damaged. If the node does not become ready with the new addresses, it
    /// returns to the earlier ones.
    pub(super) async fn change_addr(&mut self, request: &ChangeAddrRequest) -> Result<(), Error> {
        if self.status.borrow().is_locked() {
            return Err(Error::Locked);
        }
        if self.swarm.is_none() && !self.status.borrow().has_idle_data() {
            return Err(Error::NotAMember);
        }
        let data_root = self.context.settings.data_root.clone();
        let before = match record::load(&data_root) {
            Err(record::Error::Damaged { .. }) => None,
            loaded => loaded?,
        };
        let locals = addr::locals(&self.context.netdriver).await?;
        let known = match &before {
            Some(before) => before.clone(),
            None => Record::new([&request.listen_addr, &request.advertise_addr, ""], None, &locals)?,
        };
        record::save(&data_root, &with_new_addresses(&known, request, &locals)?)?;
        self.restart().await;

        // The node itself believes in its removal only if all its managers confirm it, and the former ones may be gone.
        let Err(reason) = self.wait_until_ready_unless(Swarm::dismissal).await else { return Ok(()) };
        let Some(before) = before else { return Err(Error::NotYetReady { reason }) };
        record::save(&data_root, &before)?;
        self.restart().await;
        Err(Error::Undone { reason })
    }
}
