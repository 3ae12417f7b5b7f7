//! The host's switch for forwarding, and the records that the driver has turned it on.
//!
//! The kernel does not say who has set a parameter, and anybody can flush a table. So each family has a file beside the directory
//! of namespaces: the id of this boot, and then the devices that had forwarded before. An operator who removes the file takes
//! the switch over.
//!
//! All methods block, and concern the namespace of the calling thread.

use std::path::PathBuf;
use std::{fs, io};

use crate::config::Config;
use crate::driver::forwarding_guard::SwitchedOn;
use crate::family::Family;
use crate::kernel::sysctl;
use crate::name;

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

pub struct Switch {
    netns_dir: PathBuf,
}

impl Switch {
    pub fn new(config: &Config) -> Self {
        Self { netns_dir: config.netns_dir.clone() }
    }

    fn record(&self, family: Family) -> PathBuf {
        self.netns_dir.with_file_name(format!("forwarding.{}", family.name()))
    }

    fn read(&self) -> io::Result<SwitchedOn> {
        let boot = fs::read_to_string(BOOT_ID)?;
        let read = |family| {
            let text = String::from_utf8(fs::read(self.record(family)).ok()?).unwrap_or_default();
            // A damaged record still counts. Without it, the host would begin to forward foreign traffic.
            if text.find('\n') != boot.find('\n') {
                return Some((family, Default::default()));
            }

            let devices = text.strip_prefix(&boot)?.lines().filter(|device| name::is_device(device));
            Some((family, devices.map(str::to_owned).collect()))
        };
        Ok(Family::ALL.into_iter().filter_map(read).collect())
    }

    /// Records each of `families` that is about to be switched on. Returns all records.
    pub fn claim(&self, families: &[Family]) -> io::Result<SwitchedOn> {
        let recorded = self.read()?;
        for &family in families {
            if sysctl::is_forwarding_off(family) && !recorded.contains_key(&family) {
                let devices = sysctl::devices_with_forwarding(family, true)?.join("\n");
                fs::write(self.record(family), fs::read_to_string(BOOT_ID)? + &devices)?;
            }
        }
        self.read()
    }

    /// Switches on each of `families` that is recorded, on all devices. Returns whether anything has changed.
    pub fn turn_on(&self, families: &[Family]) -> io::Result<bool> {
        let mut has_changed = false;
        for family in self.read()?.into_keys().filter(|family| families.contains(family)) {
            let devices = match sysctl::is_forwarding_off(family) {
                true => vec!["all".to_owned()],
                false => sysctl::devices_with_forwarding(family, false)?,
            };
            devices.iter().try_for_each(|device| sysctl::set_forwarding(family, device, true))?;
            has_changed |= !devices.is_empty();
        }
        Ok(has_changed)
    }

    /// Restores the earlier state of each of `families` that is recorded. Returns whether there were any, and the other records.
    pub fn turn_off(&self, families: &[Family]) -> io::Result<(bool, SwitchedOn)> {
        let (ended, kept): (SwitchedOn, SwitchedOn) =
            self.read()?.into_iter().partition(|(family, _)| families.contains(family));
        for (&family, devices) in &ended {
            sysctl::set_forwarding(family, "all", false)?;
            devices.iter().try_for_each(|device| sysctl::set_forwarding(family, device, true))?;
            fs::remove_file(self.record(family))?;
        }
        Ok((!ended.is_empty(), kept))
    }
}
