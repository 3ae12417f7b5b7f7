//! Keeps the node's addresses right when those of its machine change, or when an operator gives it new ones.
//!
//! New addresses are written to the record, and the node's part in the swarm starts again with them, as after a restart
//! of the daemon. A manager then tells the Raft group.
//!
//! Invariant: without an operator, one of several managers changes its address in the group only if it has run at the
//! earlier one. A machine that starts at another address may be a copy, and must not take the vote of the original.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt as _;
use identity::{Credentials, Dialer};
use netdriver::HostAddress;
use proto::local::ChangeAddrRequest;
use proto::model::Role;
use proto::with_causes;
use tokio::sync::watch;
use tokio::time::timeout;
use worker::local_address;
use worker::own_address::{Known, OwnAddress};

use super::{Context, Swarm, data_path};
use crate::addr::{self, Assignment};
use crate::error::Error;
use crate::record::{self, Record};

/// Changes within this time are handled together, such as the removal of an address and the arrival of the next one.
const SETTLE_TIME: Duration = Duration::from_millis(500);
/// The time that a leader waits for the group to commit its new address.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The addresses of this node's machine, and how the node follows them.
pub struct MachineAddresses {
    /// None until they have been read.
    pub locals: watch::Receiver<Option<Vec<HostAddress>>>,
    /// The machine has had the advertised address since this part of the node started.
    has_had_advertised: bool,
    /// The worker has no fixed tunnel address: it advertises the address from which it reaches its manager.
    worker_follows: bool,
    pub own: OwnAddress,
}

impl MachineAddresses {
    /// Reads the addresses, and returns them with the work that keeps them current.
    pub async fn watch(
        context: &Context,
        record: &Record,
        credentials: &Credentials,
    ) -> (Self, impl Future<Output = ()> + use<>) {
        let netdriver = context.netdriver.clone();
        let worker_follows = data_path(record, credentials.current().identity().subject().role).is_none();
        let changes = netdriver.host.route_changes().await;
        let (sender, locals) = watch::channel(addr::locals(&netdriver).await.ok());
        let work = async move {
            let mut changes = match changes {
                Ok(changes) => changes,
                Err(error) => {
                    return tracing::warn!(%error, "this node cannot follow changes of its addresses");
                }
            };
            while changes.next().await.is_some() {
                let _ = timeout(SETTLE_TIME, changes.by_ref().count()).await;
                if let Ok(now) = addr::locals(&netdriver).await {
                    sender.send_if_modified(|known| known.replace(now.clone()) != Some(now));
                }
            }
        };
        let own = OwnAddress::new(known_address(record, worker_follows));
        (Self { locals, has_had_advertised: false, worker_follows, own }, work)
    }
}

impl Swarm {
    /// Replaces the addresses that the machine has lost by their successors, and warns of those without one. Returns
    /// whether the record has new addresses, with which the node has to start again.
    pub fn follow_machine(&mut self) -> bool {
        let Some(locals) = self.machine.locals.borrow_and_update().clone() else { return false };
        self.machine.has_had_advertised |= Assignment::find(self.record.advertise.ip(), &locals).is_some();
        let follows_session = self.follows_session();
        let may_advertise_another = match self.role() {
            Role::Worker => !follows_session,
            Role::Manager => self.machine.has_had_advertised || self.is_only_manager(),
        };
        let next = with_successors(&self.record, &locals, may_advertise_another);
        if next != self.record {
            match record::save(&self.context.settings.data_root, &next) {
                Err(error) => {
                    tracing::error!(error = with_causes(&error), "cannot save this node's addresses");
                }
                Ok(()) if addresses(&next) == addresses(&self.record) => self.record = next,
                Ok(()) => {
                    tracing::warn!(
                        advertise = %next.advertise,
                        "this machine has a new address, which the node uses from now on; nodes that reach no manager \
                         any more need \"swarmctl swarm change-addr --manager <address>\""
                    );
                    return true;
                }
            }
        }
        let lost = self.record.assignments.iter().filter(|known| known.is_lost(&locals) && !follows_session);
        let warnings: Vec<String> = lost.map(|lost| lost_address(&self.record, lost)).collect();
        self.published.send_modify(|published| {
            for warning in warnings.iter().filter(|warning| !published.lost_addresses.contains(warning)) {
                tracing::warn!("{warning}");
            }
            published.lost_addresses = warnings;
        });
        false
    }

    /// Advertises the worker's new address, if that is the one from which it reaches its manager.
    pub(super) fn follow_session(&mut self) {
        let Some(local) = self.tunnel_address.borrow_and_update().local else { return };
        let known = self.record.advertise.ip();
        if !self.follows_session() || local == known || local.is_ipv4() != known.is_ipv4() {
            return;
        }
        self.record.former = (self.record.former != Some(local)).then_some(known);
        self.record.advertise.set_ip(local);
        self.machine.own.set(known_address(&self.record, true));
        if let Err(error) = record::save(&self.context.settings.data_root, &self.record) {
            tracing::error!(error = with_causes(&error), "cannot save this node's new address");
        }
        self.published.send_modify(|published| published.advertise = Some(self.record.advertise));
    }

