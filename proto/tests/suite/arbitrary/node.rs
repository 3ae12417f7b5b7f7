use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use proptest::option;
use proptest::prelude::*;
use proto::model::*;
use proto::model::{WireguardNode, WireguardReport};
use proto::wire;

use super::part::{amount, annotations, few, generic_resource, id, map, meta, text, time, value};
use super::task::attachment;

prop_compose! {
    pub fn node()(
        id in id(),
        meta in meta(),
        spec in spec(),
        description in option::of(description()),
        status in status(),
        manager in option::of(manager()),
        certificate in certificate(),
        (role, owes_inventory) in (value::<wire::NodeRole, _>(), any::<bool>()),
        (wireguard, attachments, taken_ports, containers) in
            (proptest::option::of(wireguard()), few(attachment()), few(taken_port()), few(container())),
    ) -> Node {
        Node {
            id, meta, spec, description, status, manager, certificate, role, attachments, taken_ports, containers,
            wireguard, owes_inventory,
        }
    }
}

prop_compose! {
    fn container()(
        id in id(),
        name in text(),
        hostname in text(),
        attachment in attachment(),
        chosen_addresses in few(any::<std::net::IpAddr>()),
    ) -> std::sync::Arc<ContainerAttachment> {
        ContainerAttachment { id, name, hostname, attachment, chosen_addresses }.into()
    }
}

prop_compose! {
    fn taken_port()(
        protocol in value::<wire::port_config::Protocol, _>(),
        number in 1..=u16::MAX,
        address: Option<std::net::IpAddr>,
        program in text(),
        missing: Option<std::net::IpAddr>,
    ) -> TakenPort {
        TakenPort { port: Port { protocol, number }, address, program, missing_address: missing.map(Into::into) }
    }
}

prop_compose! {
    fn spec()(
        annotations in annotations(),
        desired_role in value::<wire::NodeRole, _>(),
        membership in value::<wire::node_spec::Membership, _>(),
        availability in value::<wire::node_spec::Availability, _>(),
    ) -> NodeSpec {
        NodeSpec { annotations, desired_role, membership, availability }
    }
}

prop_compose! {
    fn description()(
        hostname in text(),
        platform in platform(),
        nano_cpus in amount(),
        memory_bytes in amount(),
        version in text(),
        labels in map(text()),
        plugins in few((text(), text())),
        tls in option::of((few(any::<u8>()), few(any::<u8>()), few(any::<u8>()))),
        generic_resources in few(generic_resource()),
    ) -> NodeDescription {
        let engine = EngineDescription { version, labels: labels.into(), plugins };
        let tls = tls.map(|(trust_root, issuer_subject, issuer_public_key)| TlsInfo {
            trust_root,
            issuer_subject,
            issuer_public_key,
        });
        NodeDescription { hostname, platform, nano_cpus, memory_bytes, generic_resources, engine, tls }
    }
}

prop_compose! {
    pub fn platform()(architecture in text(), os in text()) -> Platform {
        Platform { architecture, os }
    }
}

prop_compose! {
    fn status()(
        state in value::<wire::node_status::State, _>(),
        message in text(),
        addr in text(),
        rebooted_at in option::of(time()),
        registration in registration(),
        stale_addresses in proptest::collection::vec(any::<std::net::IpAddr>(), 0..3),
    ) -> NodeStatus {
        NodeStatus { state, message, addr, rebooted_at, registration, stale_addresses }
    }
}

fn registration() -> impl Strategy<Value = Registration> {
    let id = || "[a-z0-9]{1,25}";
    prop_oneof![
        Just(Registration::None),
        (id(), option::of(id()))
            .prop_map(|(id, refused_machine)| Registration::Session { id, refused_machine }),
        id().prop_map(|machine| Registration::Contested { machine }),
        Just(Registration::Left),
    ]
}

prop_compose! {
    fn manager()(
        raft_id: u64,
        addr in text(),
        leader: bool,
        reachability in value::<wire::raft_member_status::Reachability, _>(),
        lag: Option<u64>,
    ) -> ManagerStatus {
        ManagerStatus { raft_id, addr, leader, reachability, lag }
    }
}

prop_compose! {
    fn certificate()(
        role in value::<wire::NodeRole, _>(),
        csr: Vec<u8>,
        state in value::<wire::issuance_status::State, _>(),
        error in text(),
        chain: Vec<u8>,
        cn in text(),
    ) -> Certificate {
        Certificate { role, csr, state, error, chain, cn }
    }
}

prop_compose! {
    fn wireguard()(
        (address, peer, public_key) in any::<(Ipv4Addr, Ipv4Addr, Option<[u8; 32]>)>(),
        (local, port, is_relayed) in any::<(Option<IpAddr>, u16, bool)>(),
    ) -> Arc<WireguardNode> {
        let report = WireguardReport {
            public_key,
            local,
            problem: port.to_string(),
            relays: [peer].into(),
            detours: [(peer, is_relayed.then_some(Ipv4Addr::LOCALHOST))].into(),
            observed: local.map(|local| (peer, (local, port).into())).into_iter().collect(),
        };
        Arc::new(WireguardNode { address, report })
    }
}
