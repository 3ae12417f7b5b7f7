//! Applies the actions of a plan to the kernel.
//!
//! Removing an object that is gone already is no error, so that two calls can clean up at the same time. A plan stops
//! at the first action that fails, since later ones depend on it. Entries of a VXLAN device's tables depend on nothing:
//! they are sent many at a time, and each can fail alone. A container that has switched IPv6 off gets no addresses and
//! routes of it.

use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};

use netlink_packet_route::RouteNetlinkMessage;
use nix::errno::Errno;

use crate::driver::gateway;
use crate::error::Error;
use crate::kernel::ethtool::Ethtool;
use crate::kernel::netlink::{Mode, NetlinkError, batch, ignore};
use crate::kernel::state::{DUMMY, Link, LinkKind, Stacked, StaticRoute, WIREGUARD};
use crate::kernel::{address, link, neigh, netns, nft, route, routing_rule, sysctl};
use crate::key::Netns;
use crate::name::UNNAMED_INTERFACE;
use crate::namespaces::handle::{NetnsHandle, NetnsHandles};
use crate::plan::{Action, Change, LinkChange};
use crate::report::Outcome;

pub async fn apply(handles: &mut NetnsHandles<'_>, actions: Vec<Action>) -> Outcome {
    let mut outcome = Outcome::default();
    let mut actions = actions.into_iter().peekable();
    while let Some(action) = actions.next() {
        if action.is_table_entry() {
            let netns = action.netns.clone();
            let mut entries = vec![action];
            while let Some(next) = actions.next_if(|next| next.is_table_entry() && next.netns == netns) {
                entries.push(next);
            }
            apply_table_entries(handles, &netns, entries, &mut outcome).await;
            continue;
        }
        match apply_one(handles, &action).await {
            Ok(()) => outcome.changes.push(action),
            Err(_) if is_declined(handles, &action).await => {}
            Err(error) => {
                outcome.errors.push(error);
                break;
            }
        }
    }
    outcome
}

/// Returns whether the action is one of IPv6, on an interface whose container has switched IPv6 off.
async fn is_declined(handles: &NetnsHandles<'_>, Action { netns, change }: &Action) -> bool {
    let (device, address) = match change {
        Change::Link { name, change: LinkChange::AddAddress(net) | LinkChange::AddRoute(net) } => {
            (name, net.addr())
        }
        Change::AddGatewayRoute(route) => (&route.link, route.via),
        Change::AddRoute(route) => (&route.link, route.destination.addr()),
        _ => return false,
    };
    let sandbox = handles.get(netns).filter(|_| address.is_ipv6() && matches!(netns, Netns::Sandbox(_)));
    let (Some(sandbox), device) = (sandbox, device.clone()) else { return false };
    netns::run_in(sandbox.file.as_ref(), move || sysctl::is_ipv6_disabled(&device)).await.unwrap_or(false)
}

/// Applies entries of one namespace.
async fn apply_table_entries(
    handles: &NetnsHandles<'_>,
    netns: &Netns,
    entries: Vec<Action>,
    outcome: &mut Outcome,
) {
    let results = send_table_entries(handles, netns, &entries).await;
    let results = results.unwrap_or_else(|error| entries.iter().map(|_| Err(error.clone())).collect());
    for (action, result) in entries.into_iter().zip(results) {
        match result {
            Ok(()) => outcome.changes.push(action),
            Err(cause) => outcome.errors.push(Error::Action { action: Box::new(action), cause }),
        }
    }
}

