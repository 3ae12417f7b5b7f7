//! Decides how to change the kernel so that the state that was found becomes the one that is wanted.
//!
//! Pure: two states go in, actions come out. The planner takes everything that was found for the driver's own, since
//! `observe` has left out what is not. It touches only differences, so that a restart disturbs no traffic.
//!
//! Invariant: once the actions are done, planning again returns none.

mod action;
mod ipsec;
mod link;

#[cfg(test)]
mod tests;

pub use action::{Action, Change, LinkChange};
pub(crate) use ipsec::{Ipsec, plan_ipsec};

use crate::kernel::route::MAIN_TABLE;
use crate::kernel::state::{KernelState, Link, LinkKind, LinkRef, NetnsState, StaticRoute};
use crate::key::Netns;
use crate::name;
use ipnet::Ipv6Net;
use link::{addresses_in_the_way, plan_link};

/// Removals come first, then namespaces, then devices (bridges before their ports, veth pairs before the changes to
/// their other ends), and last rules and routes.
pub fn plan(wanted: &KernelState, found: &KernelState) -> Vec<Action> {
    let mut found = found.clone();
    let mut actions = removals(wanted, &mut found);
    for (netns, state) in wanted {
        if let Some(found) = found.get_mut(netns) {
            actions.extend(address_removals(netns, state, found));
        }
    }
    for netns in wanted.keys().filter(|netns| !found.contains_key(netns)) {
        actions.push(Action::new(netns, Change::CreateNamespace));
    }
    for netns in wanted.keys() {
        actions.extend(links(netns, wanted, &found));
    }
    for (netns, state) in wanted {
        actions.extend(rules_and_routes(netns, state, found.get(netns).unwrap_or(&NetnsState::default())));
    }
    actions
}

/// Removes the namespaces and devices that are not wanted, those of the wrong kind, and veth pairs with a wrong end.
/// They are removed from `found` as well.
///
/// Namespaces go first: their devices, and the other ends of their veth pairs, go with them.
fn removals(wanted: &KernelState, found: &mut KernelState) -> Vec<Action> {
    let mut actions = Vec::new();
    let unwanted: Vec<Netns> = found.keys().filter(|netns| !wanted.contains_key(netns)).cloned().collect();
    for netns in unwanted {
        found.remove(&netns);
        actions.push(Action::new(&netns, Change::RemoveNamespace));
    }
    for link in unwanted_links(wanted, found) {
        // Both ends of a veth pair are in the list, and the second end goes with the first.
        let Some(removed) = remove_link(found, &link) else { continue };
        if let Some(peer) = removed.veth_peer() {
            remove_link(found, peer);
        }
        actions.push(Action::link(&link.netns, &link.name, LinkChange::Delete));
    }
    actions
}

fn unwanted_links(wanted: &KernelState, found: &KernelState) -> Vec<LinkRef> {
    let mut unwanted = Vec::new();
    for (netns, state) in found {
        let wanted_links = wanted.get(netns).map(|wanted| &wanted.links);
        for (name, link) in &state.links {
            let wanted_link = wanted_links.and_then(|links| links.get(name));
            if wanted_link.is_none_or(|wanted| wanted.kind != link.kind) {
                unwanted.push(LinkRef { netns: netns.clone(), name: name.clone() });
            }
        }
    }
    unwanted
}

fn remove_link(found: &mut KernelState, link: &LinkRef) -> Option<Link> {
    let state = found.get_mut(&link.netns)?;
    state.default_route.take_if(|route| route.link == link.name);
    state.gateway_routes.retain(|route| route.link != link.name);
    state.links.remove(&link.name)
}

/// Removes the addresses that are in the way of new ones. They are removed from `found` as well, with the routes and
/// neighbours that the kernel drops with a device's last IPv4 address, so that the rest of the plan restores those.
fn address_removals(netns: &Netns, wanted: &NetnsState, found: &mut NetnsState) -> Vec<Action> {
    let mut actions = Vec::new();
    for (name, wanted) in &wanted.links {
        let Some(link) = found.links.get_mut(name) else { continue };
        for address in addresses_in_the_way(netns, wanted, link) {
            actions.push(Action::link(netns, name, LinkChange::DeleteAddress(address)));
            link.addresses.remove(&address);
            if address.addr().is_ipv4() && link.addresses.iter().all(|left| left.addr().is_ipv6()) {
                link.routes.retain(|route| route.addr().is_ipv6());
                link.neighbours.retain(|neighbour, _| neighbour.is_ipv6());
                found.default_route.take_if(|route| route.link == *name);
                found.gateway_routes.retain(|route| route.link != *name || route.via.is_ipv6());
            }
        }
    }
    actions
}

