//! Determines the share of a container in busy disks, and its limits for each disk.

use std::path::Path;

use oci_spec::runtime::{
    LinuxBlockIo, LinuxDeviceType, LinuxThrottleDevice, LinuxThrottleDeviceBuilder, LinuxWeightDevice,
    LinuxWeightDeviceBuilder,
};

use super::BUILDS;
use super::devices::DeviceId;
use crate::Error;
use crate::runtime::{BlockIo, DeviceLimit};

/// `None` if there are no settings.
pub(super) fn block_io(given: &BlockIo) -> Result<Option<LinuxBlockIo>, Error> {
    if *given == BlockIo::default() {
        return Ok(None);
    }
    let rates = |limits: &[DeviceLimit]| limits.iter().map(device_rate).collect::<Result<_, _>>().map(Some);
    let mut settings = LinuxBlockIo::default();
    settings
        .set_weight(given.weight.map(weight))
        .set_weight_device(Some(given.device_weights.iter().map(device_weight).collect::<Result<_, _>>()?))
        .set_throttle_read_bps_device(rates(&given.read_bps)?)
        .set_throttle_write_bps_device(rates(&given.write_bps)?)
        .set_throttle_read_iops_device(rates(&given.read_iops)?)
        .set_throttle_write_iops_device(rates(&given.write_iops)?);
    Ok(Some(settings))
}

/// The kernel refuses a weight that is too large.
fn weight(value: u64) -> u16 {
    value.try_into().unwrap_or(u16::MAX)
}

fn device_weight(limit: &DeviceLimit) -> Result<LinuxWeightDevice, Error> {
    let (major, minor) = numbers(&limit.path)?;
    let device = LinuxWeightDeviceBuilder::default().major(major).minor(minor).weight(weight(limit.value));
    Ok(device.build().expect(BUILDS))
}

fn device_rate(limit: &DeviceLimit) -> Result<LinuxThrottleDevice, Error> {
    let (major, minor) = numbers(&limit.path)?;
    let device = LinuxThrottleDeviceBuilder::default().major(major).minor(minor).rate(limit.value);
    Ok(device.build().expect(BUILDS))
}

/// The numbers of a device may change with each boot.
fn numbers(path: &Path) -> Result<(i64, i64), Error> {
    let invalid = |reason: &str| Error::config("limit of a disk", format!("{}: {reason}", path.display()));
    match DeviceId::of(&path.metadata().map_err(|error| invalid(&error.to_string()))?) {
        Some(DeviceId { kind: LinuxDeviceType::B, major, minor }) => Ok((major, minor)),
        _ => Err(invalid("it is not a block device")),
    }
}
