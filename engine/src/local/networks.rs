//! The networks of this machine, and the addresses and ports that its users' containers have on them.

use std::path::Path;

use super::events::Events;
use crate::network::Networks;

#[derive(Clone)]
pub struct LocalNetworks;

#[derive(Debug, thiserror::Error)]
pub enum Error {}

impl LocalNetworks {
    pub(super) async fn open(_: Networks, _: &Path, _: Events) -> Result<Self, Error> {
        Ok(Self)
    }
}
