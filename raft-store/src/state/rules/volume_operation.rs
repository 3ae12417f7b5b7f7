//! A volume has at most one active operation.

use proto::model::VolumeOperation;

use super::{Check, Rules};
use crate::state::object::Kind;
use crate::state::tables::Tables;
use crate::state::violation::Violation;

impl Rules for VolumeOperation {
    fn check_unique(&self, tables: &Tables) -> Check {
        if !self.state.is_active() {
            return Ok(());
        }

        for volume in &self.volumes {
            let mut operations = tables.volume_operations().by_volume(volume);
            if let Some(rival) = operations.find(|other| other.state.is_active() && other.id != self.id) {
                let name = volume.to_string();
                return Err(Violation::NameTaken { kind: Kind::Volume, name, by: (&rival.id).into() });
            }
        }
        Ok(())
    }
}