/// Creates and changes the devices of one namespace.
fn links(netns: &Netns, wanted: &KernelState, found: &KernelState) -> Vec<Action> {
    let mut links: Vec<(&String, &Link)> = wanted.get(netns).into_iter().flat_map(|n| &n.links).collect();
    links.sort_by_key(|(_, link)| creation_order(link));
    let found = found.get(netns);
    let mut actions = Vec::new();
    for (name, link) in links {
        match found.and_then(|state| state.links.get(name)) {
            Some(current) => actions.extend(plan_link(netns, name, link, current)),
            None => {
                actions.extend(create(netns, name, link, wanted));
                actions.extend(plan_link(netns, name, link, &Link::as_created(link, netns)));
            }
        }
    }
    actions
}

fn creation_order(link: &Link) -> u8 {
    match link.kind {
        LinkKind::Loopback | LinkKind::Bridge => 0,
        LinkKind::Vxlan(_) | LinkKind::Stacked(_) | LinkKind::Moved(_) | LinkKind::Other(_) => 1,
        LinkKind::Veth(_) => 2,
    }
}

/// `None` for `lo`, which comes with its namespace, and for a veth that is created from its other end.
fn create(netns: &Netns, name: &str, link: &Link, wanted: &KernelState) -> Option<Action> {
    let peer = match &link.kind {
        LinkKind::Loopback => return None,
        _ if link.is_second_end(netns) => return None,
        _ => link.veth_peer().and_then(|peer| wanted.get(&peer.netns)?.links.get(&peer.name)),
    };
    let peer = peer.cloned().map(Box::new);
    Some(Action::link(netns, name, LinkChange::Create { link: Box::new(link.clone()), peer }))
}

fn rules_and_routes(netns: &Netns, wanted: &NetnsState, found: &NetnsState) -> Vec<Action> {
    let mut actions = Vec::new();
    match &wanted.rules {
        rules if *rules == found.rules => {}
        Some(rules) => actions.push(Action::new(netns, Change::SetRules(rules.clone()))),
        None => actions.push(Action::new(netns, Change::RemoveRules)),
    }
    for (name, link) in &wanted.links {
        let present = found.links.get(name).map(|link| &link.routes);
        let missing =
            link.routes.iter().filter(|route| present.is_none_or(|present| !present.contains(route)));
        let add = if *netns == Netns::Host { LinkChange::AddHostRoute } else { LinkChange::AddRoute };
        actions.extend(missing.map(|route| Action::link(netns, name, add(*route))));
        // In a sandbox, the task may have added routes. Those that were found on the host are marked as the driver's.
        let surplus = present
            .filter(|_| *netns == Netns::Host)
            .into_iter()
            .flat_map(|all| all.difference(&link.routes));
        actions.extend(surplus.map(|route| Action::link(netns, name, LinkChange::DeleteHostRoute(*route))));
    }
    // Any default route will do: a task that may administer its network may have replaced the driver's.
    if let (Some(route), None) = (&wanted.default_route, &found.default_route) {
        actions.push(Action::new(netns, Change::AddDefaultRoute(route.clone())));
    }
    actions
        .extend(displaced_route(wanted, found).map(|route| Action::new(netns, Change::DeleteRoute(route))));
    let routes =
        wanted.gateway_routes.difference(&found.gateway_routes).cloned().map(Change::AddGatewayRoute);
    let rules = wanted.routing_rules.difference(&found.routing_rules).cloned().map(Change::AddRoutingRule);
    actions.extend(routes.chain(rules).map(|change| Action::new(netns, change)));
    actions
}

/// An interface for published ports has the IPv6 default route only until the sandbox gets IPv6 egress.
fn displaced_route(wanted: &NetnsState, found: &NetnsState) -> Option<StaticRoute> {
    let [new, old] =
        [wanted, found].map(|state| state.gateway_routes.iter().find(|route| route.table == MAIN_TABLE));
    let (new, old) = new.zip(old)?;
    (new != old && name::is_inbound_interface(&old.link)).then(|| StaticRoute {
        destination: Ipv6Net::default().into(),
        via: Some(old.via),
        link: old.link.clone(),
    })
}