    fn follows_session(&self) -> bool {
        self.machine.worker_follows && self.role() == Role::Worker
    }

    pub(super) fn is_only_manager(&self) -> bool {
        self.manager.as_ref().is_some_and(|manager| {
            let members = manager.store().membership().members();
            manager.is_voter() && members.iter().filter(|member| member.voter).count() == 1
        })
    }

    /// Returns whether the Raft group has this manager at another address than the one that it advertises.
    pub(super) fn is_listed_elsewhere(&self) -> bool {
        let Some(store) = self.manager.as_ref().map(|manager| manager.store()) else { return false };
        let (own, addr) = (store.raft_id(), self.record.advertise.to_string());
        store.membership().members().iter().any(|member| member.raft_id == own && member.addr != addr)
    }

    /// Tells the Raft group the address of this manager. The others cannot forward that to a leader that has moved.
    pub(super) async fn announce_address(&mut self) {
        let Some(store) = self.manager.as_ref().map(|manager| manager.store().clone()) else { return };
        let leads = store.leadership().borrow().leading.is_some();
        if leads && (self.problem().is_none() || self.retry.is_due()) {
            self.joining.shutdown().await;
            let (group, addr) = (store.membership(), self.record.advertise.to_string());
            let added = match timeout(ANNOUNCE_TIMEOUT, group.add(self.node_id(), addr)).await {
                Ok(added) => added.map(|_| self.joined_at_version).map_err(|error| error.to_string()),
                Err(_) => Err("most managers did not answer".to_owned()),
            };
            self.handle_answer(Ok(added.map_err(|reason| Error::Join {
                reason,
                refused: false,
                removal: None,
            })));
        } else if self.joining.is_empty() && self.retry.is_due() {
            self.start_join();
        }
    }
}

/// Connects the worker to managers, from the node's own address.
pub fn dialer(own: OwnAddress, credentials: Credentials) -> Dialer {
    // A link-local address could not be bound without its device.
    let source = move |target| own.towards(target).ok().filter(|source| !addr::is_link_local(*source));
    Dialer::new(credentials).with_source(source)
}

fn known_address(record: &Record, worker_follows: bool) -> Known {
    let advertised = record.advertise.ip();
    match worker_follows {
        true => Known::Following { current: advertised, former: record.former },
        false => Known::Fixed(advertised),
    }
}

pub fn addresses(record: &Record) -> (SocketAddr, SocketAddr, Option<IpAddr>) {
    (record.listen, record.advertise, record.data_path)
}

/// The record with the present assignments, and with the successors of lost addresses.
fn with_successors(known: &Record, locals: &[HostAddress], may_advertise_another: bool) -> Record {
    let mut assignments: Vec<Assignment> = Vec::new();
    let mut present = |address: IpAddr, may_change: bool| {
        let earlier = known.assignments.iter().find(|earlier| earlier.address == address);
        let assignment = match (Assignment::find(address, locals), earlier) {
            (_, Some(earlier)) if let Some(returned) = earlier.returned(locals) => returned,
            (Some(found), Some(earlier)) if found.device == earlier.device => earlier.refreshed(&found),
            (Some(found), _) => found,
            (None, Some(earlier)) => {
                earlier.successor(locals).filter(|_| may_change).unwrap_or_else(|| earlier.clone())
            }
            (None, None) => return address,
        };
        let address = assignment.address;
        if assignments.iter().all(|other| other.address != address) {
            assignments.push(assignment);
        }
        address
    };
    let mut next = known.clone();
    next.advertise.set_ip(present(known.advertise.ip(), may_advertise_another));
    next.listen.set_ip(present(known.listen.ip(), true));
    next.data_path = known.data_path.map(|address| present(address, true));
    Record { assignments, ..next }
}

fn lost_address(record: &Record, Assignment { address, device, .. }: &Assignment) -> String {
    let flag = match *address {
        address if address == record.advertise.ip() => "--advertise-addr",
        address if Some(address) == record.data_path => "--data-path-addr",
        _ => "--listen-addr",
    };
    format!(
        "{device} no longer has the address {address}, at which other nodes reach this one: assign it again, or run \
         \"swarmctl swarm change-addr {flag} <address>\" on this node"
    )
}

