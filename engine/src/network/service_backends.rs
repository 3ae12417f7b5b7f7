//! Keeps the list of backends of each virtual IP in step with the endpoints of a network.
//!
//! Pure. A task gets new connections while it is ready. After that it keeps the connections that it has until it ends,
//! since it may finish them. If its node is down, they are broken off, so that clients notice at once.
//!
//! An update costs as much as there are changed entries, however many services and tasks the network has. It relies on
//! the managers' guarantee that no address of a network has two owners.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use netdriver::{Service, Services};
use proto::model::{NodeId, ServiceId};

use crate::endpoints::{Endpoint, NetworkEndpoints};

/// Changes `services` from those that belong to `before` to those that belong to `after`, on the node `own`.
pub fn update(services: &mut Services, before: &NetworkEndpoints, after: &NetworkEndpoints, own: &NodeId) {
    // If a service prefers local tasks, or has only starting ones, a change of one task can affect all others.
    let changed = after.changes_since(before).flat_map(|change| change.old.into_iter().chain(change.new));
    let is_interdependent = |service: &&ServiceId| {
        let has_stand_ins = || !(before.has_ready_task(service) && after.has_ready_task(service));
        after
            .virtual_ip(service)
            .is_some_and(|ip| ip.prefer_local || (!ip.stack.is_empty() && has_stand_ins()))
    };
    let mut rebuilt: BTreeSet<&ServiceId> = changed.map(|task| &task.service).collect();
    rebuilt.retain(is_interdependent);
    rebuilt.extend(after.virtual_ip_changes_since(before));

    for address in rebuilt.iter().filter_map(|id| before.virtual_ip(id)).flat_map(|ip| &ip.addresses) {
        services.remove(address);
    }
    for id in &rebuilt {
        let Some(virtual_ip) = after.virtual_ip(id) else { continue };
        let preferred = virtual_ip.prefer_local.then_some(own);
        for address in &virtual_ip.addresses {
            services.insert(*address, Arc::new(build(after, id, *address, preferred)));
        }
    }
    // All removals come first, since an address that one task lost may have been given to another.
    for old in after.changes_since(before).filter_map(|change| change.old) {
        for_each_service(services, after, &rebuilt, old, |service, address| {
            service.backends.remove(&address);
            service.leaving.remove(&address);
        });
    }
    for new in after.changes_since(before).filter_map(|change| change.new) {
        for_each_service(services, after, &rebuilt, new, |service, address| add(service, new, address));
    }
}

/// Calls `change` for each virtual IP that leads to the endpoint, with each of the endpoint's addresses of the same
/// family. Services in `rebuilt` are complete already.
fn for_each_service(
    services: &mut Services,
    endpoints: &NetworkEndpoints,
    rebuilt: &BTreeSet<&ServiceId>,
    endpoint: &Endpoint,
    mut change: impl FnMut(&mut Service, IpAddr),
) {
    let id = Some(&endpoint.service).filter(|id| !rebuilt.contains(id));
    let virtual_ip = id.and_then(|id| endpoints.virtual_ip(id));
    for virtual_address in virtual_ip.into_iter().flat_map(|ip| &ip.addresses) {
        let Some(service) = services.get_mut(virtual_address) else { continue };
        for address in addresses_of_family(endpoint, *virtual_address) {
            change(Arc::make_mut(service), address);
        }
    }
}

fn build(
    endpoints: &NetworkEndpoints,
    id: &ServiceId,
    virtual_address: IpAddr,
    preferred: Option<&NodeId>,
) -> Service {
    let mut service = Service::default();
    for (_, task) in endpoints.backends(id, preferred) {
        service.backends.extend(addresses_of_family(task, virtual_address));
    }
    for (_, task) in endpoints.of_service(id).filter(|(_, task)| !task.lost) {
        let addresses = addresses_of_family(task, virtual_address);
        service.leaving.extend(addresses.filter(|address| !service.backends.contains(address)));
    }
    service
}

