//! The tables that send a connection on to a container's port once the host's firewall has admitted it. Pure.
//!
//! The table of the bridges knows the ports and flags the first packet. It cannot copy the packet itself, because only
//! the families `ip` and `ip6` have `dup`.

use super::table::TABLE;
use crate::family::{Family, MIN_IPV6_MTU};
use crate::kernel::nft::{self, OwnedTable};
use crate::ports::resend;

/// The flag that the chain `from_outside` sets.
const IS_ADMITTED: &str = "meta priority 7377:7270";

pub const fn table(family: Family) -> OwnedTable {
    OwnedTable { family: family.name(), name: TABLE.table.name }
}

pub fn chains(family: Family) -> String {
    let send_on = [format!("{IS_ADMITTED} {}", resend::copy(family)), format!("{IS_ADMITTED} drop")];
    [
        nft::base_chain("send_on", resend::AFTER_FIREWALL, &send_on),
        nft::base_chain("track_sent", resend::SENT, &resend::track_sent(IS_ADMITTED, MIN_IPV6_MTU)),
        nft::base_chain("track_received", resend::RECEIVED, &resend::track_received(family, IS_ADMITTED)),
    ]
    .concat()
}
