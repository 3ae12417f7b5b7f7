//! Keeps a stack's token from opening a published port whose clients an admin has restricted.

use proto::model::{PortConfig, ServiceSpec};

use crate::rules::protections::{is_same_port, loosened_port};

/// Takes over the ports that an admin has added, removed or changed.
pub(super) fn follow(limit: &mut Vec<PortConfig>, old: Option<&ServiceSpec>, new: Option<&ServiceSpec>) {
    let old = ports_of(old);
    let new = ports_of(new);
    let added = || new.iter().filter(|port| !old.contains(port));
    let removed = || old.iter().filter(|port| !new.contains(port));

    limit.retain(|known| !added().chain(removed()).any(|port| is_same_port(known, port)));
    limit.extend(added().filter(|port| !port.allow.is_empty() || port.host_ip.is_some()).cloned());
}

/// Returns the limit that `new` exceeds. A port that is open already may stay so.
pub(super) fn breach<'a>(
    limit: &'a [PortConfig],
    current: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Option<&'a PortConfig> {
    let mut changed = new.ports.iter().filter(|port| !ports_of(current).contains(port));
    changed.find_map(|port| loosened_port(limit, port)).map(|(limit, _)| limit)
}

fn ports_of(spec: Option<&ServiceSpec>) -> &[PortConfig] {
    spec.map_or(&[], |spec| &spec.ports)
}
