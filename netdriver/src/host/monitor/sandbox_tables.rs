//! Notices that a container has removed rules of the driver from its own namespace, as a firewall in it does when it starts.
//! Networks with a policy are watched in the same way.

use std::fs::File;
use std::io;

use futures_util::stream::BoxStream;
use nix::libc::{BPF_ABS, BPF_H, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET};
use socket2::{SockFilter, SockRef};

use super::{HostChange, Source, Subscription, text};
use crate::kernel::netlink::attributes;
use crate::kernel::netlink::blocking::Reply;
use crate::kernel::netns;
use crate::kernel::nf_tables::{message, rule, table};
use crate::policy::inbound::{Inbound, OUTPUT_CHAIN};
use crate::policy::table::PolicyTable;
use crate::{load_balancer, ports};

/// The messages that the driver causes with each change of a service.
const ROUTINE: [u16; 3] = [message::NEW_ELEMENT, message::DELETE_ELEMENT, message::NEW_GENERATION];

/// An item for each removal from now on. The stream keeps the namespace alive.
pub async fn watch(namespace: &File) -> io::Result<BoxStream<'static, HostChange>> {
    let subscription = netns::run_in(Some(namespace), || Subscription::new(Source::Sandbox)).await??;
    SockRef::from(subscription.notifications.socket()).attach_filter(&without_routine())?;
    Ok(subscription.changes())
}

/// A socket filter that drops the datagrams which begin with a [`ROUTINE`] message, so that they wake nobody.
fn without_routine() -> Vec<SockFilter> {
    /// The offset of the kind in `struct nlmsghdr`.
    const KIND: u32 = 4;
    let instruction = |code: u32, skipped_if_not, value| {
        SockFilter::new(u16::try_from(code).expect("a code has 16 bits"), 0, skipped_if_not, value)
    };
    let mut program = vec![instruction(BPF_LD | BPF_H | BPF_ABS, 0, KIND)];
    for kind in ROUTINE {
        // A filter reads numbers in network order.
        program.extend([instruction(BPF_JMP | BPF_JEQ, 1, kind.to_be().into()), instruction(BPF_RET, 0, 0)]);
    }
    program.push(instruction(BPF_RET, 0, u32::MAX));
    program
}

/// Returns whether the message reports that a table or a rule of the driver was deleted, other than by the driver.
pub fn removes_rules(report: &Reply) -> bool {
    if text(report, table::NAME) == Some(Inbound::TABLE.name) {
        // The driver rewrites the other chains itself.
        let is_flushed =
            report.kind == message::DELETE_RULE && text(report, rule::CHAIN) == Some(OUTPUT_CHAIN);
        return is_flushed || report.kind == message::DELETE_TABLE;
    }
    let is_own_table = text(report, table::NAME)
        .is_some_and(|name| [load_balancer::TABLE.name, ports::TABLE].contains(&name));
    let is_own_rule = || {
        let comment = report.body.get(4..).and_then(|rule| attributes::find(rule, &[rule::USERDATA]));
        // The text follows its type and its length.
        comment.and_then(|comment| comment.get(2..)).is_some_and(|text| text.starts_with(b"swarmd "))
    };
    let is_temporary = || text(report, rule::CHAIN).is_some_and(load_balancer::is_refuse_chain);
    match report.kind {
        message::DELETE_TABLE => is_own_table,
        message::DELETE_RULE => is_own_table && is_own_rule() && !is_temporary(),
        _ => false,
    }
}
