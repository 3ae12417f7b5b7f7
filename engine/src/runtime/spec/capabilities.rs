//! Determines the capabilities of a container: Docker's default ones, without those that are dropped, and with those
//! that are added.

use std::collections::BTreeSet;

use proto::model::{CAPABILITIES, DEFAULT_CAPABILITIES, capability};

use crate::Error;

/// All capabilities, in the order of their numbers in the kernel.
const BY_NUMBER: &str = "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE \
    NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE \
    SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL \
    SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE";

/// The capabilities of a privileged process. The OCI runtime cannot grant one that this process lacks.
pub(super) fn available() -> BTreeSet<String> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
    let names =
        BY_NUMBER.split(' ').enumerate().filter(|(bit, _)| mask.is_none_or(|mask| mask >> bit & 1 == 1));
    names.map(|(_, name)| format!("CAP_{name}")).collect()
}

/// Returns full names (`CAP_…`). As in Docker, `ALL` in one list makes the other one a list of exceptions.
pub(in crate::runtime) fn effective(add: &[String], drop: &[String]) -> Result<BTreeSet<String>, Error> {
    let (add, drop) = (names("added capability", add)?, names("dropped capability", drop)?);
    let all = |set: &BTreeSet<&str>| set.contains("ALL");
    let names: BTreeSet<&str> = match (all(&add), all(&drop)) {
        (true, _) => CAPABILITIES.into_iter().filter(|name| !drop.contains(name)).collect(),
        (false, true) => add,
        (false, false) => {
            DEFAULT_CAPABILITIES.into_iter().filter(|name| !drop.contains(name)).chain(add).collect()
        }
    };
    Ok(names.into_iter().map(|name| format!("CAP_{name}")).collect())
}

fn names(field: &'static str, given: &[String]) -> Result<BTreeSet<&'static str>, Error> {
    let unknown = |name: &String| {
        Error::config(field, format!("unknown capability {name:?}; use a name such as NET_ADMIN, or ALL"))
    };
    given.iter().map(|name| capability(name).ok_or_else(|| unknown(name))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sets(add: &[&str], drop: &[&str]) -> BTreeSet<String> {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        effective(&owned(add), &owned(drop)).unwrap()
    }

    #[test]
    fn each_capability_has_a_number() {
        assert_eq!(BTreeSet::from_iter(BY_NUMBER.split(' ')), BTreeSet::from(CAPABILITIES));
    }

    #[test]
    fn capabilities_are_added_and_dropped() {
        assert_eq!(sets(&[], &[]).len(), 14);
        assert!(sets(&["net_admin"], &[]).contains("CAP_NET_ADMIN"));
        assert!(!sets(&[], &["CAP_CHOWN"]).contains("CAP_CHOWN"));
        assert_eq!(sets(&["KILL"], &["ALL"]).len(), 1);
        assert_eq!(sets(&["ALL"], &["SYS_ADMIN"]).len(), 40);
        assert!(effective(&["NOPE".to_owned()], &[]).is_err());
    }
}