/// Returns a result for each entry.
async fn send_table_entries(
    handles: &NetnsHandles<'_>,
    netns: &Netns,
    entries: &[Action],
) -> Result<Vec<Result<(), NetlinkError>>, NetlinkError> {
    let handle = handles.get(netns).ok_or(Errno::ENOENT)?;
    let mut messages = Vec::with_capacity(entries.len());
    let mut ignored = Vec::with_capacity(entries.len());
    for action in entries {
        failpoint::reached(action);
        let Change::Link { name, change } = &action.change else { continue };
        let Some(request) = table_entry(index(handle, name).await?, change) else { continue };
        messages.push((request.message, request.mode));
        ignored.push(request.ignored);
    }
    let results = netns::run_in(handle.file.as_ref(), move || batch::send(messages)).await??;
    Ok(results.into_iter().zip(ignored).map(|(result, errno)| ignore(result, errno.as_slice())).collect())
}

async fn apply_one(handles: &mut NetnsHandles<'_>, action: &Action) -> Result<(), Error> {
    failpoint::reached(action);
    let netns = &action.netns;
    match &action.change {
        Change::CreateNamespace => return create_namespace(handles, netns).await,
        Change::RemoveNamespace => return remove_namespace(handles, action).await,
        Change::ReturnDevice { name, device } => return return_device(handles, action, name, device).await,
        _ => {}
    }
    let failed = |cause| Error::Action { action: Box::new(action.clone()), cause };
    if let Change::Link { change: LinkChange::Create { link, .. }, .. } = &action.change {
        // `create_link` needs several handles at once, and can only borrow those that are open.
        if let Some(peer) = link.veth_peer() {
            handles.open(&peer.netns).await?;
        }
        handles.open(&Netns::Host).await?;
    }
    let missing = || failed(Errno::ENOENT.into());
    let handle = handles.open(netns).await?.ok_or_else(missing)?;
    match &action.change {
        Change::Link { name, change: LinkChange::Create { link, peer } } => {
            create_link(handles, netns, name, link, peer.as_deref()).await.map_err(failed)
        }
        Change::Link { name, change } => change_link(handle, name, change).await.map_err(failed),
        Change::SetRules(rules) => Ok(nft::write(handle.file.as_ref(), rules.clone()).await?),
        Change::RemoveRules => Ok(nft::run(handle.file.as_ref(), gateway::TABLE.removal()).await?),
        Change::AddDefaultRoute(default) => {
            let index = index(handle, &default.link).await.map_err(failed)?;
            let route = route::add_default(index, default.via);
            ignore(handle.netlink.apply(route, Mode::Create).await, &[Errno::EEXIST]).map_err(failed)
        }
        Change::AddGatewayRoute(added) => {
            let index = index(handle, &added.link).await.map_err(failed)?;
            let route = route::add_default_to_table(index, added.via, added.table);
            ignore(handle.netlink.apply(route, Mode::Create).await, &[Errno::EEXIST]).map_err(failed)
        }
        Change::AddRoutingRule(rule) => {
            ignore(handle.netlink.apply(routing_rule::add(rule), Mode::Create).await, &[Errno::EEXIST])
                .map_err(failed)
        }
        Change::AddRoute(route) => change_route(handle, route, true).await.map_err(failed),
        Change::DeleteRoute(route) => change_route(handle, route, false).await.map_err(failed),
        // No plan of namespaces contains these: `ensure` applies them by other means, and only reports them as actions.
        Change::CreateNamespace
        | Change::RemoveNamespace
        | Change::ReturnDevice { .. }
        | Change::EnableForwarding
        | Change::DisableForwarding
        | Change::SetTable { .. }
        | Change::UpdateElements { .. }
        | Change::SetExceptions { .. }
        | Change::UpdateServices(_)
        | Change::UpdatePorts(_)
        | Change::UpdatePolicy(_)
        | Change::DeleteConnections(_)
        | Change::AddAssociation(_)
        | Change::RemoveAssociation(_)
        | Change::SetPolicy(_)
        | Change::RemovePolicy(_)
        | Change::SetEncryptionFilter(_) => Ok(()),
    }
}

async fn create_namespace(handles: &NetnsHandles<'_>, netns: &Netns) -> Result<(), Error> {
    let sysctls = match netns {
        Netns::Network(_) => sysctl::for_network(),
        Netns::Sandbox(_) | Netns::Host => sysctl::for_sandbox(),
    };
    let path = handles.path(netns);
    netns::create(&path, sysctls).await.map_err(|cause| Error::file("create namespace", path, cause))
}

