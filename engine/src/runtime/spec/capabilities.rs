//! Determines the capabilities of a container: Docker's default ones, without those that are dropped, and with those
//! that are added.

use std::collections::BTreeSet;

use proto::model::{CAPABILITIES, capability};

use crate::runtime::Error;

const DEFAULT: [&str; 14] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FSETID",
    "FOWNER",
    "MKNOD",
    "NET_RAW",
    "SETGID",
    "SETUID",
    "SETFCAP",
    "SETPCAP",
    "NET_BIND_SERVICE",
    "SYS_CHROOT",
    "KILL",
    "AUDIT_WRITE",
];

/// Returns full names (`CAP_…`). As in Docker, `ALL` in one list makes the other one a list of exceptions.
pub(super) fn effective(add: &[String], drop: &[String]) -> Result<BTreeSet<String>, Error> {
    let (add, drop) = (names("added capability", add)?, names("dropped capability", drop)?);
    let all = |set: &BTreeSet<&str>| set.contains("ALL");
    let names: BTreeSet<&str> = match (all(&add), all(&drop)) {
        (true, _) => CAPABILITIES.into_iter().filter(|name| !drop.contains(name)).collect(),
        (false, true) => add,
        (false, false) => DEFAULT.into_iter().filter(|name| !drop.contains(name)).chain(add).collect(),
    };
    Ok(names.into_iter().map(|name| format!("CAP_{name}")).collect())
}

fn names(field: &'static str, given: &[String]) -> Result<BTreeSet<&'static str>, Error> {
    let unknown = |name: &String| {
        Error::config(field, format!("{name:?} is unknown; use a name such as NET_ADMIN, or ALL"))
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
    fn capabilities_are_added_and_dropped() {
        assert_eq!(sets(&[], &[]).len(), 14);
        assert!(sets(&["net_admin"], &[]).contains("CAP_NET_ADMIN"));
        assert!(!sets(&[], &["CAP_CHOWN"]).contains("CAP_CHOWN"));
        assert_eq!(sets(&["KILL"], &["ALL"]).len(), 1);
        assert_eq!(sets(&["ALL"], &["SYS_ADMIN"]).len(), 40);
        assert!(effective(&["NOPE".to_owned()], &[]).is_err());
    }
}
