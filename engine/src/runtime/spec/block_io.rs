//! Determines the share of a container in busy disks, and its limits for each disk.

use std::os::unix::fs::{FileTypeExt, MetadataExt};

use nix::sys::stat::{major, minor};
use serde_json::{Value, json};

use crate::runtime::{BlockIo, DeviceLimit, Error};

/// `None` if there are no settings.
pub(super) fn block_io(given: &BlockIo) -> Result<Option<Value>, Error> {
    if *given == BlockIo::default() {
        return Ok(None);
    }
    let mut settings = json!({
        "weightDevice": by_numbers(&given.device_weights, "weight")?,
        "throttleReadBpsDevice": by_numbers(&given.read_bps, "rate")?,
        "throttleWriteBpsDevice": by_numbers(&given.write_bps, "rate")?,
        "throttleReadIOPSDevice": by_numbers(&given.read_iops, "rate")?,
        "throttleWriteIOPSDevice": by_numbers(&given.write_iops, "rate")?,
    });
    if let Some(weight) = given.weight {
        settings["weight"] = weight.into();
    }
    Ok(Some(settings))
}

/// The numbers of a device may change with each boot.
fn by_numbers(limits: &[DeviceLimit], field: &str) -> Result<Vec<Value>, Error> {
    let convert = |DeviceLimit { path, value }: &DeviceLimit| {
        let invalid =
            |reason: &str| Error::config("limit of a disk", format!("{}: {reason}", path.display()));
        let metadata = path.metadata().map_err(|error| invalid(&error.to_string()))?;
        if !metadata.file_type().is_block_device() {
            return Err(invalid("it is not a block device"));
        }
        Ok(json!({"major": major(metadata.rdev()), "minor": minor(metadata.rdev()), field: value}))
    };
    limits.iter().map(convert).collect()
}