/// The addresses of `task` that are IPv4 or IPv6 as `virtual_address` is.
fn addresses_of_family(task: &Endpoint, virtual_address: IpAddr) -> impl Iterator<Item = IpAddr> {
    let addresses = task.peer.addresses.iter().copied();
    addresses.filter(move |address| address.is_ipv4() == virtual_address.is_ipv4())
}

fn add(service: &mut Service, task: &Endpoint, address: IpAddr) {
    if task.ready {
        service.backends.insert(address);
    } else if !task.lost {
        service.leaving.insert(address);
    }
}

#[cfg(test)]
mod tests {
    use ethernet::mac_for;
    use imbl::OrdSet;
    use netdriver::Peer;
    use proptest::prelude::*;

    use super::*;
    use crate::endpoints::VirtualIp;

    fn endpoint(host: u8, ready: bool, lost: bool) -> Endpoint {
        let address = IpAddr::from([10, 0, 9, host]);
        let other = IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, host.into()]);
        Endpoint {
            peer: Arc::new(Peer {
                mac: mac_for(address),
                addresses: vec![address, other],
                vtep: [192, 0, 2, 1].into(),
                sources: Vec::new(),
            }),
            node: "n1".into(),
            service: "s1".into(),
            service_name: "web".into(),
            stack: String::new(),
            task_name: format!("web.{host}"),
            aliases: vec![],
            hostname: String::new(),
            ready,
            starting: false,
            lost,
            earlier_ports: Vec::new(),
        }
    }

    fn build_all(endpoints: &NetworkEndpoints) -> Services {
        let mut services = Services::new();
        update(&mut services, &NetworkEndpoints::default(), endpoints, &"n1".into());
        services
    }

    #[test]
    fn ready_tasks_are_backends_and_ending_tasks_are_leaving() {
        let mut endpoints = NetworkEndpoints::default();
        let addresses = vec!["10.0.9.2".parse().unwrap(), "fd00::2".parse().unwrap()];
        let virtual_ip = VirtualIp {
            service_name: "web".into(),
            stack: String::new(),
            addresses,
            aliases: vec![],
            prefer_local: false,
        };
        endpoints.insert_virtual_ip("s1".into(), virtual_ip);
        endpoints.insert("ready".into(), endpoint(3, true, false));
        endpoints.insert("ending".into(), endpoint(4, false, false));
        endpoints.insert("lost".into(), endpoint(5, false, true));
        endpoints.insert("other".into(), Endpoint { service: "s2".into(), ..endpoint(6, true, false) });
        let services = build_all(&endpoints);
        let shown = |address: &str| {
            let Service { backends, leaving } = &*services[&address.parse::<IpAddr>().unwrap()];
            let text =
                |addresses: &OrdSet<IpAddr>| addresses.iter().map(ToString::to_string).collect::<Vec<_>>();
            (text(backends), text(leaving))
        };
        assert_eq!(shown("10.0.9.2"), (vec!["10.0.9.3".to_owned()], vec!["10.0.9.4".to_owned()]));
        assert_eq!(shown("fd00::2"), (vec!["fd00::3".to_owned()], vec!["fd00::4".to_owned()]));
        assert_eq!(services.len(), 2);
    }

    #[test]
    fn a_service_that_prefers_local_tasks_uses_the_others_only_without_a_ready_one() {
        let backends = |is_local_ready| {
            let mut endpoints = NetworkEndpoints::default();
            // Odd addresses are on this node, and the service 1 prefers them.
            replace(
                &mut endpoints,
                &(vec![(0, 1, 1, is_local_ready, false), (1, 2, 1, true, false)], vec![(1, false)]),
            );
            let service = build_all(&endpoints).values().next().unwrap().clone();
            [&service.backends, &service.leaving]
                .map(|set| Vec::from_iter(set.iter().map(ToString::to_string)))
        };

        assert_eq!(backends(true), [["10.0.9.11"], ["10.0.9.12"]]);
        assert_eq!(backends(false), [["10.0.9.12"], ["10.0.9.11"]]);
    }

    #[test]
    fn the_starting_tasks_of_a_stack_are_backends_only_while_none_is_ready() {
        let starting =
            |host| Endpoint { stack: "shop".into(), starting: true, ..endpoint(host, false, false) };
        let virtual_ip = VirtualIp {
            service_name: "shop_web".into(),
            stack: "shop".into(),
            addresses: vec!["10.0.9.2".parse().unwrap()],
            aliases: vec![],
            prefer_local: false,
        };
        let mut endpoints = NetworkEndpoints::default();
        endpoints.insert_virtual_ip("s1".into(), virtual_ip);
        let mut services = build_all(&endpoints);

        let mut backends_with = |task: &str, endpoint| {
            let before = endpoints.clone();
            endpoints.insert(task.into(), endpoint);
            update(&mut services, &before, &endpoints, &"n1".into());
            Vec::from_iter(services.values().flat_map(|it| &it.backends).map(ToString::to_string)).join(" ")
        };
        assert_eq!(backends_with("a", starting(3)), "10.0.9.3");
        assert_eq!(backends_with("b", starting(4)), "10.0.9.3 10.0.9.4");
        assert_eq!(backends_with("b", Endpoint { ready: true, starting: false, ..starting(4) }), "10.0.9.4");
        assert_eq!(backends_with("b", Endpoint { starting: false, ..starting(4) }), "10.0.9.3");
    }

    /// Tasks with their number, address, service, and whether they are ready and lost; services with their number and
    /// whether they have an IPv6 address.
    type Entries = (Vec<(u8, u8, u8, bool, bool)>, Vec<(u8, bool)>);

    fn any_entries() -> impl Strategy<Value = Entries> {
        let task = (0..6u8, 0..3u8, any::<bool>(), any::<bool>());
        let tasks = prop::collection::btree_map(0..6u8, task, 0..6).prop_map(|tasks| {
            let mut addresses = BTreeSet::new();
            let tasks = tasks.into_iter().filter(|(_, (host, ..))| addresses.insert(*host));
            tasks.map(|(number, (host, service, ready, lost))| (number, host, service, ready, lost)).collect()
        });
        let services = prop::collection::btree_map(0..3u8, any::<bool>(), 0..3);
        (tasks, services.prop_map(|services| services.into_iter().collect()))
    }

    fn replace(endpoints: &mut NetworkEndpoints, (tasks, services): &Entries) {
        let present: Vec<_> = endpoints.iter().map(|(task, _)| task.clone()).collect();
        present.iter().for_each(|task| endpoints.remove(task));
        let present: Vec<_> = endpoints.virtual_ips().map(|(service, _)| service.clone()).collect();
        present.iter().for_each(|service| endpoints.remove_virtual_ip(service));
        for (number, host, service, ready, lost) in tasks {
            let service = format!("s{service}").as_str().into();
            let node = format!("n{}", host % 2).into();
            let endpoint = Endpoint { service, node, ..endpoint(10 + host, *ready, *lost) };
            endpoints.insert(format!("t{number}").as_str().into(), endpoint);
        }
        for (number, has_ipv6) in services {
            let v6 = has_ipv6.then(|| IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 1, (*number).into()]));
            let addresses = std::iter::once([10, 0, 9, 100 + number].into()).chain(v6).collect();
            let virtual_ip = VirtualIp {
                service_name: "web".into(),
                stack: String::new(),
                addresses,
                aliases: vec![],
                prefer_local: *number == 1,
            };
            endpoints.insert_virtual_ip(format!("s{number}").as_str().into(), virtual_ip);
        }
    }

    proptest! {
        /// An update gives the same backends as building them from nothing.
        #[test]
        fn an_update_equals_a_rebuild(history in prop::collection::vec(any_entries(), 1..8)) {
            let (mut endpoints, mut services) = (NetworkEndpoints::default(), Services::new());
            for entries in &history {
                let before = endpoints.clone();
                replace(&mut endpoints, entries);
                update(&mut services, &before, &endpoints, &"n1".into());
                prop_assert_eq!(&services, &build_all(&endpoints));
            }
        }
    }
}
