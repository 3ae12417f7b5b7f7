//! Counts the packets with a wrong checksum that sandboxes have received.
//!
//! The outer packets of VXLAN over IPv4 have no checksum. If a network card computes the checksums of the inner packets
//! wrongly, the kernel of the receiving node drops them in the sandbox, and nothing but its counters shows that.

use std::collections::BTreeMap;
use std::fs;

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
            let read = || fs::read_to_string("/proc/thread-self/net/snmp");
            let table = netns::run_in(Some(&namespace), read).await.and_then(|table| table);
            let count = count(&table.map_err(failed)?);
            if count > 0 {
                errors.insert(key, count);
            }
        }
        Ok(errors)
    }
}

/// The sum of `InCsumErrors` of `Tcp:` and `Udp:`. Each protocol has a line with names and one with numbers.
///
/// The crate `procfs` cannot read this table on newer kernels, whose set of counters differs from the one that it expects.
fn count(table: &str) -> u64 {
    let of = |protocol: &str| {
        let mut lines = table.lines().filter_map(|line| line.strip_prefix(protocol));
        let (names, numbers) = (lines.next()?, lines.next()?);
        let mut pairs = names.split_whitespace().zip(numbers.split_whitespace());
        pairs.find(|(name, _)| *name == "InCsumErrors")?.1.parse::<u64>().ok()
    };
    ["Tcp:", "Udp:"].into_iter().filter_map(of).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_both_protocols_are_added() {
        let table = "Ip: Forwarding\nIp: 2\nTcp: RtoMin InCsumErrors\nTcp: 200 3\nUdp: InDatagrams InCsumErrors\n\
                     Udp: 9 4\nUdpLite: InDatagrams InCsumErrors\nUdpLite: 0 100\n";
        assert_eq!(count(table), 7);
        assert_eq!(count(""), 0);
    }
}