/// The record with the addresses that an operator has given. Those that are left out stay as they are.
pub fn with_new_addresses(
    known: &Record,
    given: &ChangeAddrRequest,
    locals: &[HostAddress],
) -> Result<Record, Error> {
    let mut record = known.clone();
    if !given.advertise_addr.is_empty() || !given.listen_addr.is_empty() {
        let is_usable = match known.listen.ip() {
            // The default depends on the family of the new address.
            all if all.is_unspecified() => known.listen.port() != addr::PORT,
            one => one.is_loopback() || Assignment::find(one, locals).is_some(),
        };
        let listen = if given.listen_addr.is_empty() && is_usable {
            known.listen.to_string()
        } else {
            given.listen_addr.clone()
        };
        let is_translated = known.assignments.iter().all(|assigned| assigned.address != known.advertise.ip());
        let keeps_advertised = given.advertise_addr.is_empty() && is_translated;
        let advertise =
            if keeps_advertised { known.advertise.to_string() } else { given.advertise_addr.clone() };
        let chosen = addr::choose(&listen, &advertise, Some(known.advertise.ip()), locals)?;
        (record.listen, record.advertise, record.follows) = (chosen.listen, chosen.advertise, false);
    }
    if !given.data_path_addr.is_empty() {
        record.data_path = addr::data_path(&given.data_path_addr, locals)?;
    }
    if !given.manager_addr.is_empty() {
        record.managers = vec![addr::manager(&given.manager_addr)?];
    }
    // An address that is given although no device has it any more is translated by a router now.
    let is_given = |address: IpAddr| {
        !given.advertise_addr.is_empty() && address == record.advertise.ip()
            || !given.data_path_addr.is_empty() && Some(address) == record.data_path
    };
    let assignments =
        known.assignments.iter().filter(|assigned| !is_given(assigned.address)).cloned().collect();
    Ok(Record { assignments, ..record })
}

/// The address at which this machine reaches its own manager.
pub fn local_addr(record: &Record) -> SocketAddr {
    let ip = match (record.listen.ip(), record.advertise) {
        (one, _) if !one.is_unspecified() => one,
        (_, SocketAddr::V4(_)) => Ipv4Addr::LOCALHOST.into(),
        (_, SocketAddr::V6(_)) => Ipv6Addr::LOCALHOST.into(),
    };
    SocketAddr::new(ip, record.listen.port())
}

/// The address of this machine at which connections to `advertise` arrive.
pub fn arrival_addr(listen: SocketAddr, advertise: SocketAddr) -> SocketAddr {
    if !listen.ip().is_unspecified() {
        return listen;
    }
    SocketAddr::new(local_address::behind(advertise.ip()).unwrap_or(advertise.ip()), listen.port())
}

#[cfg(test)]
mod tests {
    use netdriver::Reach;

    use super::*;

    fn eth0(address: &str) -> [HostAddress; 1] {
        [HostAddress {
            device: "eth0".into(),
            address: address.parse().unwrap(),
            prefix_len: 24,
            reach: Reach::Others,
        }]
    }

    /// The record of a node whose machine has 192.0.2.1.
    fn record(listen: &str, advertise: &str) -> Record {
        let locals = eth0("192.0.2.1");
        with_successors(&Record::new([listen, advertise, ""], None, &locals).unwrap(), &locals, true)
    }

    fn shown(record: &Record) -> String {
        format!("{} {}", record.listen, record.advertise)
    }

    #[test]
    fn addresses_of_a_device_follow_it_and_translated_ones_stay() {
        let now = eth0("192.0.2.7");
        for (listen, advertise, may_advertise_another, expected) in [
            ("", "eth0", true, "0.0.0.0:2377 192.0.2.7:2377"),
            ("eth0:99", "", true, "192.0.2.7:99 192.0.2.7:99"),
            ("eth0:99", "", false, "192.0.2.7:99 192.0.2.1:99"),
            ("eth0", "198.51.100.1", true, "192.0.2.7:2377 198.51.100.1:2377"),
        ] {
            let moved = with_successors(&record(listen, advertise), &now, may_advertise_another);
            assert_eq!(shown(&moved), expected);
            assert_eq!(with_successors(&moved, &now, may_advertise_another), moved);
            let is_lost = moved.assignments.iter().any(|assigned| assigned.is_lost(&now));
            assert_eq!(is_lost, !may_advertise_another);
        }
    }

    #[test]
    fn addresses_that_an_operator_leaves_out_stay() {
        for (known, listen, advertise, expected) in [
            (record("0.0.0.0:99", "eth0"), "", "198.51.100.1", "0.0.0.0:99 198.51.100.1:99"),
            (record("eth0", ""), "", "198.51.100.1", "192.0.2.1:2377 198.51.100.1:2377"),
            (record("", "198.51.100.1"), "eth0", "", "192.0.2.1:2377 198.51.100.1:2377"),
            (record("", "eth0"), "", "2001:db8::1", "[::]:2377 [2001:db8::1]:2377"),
        ] {
            let (listen_addr, advertise_addr) = (listen.into(), advertise.into());
            let given = ChangeAddrRequest { listen_addr, advertise_addr, ..ChangeAddrRequest::default() };
            assert_eq!(shown(&with_new_addresses(&known, &given, &eth0("192.0.2.1")).unwrap()), expected);
        }
    }
}