/// Deletes the devices first: the kernel deletes a namespace some time later, or not while a process is still in it.
async fn remove_namespace(handles: &mut NetnsHandles<'_>, action: &Action) -> Result<(), Error> {
    let netns = &action.netns;
    if let Some(handle) = handles.open(netns).await? {
        let deleted = handle.netlink.apply(link::delete_all(), Mode::Change).await;
        let deleted = ignore(deleted, &[Errno::ENODEV]);
        deleted.map_err(|cause| Error::Action { action: Box::new(action.clone()), cause })?;
    }
    handles.close(netns);
    failpoint::reached(format_args!("{netns}: unmount namespace"));
    let path = handles.path(netns);
    netns::remove(&path).await.map_err(|cause| Error::file("remove namespace", path, cause))
}

/// Succeeds if the sandbox or its interface is gone.
async fn return_device(
    handles: &mut NetnsHandles<'_>,
    action: &Action,
    name: &str,
    device: &str,
) -> Result<(), Error> {
    let failed = |cause| Error::Action { action: Box::new(action.clone()), cause };
    let path = handles.path(&Netns::Host);
    let host = File::open(&path).map_err(|cause| Error::file("open namespace", path, cause))?;
    let Some(handle) = handles.open(&action.netns).await? else { return Ok(()) };
    let Some(found) = handle.link(name).await.map_err(failed)? else { return Ok(()) };
    handle.forget_index(name);
    let request = link::move_to(found.index, host.as_fd(), device, &Link::new(found.link.kind));
    handle.netlink.apply(request, Mode::Change).await.map_err(failed)
}

async fn change_route(
    handle: &NetnsHandle,
    route: &StaticRoute,
    is_wanted: bool,
) -> Result<(), NetlinkError> {
    let request = route::change(index(handle, &route.link).await?, route, is_wanted);
    let (mode, errno) = if is_wanted { (Mode::Create, Errno::EEXIST) } else { (Mode::Change, Errno::ESRCH) };
    ignore(handle.netlink.apply(request, mode).await, &[errno])
}

async fn create_link(
    handles: &NetnsHandles<'_>,
    netns: &Netns,
    name: &str,
    link: &Link,
    peer: Option<&Link>,
) -> Result<(), NetlinkError> {
    let handle_of = |netns: &Netns| handles.get(netns).ok_or(Errno::ENOENT);
    let handle = handle_of(netns)?;
    let master = match &link.master {
        Some(master) => Some(index(handle, master).await?),
        None => None,
    };
    match (&link.kind, link.veth_peer()) {
        (LinkKind::Bridge, _) => handle.netlink.apply(link::bridge(name, link), Mode::Create).await,
        (LinkKind::Vxlan(vxlan), _) => {
            let target = descriptor(handle)?;
            let request = link::vxlan(name, link, vxlan, master, target.as_fd());
            handle_of(&Netns::Host)?.netlink.apply(request, Mode::Create).await
        }
        (LinkKind::Veth(_), Some(other_end)) => {
            let target = descriptor(handle_of(&other_end.netns)?)?;
            let default = Link::new(LinkKind::Veth(None));
            let peer = link::VethPeer {
                name: &other_end.name,
                link: peer.unwrap_or(&default),
                namespace: target.as_fd(),
            };
            handle.netlink.apply(link::veth(name, link, master, &peer), Mode::Create).await
        }
        (LinkKind::Stacked(stacked), _) if *netns == Netns::Host => {
            let parent = index(handle, &stacked.parent).await?;
            handle.netlink.apply(link::stacked(name, link, stacked.kind, parent, None), Mode::Create).await
        }
        (LinkKind::Stacked(stacked), _) => {
            create_stacked_in_sandbox(handle_of(&Netns::Host)?, handle, name, link, stacked).await
        }
        (LinkKind::Moved(device), _) => {
            let (host, target) = (handle_of(&Netns::Host)?, descriptor(handle)?);
            let request = link::move_to(index(host, device).await?, target.as_fd(), name, link);
            host.netlink.apply(request, Mode::Change).await
        }
        (LinkKind::Other(kind), _) if kind == WIREGUARD => {
            handle.netlink.apply(link::wireguard(name, link), Mode::Create).await
        }
        (LinkKind::Other(kind), _) if kind == DUMMY => {
            handle.netlink.apply(link::dummy(name, link), Mode::Create).await
        }
        _ => Err(Errno::EOPNOTSUPP.into()),
    }
}

