//! The named volumes of this machine.

use std::path::Path;

use super::events::Events;

#[derive(Clone)]
pub struct Volumes;

#[derive(Debug, thiserror::Error)]
pub enum Error {}

impl Volumes {
    pub(super) async fn open(_: &Path, _: Events) -> Result<Self, Error> {
        Ok(Self)
    }
}
