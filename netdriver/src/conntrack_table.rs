//! The size of the kernel's connection tracking table. When the table is full, the kernel drops new
//! connections.
//!
//! Entries are counted for the network namespace of the calling thread. The limit is the same in all
//! namespaces.

use std::fs;
use std::io;
use std::path::Path;

const SYSCTLS: &str = "/proc/sys/net";
const LIMIT: &str = "netfilter/nf_conntrack_max";
const BUCKETS: &str = "netfilter/nf_conntrack_buckets";
/// Only the machine's first network namespace has this parameter.
const OF_FIRST_NAMESPACE: &str = "ipv4/neigh/default/gc_thresh3";

/// Room for the proxy's 20,000 clients and their upstream connections, and for the closed ones of two
/// minutes.
const MIN_LIMIT: u64 = 131_072;

#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub entries: u64,
    pub limit: u64,
}

/// Returns `None` until the kernel has loaded connection tracking.
pub fn usage() -> Option<Usage> {
    let root = Path::new(SYSCTLS);
    Some(Usage { entries: read(root, "netfilter/nf_conntrack_count")?, limit: read(root, LIMIT)? })
}

/// Enlarges a small table, unless this process runs in a container.
pub fn enlarge() -> io::Result<()> {
    enlarge_below(Path::new(SYSCTLS))
}

fn enlarge_below(root: &Path) -> io::Result<()> {
    // 0 means no limit.
    let is_small = |name| read(root, name).is_some_and(|value| (1..MIN_LIMIT).contains(&value));
    if !root.join(OF_FIRST_NAMESPACE).exists() || !is_small(LIMIT) {
        return Ok(());
    }

    // The kernel also drops a connection whose hash bucket is too long.
    let mut small = [LIMIT, BUCKETS].into_iter().filter(|name| is_small(name));
    small.try_for_each(|name| fs::write(root.join(name), MIN_LIMIT.to_string()))
}

fn read(root: &Path, name: &str) -> Option<u64> {
    fs::read_to_string(root.join(name)).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_table_is_enlarged_and_never_from_a_container() {
        let of_machine = &[LIMIT, BUCKETS, OF_FIRST_NAMESPACE][..];
        for (files, before, after) in [
            (of_machine, 8192, MIN_LIMIT),
            (of_machine, 262_144, 262_144),
            (of_machine, 0, 0),
            (&[LIMIT, BUCKETS], 8192, 8192),
        ] {
            let root = tempfile::tempdir().unwrap();
            for path in files.iter().map(|name| root.path().join(name)) {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, format!("{before}\n")).unwrap();
            }

            enlarge_below(root.path()).unwrap();
            assert_eq!([LIMIT, BUCKETS].map(|name| read(root.path(), name)), [Some(after); 2]);
        }
    }
}