/// Older kernels, such as 6.1, refuse a name that the parent's namespace has, and many hosts have an `eth0`. So the
/// device gets its name in a second step. If swarmd dies in between, the next plan deletes the device.
async fn create_stacked_in_sandbox(
    host: &NetnsHandle,
    sandbox: &NetnsHandle,
    name: &str,
    link: &Link,
    stacked: &Stacked,
) -> Result<(), NetlinkError> {
    let parent = index(host, &stacked.parent).await?;
    let target = descriptor(sandbox)?;
    let request = link::stacked(UNNAMED_INTERFACE, link, stacked.kind, parent, Some(target.as_fd()));
    host.netlink.apply(request, Mode::Create).await?;

    let created = sandbox.link(UNNAMED_INTERFACE).await?.ok_or(Errno::ENODEV)?;
    sandbox.forget_index(UNNAMED_INTERFACE);
    sandbox.netlink.apply(link::rename(created.index, name), Mode::Change).await
}

/// A descriptor of the namespace. Devices are never created in the process's own one from outside, which has no file.
fn descriptor(handle: &NetnsHandle) -> Result<OwnedFd, NetlinkError> {
    let file = handle.file.as_ref().ok_or(Errno::EINVAL)?;
    Ok(file.as_fd().try_clone_to_owned()?)
}

async fn change_link(handle: &NetnsHandle, name: &str, change: &LinkChange) -> Result<(), NetlinkError> {
    if *change == LinkChange::Delete {
        let Some(index) = handle.index(name).await? else { return Ok(()) };
        handle.forget_index(name);
        return ignore(handle.netlink.apply(link::delete(index), Mode::Change).await, &[Errno::ENODEV]);
    }
    if let LinkChange::SetChecksumOffload(on) = *change {
        let device = name.to_owned();
        let set = move || Ethtool::open()?.set_checksum_offload(&device, on);
        return netns::run_in(handle.file.as_ref(), set).await?;
    }
    if let LinkChange::SetSysctls(sysctls) = *change {
        let device = name.to_owned();
        let write = move || sysctls.iter().try_for_each(|sysctl| sysctl.write(&device));
        return Ok(netns::run_in(handle.file.as_ref(), write).await??);
    }
    let index = index(handle, name).await?;
    let Some(request) = request(handle, index, change).await? else { return Ok(()) };
    ignore(handle.netlink.apply(request.message, request.mode).await, request.ignored.as_slice())
}

struct Request {
    message: RouteNetlinkMessage,
    mode: Mode,
    /// The error by which the kernel says that there was nothing to change.
    ignored: Option<Errno>,
}

impl Request {
    fn new(message: RouteNetlinkMessage, mode: Mode) -> Self {
        Self { message, mode, ignored: None }
    }

    fn ignoring(self, errno: Errno) -> Self {
        Self { ignored: Some(errno), ..self }
    }
}

