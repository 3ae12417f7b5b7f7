//! The networks `bridge`, `host` and `none`, which every machine has without any file or device.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::SystemTime;

use sha2::{Digest, Sha256};

use super::network::{BRIDGE, DEFAULT_IPAM, HOST, NONE, NULL_DRIVER, Network, NetworkSpec, id_from};
use super::options;

/// The device of the default bridge. Docker may run beside swarmd, so it is not `docker0`.
pub const BRIDGE_DEVICE: &str = "swarmd0";

/// The source of values that differ between machines and stay the same on one.
#[derive(Clone)]
pub struct Seed(Sha256);

impl Seed {
    pub fn new(data_root: &Path) -> Self {
        let machine = std::fs::read("/etc/machine-id").unwrap_or_default();
        Self(Sha256::new().chain_update(machine).chain_update(data_root.as_os_str().as_bytes()))
    }

    pub fn derive(&self, purpose: &str) -> [u8; 32] {
        self.0.clone().chain_update(purpose).finalize().into()
    }
}

/// The default bridge has no subnet yet.
pub fn networks(seed: &Seed, created: SystemTime) -> [Network; 3] {
    [(BRIDGE, BRIDGE), (HOST, HOST), (NONE, NULL_DRIVER)].map(|(name, driver)| Network {
        id: id_from(seed.derive(name)),
        created,
        spec: NetworkSpec {
            name: name.to_owned(),
            driver: driver.to_owned(),
            ipam_driver: DEFAULT_IPAM.to_owned(),
            options: if name == BRIDGE { bridge_options() } else { BTreeMap::new() },
            ..NetworkSpec::default()
        },
    })
}

fn bridge_options() -> BTreeMap<String, String> {
    let options = [
        (options::DEFAULT_BRIDGE, "true"),
        (options::ICC, "true"),
        (options::MASQUERADE, "true"),
        (options::HOST_BINDING, "0.0.0.0"),
        (options::BRIDGE_NAME, BRIDGE_DEVICE),
    ];
    options.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}
