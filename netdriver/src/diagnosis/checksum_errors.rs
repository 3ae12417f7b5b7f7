//! Counts the packets with a wrong checksum that sandboxes have received.
//!
//! The outer packets of VXLAN over IPv4 have no checksum. If a network card computes the checksums of the inner packets
//! wrongly, the kernel of the receiving node drops them in the sandbox, and nothing but its counters shows that.

use std::collections::BTreeMap;
use std::io;

use procfs::FromRead;
use procfs::net::Snmp;

use crate::diagnosis::Diagnosis;
use crate::error::Error;
use crate::kernel::netns;
use crate::key::{Netns, SandboxKey};

/// The number of errors since each sandbox was created. Sandboxes without any are left out.
pub type ChecksumErrors = BTreeMap<SandboxKey, u64>;

impl Diagnosis {
    /// The packets with a wrong checksum that each sandbox has received, over TCP and UDP.
    pub async fn checksum_errors(&self) -> Result<ChecksumErrors, Error> {
        let mut errors = ChecksumErrors::new();
        for netns in self.namespaces.existing_netns()? {
            let Netns::Sandbox(key) = netns else { continue };
            let path = self.namespaces.sandbox_path(&key);
            let failed = |cause| Error::file("read checksum errors in", &path, cause);
            let Some(namespace) = netns::open(&path).map_err(failed)? else { continue };
            let read = || Snmp::from_file("/proc/thread-self/net/snmp").map_err(io::Error::other);
            let table = netns::run_in(Some(&namespace), read).await.and_then(|table| table);
            let table = table.map_err(failed)?;
            let count = table.tcp_in_csum_errors + table.udp_in_csum_errors;
            if count > 0 {
                errors.insert(key, count);
            }
        }
        Ok(errors)
    }
}