/// The request for a change to an existing device.
async fn request(
    handle: &NetnsHandle,
    index: u32,
    change: &LinkChange,
) -> Result<Option<Request>, NetlinkError> {
    use Mode::{Change, Create, Replace};
    Ok(Some(match change {
        LinkChange::SetMaster(master) => {
            Request::new(link::set_master(index, self::index(handle, master).await?), Change)
        }
        LinkChange::SetMac(mac) => Request::new(link::set_mac(index, *mac), Change),
        LinkChange::SetMtu(mtu) => Request::new(link::set_mtu(index, *mtu), Change),
        LinkChange::SetGsoMaxSize(bytes) => Request::new(link::set_gso_max_size(index, *bytes), Change),
        LinkChange::SetAlias(alias) => Request::new(link::set_alias(index, alias), Change),
        LinkChange::SetBridgePort(port) => Request::new(link::set_bridge_port(index, *port), Change),
        // A kernel without IPv6 has nothing to disable.
        LinkChange::DisableIpv6Autoconf => {
            Request::new(link::disable_ipv6_autoconf(index), Change).ignoring(Errno::EAFNOSUPPORT)
        }
        LinkChange::AddAddress(net) => {
            Request::new(address::add(index, *net), Create).ignoring(Errno::EEXIST)
        }
        LinkChange::DeleteAddress(net) => {
            Request::new(address::delete(index, *net), Change).ignoring(Errno::EADDRNOTAVAIL)
        }
        LinkChange::AddBridgeFdb(mac) => Request::new(neigh::replace_bridge_fdb(index, *mac), Replace),
        LinkChange::DeleteBridgeFdb(mac) => {
            Request::new(neigh::delete_bridge_fdb(index, *mac), Change).ignoring(Errno::ENOENT)
        }
        LinkChange::SetUp => Request::new(link::set_up(index), Change),
        LinkChange::AddRoute(net) => {
            Request::new(route::add_link_route(index, *net), Create).ignoring(Errno::EEXIST)
        }
        LinkChange::AddHostRoute(net) => Request::new(route::add_host_route(index, *net), Create),
        LinkChange::DeleteHostRoute(net) => {
            Request::new(route::delete_host_route(index, *net), Change).ignoring(Errno::ESRCH)
        }
        LinkChange::SetVxlanFdb(..)
        | LinkChange::DeleteVxlanFdb(..)
        | LinkChange::StartFlooding(_)
        | LinkChange::StopFlooding(_)
        | LinkChange::SetNeighbour(..)
        | LinkChange::DeleteNeighbour(..) => return Ok(table_entry(index, change)),
        LinkChange::Create { .. }
        | LinkChange::Delete
        | LinkChange::SetChecksumOffload(_)
        | LinkChange::SetSysctls(_) => {
            return Ok(None);
        }
    }))
}

/// The request for a change to an entry of a VXLAN device's tables.
fn table_entry(index: u32, change: &LinkChange) -> Option<Request> {
    use Mode::{Append, Change, Replace};
    Some(match change {
        LinkChange::SetVxlanFdb(mac, vtep) => {
            Request::new(neigh::replace_vxlan_fdb(index, *mac, *vtep), Replace)
        }
        LinkChange::DeleteVxlanFdb(mac, vtep) => {
            Request::new(neigh::delete_vxlan_fdb(index, *mac, *vtep), Change).ignoring(Errno::ENOENT)
        }
        LinkChange::StartFlooding(vtep) => {
            Request::new(neigh::replace_vxlan_fdb(index, neigh::FLOOD, *vtep), Append)
        }
        LinkChange::StopFlooding(vtep) => {
            Request::new(neigh::delete_vxlan_fdb(index, neigh::FLOOD, *vtep), Change).ignoring(Errno::ENOENT)
        }
        LinkChange::SetNeighbour(address, mac) => {
            Request::new(neigh::replace_neighbour(index, *address, *mac), Replace)
        }
        LinkChange::DeleteNeighbour(address) => {
            Request::new(neigh::delete_neighbour(index, *address), Change).ignoring(Errno::ENOENT)
        }
        _ => return None,
    })
}

/// The index of a device that must exist.
async fn index(handle: &NetnsHandle, name: &str) -> Result<u32, NetlinkError> {
    Ok(handle.index(name).await?.ok_or(Errno::ENODEV)?)
}
