use std::net::IpAddr;

use proto::network::connection::State as Tcp;
use proto::network::trace_step::State;
use proto::network::{Association, Clues, Connection, Device, Echo, Far, KeysSeen, Passage, Route, Table};

use super::*;

const ALL: Passage = Passage { request: true, full_request: true, reply: true, full_reply: true };

fn end(number: u8, task: &str, node: &str) -> End {
    End {
        task: format!("id-{task}"),
        name: task.into(),
        node_id: format!("id-{node}"),
        node: node.into(),
        address: IpAddr::from([10, 0, 9, number]),
        mac: [2, 0x42, 10, 0, 9, number],
        vtep: Some(IpAddr::from([192, 0, 2, number])),
        shares_vtep_with: None,
    }
}

fn device(name: &str, master: &str) -> Option<Device> {
    Some(Device { name: name.into(), up: true, mtu: 1450, master: master.into() })
}

/// The report of a node without problems about `own`, with `other` at the other end.
fn facts(own: &End, other: &End) -> Facts {
    let key = |outgoing, spi| Association { outgoing, spi, fingerprint: vec![spi as u8; 8] };
    let out = u32::from(own.mac[5]) * 1000;
    let back = u32::from(other.mac[5]) * 1000;
    Facts {
        index: 7,
        told: Some(Far {
            task_id: other.task.clone(),
            address: other.address.to_string(),
            mac: other.mac.to_vec(),
            vtep: other.vtep.unwrap().to_string(),
        }),
        told_backends: vec!["10.0.9.4".into()],
        subtracted_backends: Vec::new(),
        spare_backends: Vec::new(),
        interface: device("eth0", ""),
        port: device("v1", "br0"),
        bridge: device("br0", ""),
        tunnel: device("vx0", "br0"),
        vni: 4097,
        udp_port: 4789,
        local: own.vtep.unwrap().to_string(),
        advertised: String::new(),
        addressed: true,
        stationed: true,
        neighbour: other.mac.to_vec(),
        forwarding: other.vtep.unwrap().to_string(),
        table: Table::Present.into(),
        backends: vec!["10.0.9.4".into()],
        underlay: Some(Route { device: "eth0".into(), mtu: 1500, inner_bytes: 1450, ..Route::default() }),
        keys: Some(KeysSeen { sending: out, associations: vec![key(true, out), key(false, back)] }),
        listening: vec!["127.0.0.11:61053".into(), "0.0.0.0:80".into()],
        clues: None,
    }
}

fn captured(passage: Passage) -> HeardOf {
    HeardOf { task: Some(passage), tunnel: Some(passage), underlay: Some(passage), arrival_device: 2 }
}

/// Two tasks on two nodes of an encrypted network, through a service, and nothing wrong.
fn without_faults() -> Evidence {
    let (source, destination) = (end(3, "client.1", "h1"), end(4, "web.1", "h2"));
    let answered = || Some(Echo { answered: true, micros: 210, error: String::new() });
    let connected = || Some(Connection { state: Tcp::Connected.into(), error: String::new() });
    Evidence {
        near: Ok(facts(&source, &destination)),
        far: Ok(facts(&destination, &source)),
        network: "net".into(),
        vni: 4097,
        udp_port: 4789,
        encrypted: true,
        service: Some(Service {
            virtual_ip: IpAddr::from([10, 0, 9, 2]),
            ready: [(destination.address, destination.name.clone())].into(),
        }),
        port: Some(80),
        probed: Some(Ok(Probed {
            small: answered(),
            full: answered(),
            largest: 0,
            path_mtu: 1450,
            connection: connected(),
            virtual_echo: answered(),
            virtual_connection: connected(),
            heard: Some(captured(ALL)),
        })),
        captured: Some(Ok(captured(ALL))),
        source,
        destination,
    }
}

/// The first wrong step, with its fault.
fn first_fault(change: impl FnOnce(&mut Evidence)) -> String {
    let mut evidence = without_faults();
    change(&mut evidence);
    let steps = path(&evidence);
    first_wrong(&steps).map_or_else(String::new, |i| format!("{}: {}", steps[i].name, steps[i].fault))
}

fn near(evidence: &mut Evidence) -> &mut Facts {
    evidence.near.as_mut().unwrap()
}

fn far(evidence: &mut Evidence) -> &mut Facts {
    evidence.far.as_mut().unwrap()
}

fn probe(evidence: &mut Evidence) -> &mut Probed {
    evidence.probed.as_mut().unwrap().as_mut().unwrap()
}

#[test]
fn without_a_fault_every_step_is_ok() {
    let steps = path(&without_faults());
    let names: Vec<&str> = steps.iter().map(|step| step.name.as_str()).collect();
    let all = [
        "service",
        "nodes",
        "directory",
        "interface",
        "tunnel",
        "neighbour",
        "forwarding",
        "underlay",
        "key",
        "probe",
        "mtu",
        "port",
        "virtual address",
    ];
    assert_eq!(names, all);
    for step in &steps {
        assert_eq!(step.state(), State::Ok, "{step:?}");
    }
}

#[test]
fn for_two_tasks_on_one_node_the_tunnel_is_not_checked() {
    let mut evidence = without_faults();
    evidence.destination.node_id = evidence.source.node_id.clone();
    evidence.destination.vtep = evidence.source.vtep;
    near(&mut evidence).told.as_mut().unwrap().vtep = "192.0.2.3".into();
    (near(&mut evidence).forwarding, near(&mut evidence).neighbour) = (String::new(), vec![]);
    let steps = path(&evidence);
    assert_eq!(first_wrong(&steps), None, "{steps:#?}");
    assert!(
        steps.iter().all(|step| !["neighbour", "forwarding", "tunnel", "key"].contains(&step.name.as_str()))
    );
}

/// A change of the evidence, and the fault that must be named.
type Case = (fn(&mut Evidence), &'static str);

const LACKS: [Case; 26] = [
    (
        |e| e.far = Err("it did not answer within 5 s".into()),
        "nodes: node h2 does not answer for web.1: it did not answer within 5 s",
    ),
    (|e| near(e).set_table(Table::Absent), "service: client.1 on h1 has no table of service addresses"),
    (
        |e| near(e).set_table(Table::Strange),
        "service: the table of service addresses of client.1 on h1 was altered",
    ),
    (
        |e| near(e).set_table(Table::Without),
        "service: the service addresses of client.1 on h1 do not have 10.0.9.2",
    ),
    (
        |e| near(e).backends.clear(),
        "service: the table of service addresses of client.1 on h1 lacks 10.0.9.4 (web.1) behind 10.0.9.2",
    ),
    (
        |e| near(e).backends.push("10.0.9.9".into()),
        "service: the table of service addresses of client.1 on h1 has 10.0.9.9 (no ready task) behind 10.0.9.2",
    ),
    (|e| near(e).told_backends.clear(), "service: h1 has not yet received 10.0.9.4 (web.1) behind 10.0.9.2"),
    (|e| near(e).told = None, "directory: h1 has not received the entry of web.1 (10.0.9.4) yet"),
    (
        |e| far(e).told.as_mut().unwrap().vtep = "192.0.2.9".into(),
        "directory: h2 has an outdated entry of client.1, which is behind 192.0.2.3",
    ),
    (|e| far(e).interface = None, "interface: the interface of web.1 on h2 is missing"),
    (
        |e| near(e).interface.as_mut().unwrap().up = false,
        "interface: the interface of client.1 on h1, eth0, is down",
    ),
    (|e| far(e).port.as_mut().unwrap().up = false, "interface: the port of web.1 on h2, v1, is down"),
    (
        |e| far(e).port.as_mut().unwrap().master.clear(),
        "interface: the port v1 of web.1 on h2 is not in the network's bridge",
    ),
    (
        |e| far(e).addressed = false,
        "interface: the interface of web.1 on h2 lacks the task's address 10.0.9.4",
    ),
    (
        |e| far(e).stationed = false,
        "interface: the bridge on h2 does not forward 02:42:0a:00:09:04 to the port of web.1",
    ),
    (|e| near(e).tunnel = None, "tunnel: h1 has no VXLAN device for network net"),
    (
        |e| far(e).vni = 5000,
        "tunnel: h2 tunnels with VNI 5000 on UDP 4789, and the network has VNI 4097 on UDP 4789",
    ),
    (
        |e| far(e).local = "192.0.2.9".into(),
        "tunnel: h2 sends from 192.0.2.9, but the other nodes send to 192.0.2.4",
    ),
    (
        |e| far(e).neighbour.clear(),
        "neighbour: h2 has no neighbour (ARP) entry for 10.0.9.3 (client.1 on h1)",
    ),
    (
        |e| near(e).neighbour = vec![2; 6],
        "neighbour: h1 has another neighbour (ARP) entry for 10.0.9.4 than 02:42:0a:00:09:04",
    ),
    (
        |e| near(e).forwarding.clear(),
        "forwarding: h1 has no forwarding (FDB) entry for 02:42:0a:00:09:04 (web.1 on h2, 192.0.2.4)",
    ),
    (
        |e| near(e).forwarding = "192.0.2.9".into(),
        "forwarding: h1 forwards 02:42:0a:00:09:04 (web.1) to 192.0.2.9 instead of 192.0.2.4",
    ),
    (
        |e| near(e).underlay.as_mut().unwrap().error = "Network is unreachable".into(),
        "underlay: h1 has no route to 192.0.2.4 (h2): Network is unreachable",
    ),
    (|e| near(e).keys.as_mut().unwrap().sending = 0, "key: h1 has no key to encrypt packets to h2"),
    (
        |e| far(e).keys.as_mut().unwrap().associations.truncate(1),
        "key: h2 lacks the association 0x00000bb8 by which h1 sends to it",
    ),
    (
        |e| far(e).keys.as_mut().unwrap().associations[1].fingerprint[0] ^= 1,
        "key: h1 and h2 have different keys for 0x00000bb8: the receiver cannot decrypt the packets",
    ),
];

#[test]
fn each_fault_of_a_node_is_named() {
    for (change, expected) in LACKS {
        assert_eq!(first_fault(change), expected);
    }
}

/// Packets are captured at the first `places` of the twelve places on their way.
fn lost_after(places: usize) -> impl FnOnce(&mut Evidence) {
    move |evidence| {
        let passage = |request: usize, reply: usize| {
            let (request, reply) = (request < places, reply < places);
            Some(Passage { request, reply, ..Passage::default() })
        };
        let near = HeardOf {
            task: passage(0, 11),
            tunnel: passage(1, 10),
            underlay: passage(2, 9),
            arrival_device: 2,
        };
        let far = HeardOf {
            task: passage(5, 6),
            tunnel: passage(4, 7),
            underlay: passage(3, 8),
            arrival_device: 2,
        };
        let probed = probe(evidence);
        (probed.small, probed.full) = (Some(Echo::default()), Some(Echo::default()));
        probed.connection = Some(Connection { state: Tcp::Silent.into(), error: String::new() });
        probed.heard = Some(near);
        evidence.captured = Some(Ok(far));
        evidence.encrypted = false;
    }
}

#[test]
fn the_place_where_a_packet_was_lost_is_named() {
    let expected = [
        "the packet did not leave client.1 on h1: it was dropped there",
        "it left client.1 and did not reach the VXLAN device on h1",
        "h1 does not send it",
        "it left h1 (192.0.2.3) and never arrived at h2 (192.0.2.4): UDP 4789 is dropped on the way",
        "it arrived at h2 and not at its VXLAN device",
        "it reached the VXLAN device on h2 and not web.1",
        "it reached web.1 on h2, which did not answer",
        "the answer left web.1 and did not reach the VXLAN device on h2",
        "h2 does not send it",
        "the answer is lost: it left h2 (192.0.2.4) and never arrived at h1 (192.0.2.3): UDP 4789 is dropped on the way",
        "the answer is lost: it arrived at h1 and not at its VXLAN device",
        "the answer reached the VXLAN device on h1 and not client.1",
        "the answer of web.1 came back to client.1 on h1 and was not let in",
    ];
    for (places, expected) in expected.iter().enumerate() {
        assert_eq!(first_fault(lost_after(places)), format!("probe: {expected}"), "after {places} places");
    }
}

#[test]
fn without_a_clue_the_cause_of_a_loss_is_unknown() {
    for places in 0..=12 {
        let mut evidence = without_faults();
        lost_after(places)(&mut evidence);

        let step = probe::small(&evidence);
        assert!(step.remedy.starts_with("the cause is unknown"), "{step:?}");
    }
}

fn clues(facts: &mut Facts) -> &mut Clues {
    facts.clues.get_or_insert_default()
}

fn task_route(facts: &mut Facts) -> &mut Route {
    clues(facts).task_route.insert(Route { device: "eth0".into(), ..Route::default() })
}

#[test]
fn a_cause_is_named_if_it_was_observed_where_the_packet_was_lost() {
    let assert_ends = |places, change: fn(&mut Evidence), expected: &str| {
        let fault = first_fault(|evidence| {
            lost_after(places)(evidence);
            change(evidence);
        });
        assert!(fault.ends_with(expected), "{fault}");
    };

    assert_ends(0, |e| task_route(near(e)).error = "no".into(), "has no route to 10.0.9.4: no");
    assert_ends(1, |e| task_route(near(e)).device = "eth1".into(), "through eth1 instead of eth0");
    assert_ends(6, |e| task_route(far(e)).via = "10.0.9.7".into(), "via the gateway 10.0.9.7");
    assert_ends(2, |e| clues(near(e)).task_neighbour = vec![2; 6], "not 02:42:0a:00:09:04");
    assert_ends(8, |e| clues(far(e)).task_neighbour = vec![2; 6], "not 02:42:0a:00:09:03");
    assert_ends(2, |e| clues(near(e)).output_rule = "rule".into(), "UDP 4789 to 192.0.2.4 (rule)");
    assert_ends(8, |e| clues(far(e)).silent_next_hop = "192.0.2.1".into(), "does not answer ARP");
    assert_ends(3, |e| clues(near(e)).vtep_device = "eth1".into(), "tunnel address is on eth1");
    assert_ends(4, |e| clues(far(e)).input_rule = "rule".into(), "UDP 4789 from 192.0.2.3 (rule)");
    assert_ends(10, |e| clues(near(e)).rp_filter_device = "eth1".into(), "its route back uses eth0");

    // The packet has not come as far as these faults.
    assert_ends(3, |e| clues(far(e)).input_rule = "rule".into(), "is dropped on the way");
    assert_ends(3, |e| clues(far(e)).task_neighbour = vec![2; 6], "is dropped on the way");
}

#[test]
fn a_shared_tunnel_address_is_the_fault_if_the_probe_is_lost() {
    let share = |evidence: &mut Evidence| evidence.destination.shares_vtep_with = Some("h3".into());
    assert_eq!(first_fault(share), "");

    let fault = first_fault(|evidence| {
        share(evidence);
        lost_after(3)(evidence);
        near(evidence).neighbour.clear();
    });
    assert_eq!(fault, "nodes: nodes h2 and h3 have the same tunnel address 192.0.2.4");
}

#[test]
fn a_refusal_is_not_blamed_on_a_program_that_listens() {
    let fault = first_fault(|e| probe(e).connection.as_mut().unwrap().set_state(Tcp::Refused));
    assert_eq!(fault, "port: web.1 on h2 listens on TCP port 80, but the connection is refused");
}

#[test]
fn a_task_whose_port_answers_need_not_answer_echoes() {
    let no_echo = |evidence: &mut Evidence| {
        probe(evidence).small = Some(Echo::default());
        probe(evidence).full = Some(Echo::default());
        probe(evidence).virtual_echo = Some(Echo::default());
    };
    assert_eq!(first_fault(no_echo), "");
}

#[test]
fn if_full_packets_are_lost_the_fault_names_the_size_that_arrives() {
    let lost = |evidence: &mut Evidence| {
        probe(evidence).full = Some(Echo::default());
        probe(evidence).largest = 1352;
        evidence.captured = Some(Ok(captured(Passage { full_request: false, full_reply: false, ..ALL })));
    };
    assert_eq!(
        first_fault(lost),
        "mtu: full packets (1450 bytes) are lost on the way from h1 to h2, packets of 1352 bytes arrive: the underlay's MTU is smaller than its devices report"
    );
    let known = |evidence: &mut Evidence| {
        lost(evidence);
        let route = far(evidence).underlay.as_mut().unwrap();
        (route.mtu, route.inner_bytes) = (1400, 1350);
    };
    assert_eq!(
        first_fault(known),
        "mtu: full packets (1450 bytes) are lost: eth0 of h2 has an MTU of 1400 bytes, which takes packets of 1350 bytes"
    );
}

#[test]
fn for_a_closed_port_the_remedy_lists_the_open_ones() {
    let refused = |evidence: &mut Evidence| {
        probe(evidence).connection = Some(Connection { state: Tcp::Refused.into(), error: String::new() });
    };
    let remedy = |listening: &[&str]| {
        let mut evidence = without_faults();
        refused(&mut evidence);
        far(&mut evidence).listening = listening.iter().map(|text| (*text).to_owned()).collect();
        let steps = path(&evidence);
        let wrong = &steps[first_wrong(&steps).unwrap()];
        assert_eq!(wrong.fault, "nobody listens on TCP port 80 of web.1 on h2 (10.0.9.4:80)");
        wrong.remedy.clone()
    };
    assert_eq!(
        remedy(&["127.0.0.11:61053"]),
        "the task listens on no TCP port: see in `swarmctl service logs` whether it has started"
    );
    assert_eq!(
        remedy(&["127.0.0.11:61053", "0.0.0.0:8080"]),
        "the task listens on 0.0.0.0:8080: send the traffic there, or let the program listen on port 80"
    );
    assert_eq!(
        remedy(&["127.0.0.1:80"]),
        "it listens on 127.0.0.1:80 only: let it listen on 0.0.0.0 or the task's address"
    );
}

#[test]
fn a_virtual_address_that_fails_while_its_backend_works_is_named() {
    let fails = |evidence: &mut Evidence| {
        probe(evidence).virtual_connection =
            Some(Connection { state: Tcp::Silent.into(), error: String::new() });
    };
    assert_eq!(
        first_fault(fails),
        "virtual address: a connection to 10.0.9.2 does not arrive, though the backend is reached directly"
    );
}

#[test]
fn a_route_without_an_address_needs_a_dns_record() {
    let remedy = |kind| {
        let answer = Ok(Resolved { code: "NXDOMAIN".into(), ..Resolved::default() });
        name("h1", &Name { query: "shop.test".into(), kind, expected: vec![], answer }).remedy
    };
    assert!(remedy(NameKind::Route).starts_with("point the name at a node"));
    assert!(remedy(NameKind::Plain).starts_with("docs/reference/dns.md"));
}

#[test]
fn a_name_must_resolve_to_the_expected_address() {
    let fault = |code: &str, addresses: &[&str]| {
        let answer = Ok(Resolved {
            code: code.into(),
            addresses: addresses.iter().map(|text| (*text).to_owned()).collect(),
            known: code == "NOERROR",
            forwarded_to: vec!["192.0.2.53".into()],
        });
        let expected = vec![IpAddr::from([10, 0, 9, 2])];
        name("h1", &Name { query: "web".into(), kind: NameKind::Plain, expected, answer }).fault
    };
    assert_eq!(fault("NOERROR", &["10.0.9.2"]), "");
    assert_eq!(fault("NOERROR", &["10.0.9.3"]), "web resolves to 10.0.9.3 instead of 10.0.9.2");
    // A node leaves out a task that it cannot reach, and the cause lies on the path.
    assert_eq!(fault("NOERROR", &[]), "");
    assert_eq!(fault("", &[]), "the task's name server (127.0.0.11 on h1) does not reply");
    assert_eq!(
        fault("NXDOMAIN", &[]),
        "web has no address for the task: NXDOMAIN; it is in no network of the task; forwarded to 192.0.2.53"
    );
}

#[test]
fn only_evidence_makes_a_path_to_the_outside_wrong() {
    let echo = |answered, error: &str| Some(Echo { answered, micros: 210, error: error.into() });
    let states = |port: Option<u16>, small, connection: Option<Tcp>| {
        let connection = connection.map(|state| Connection { state: state.into(), error: String::new() });
        let probed = Ok(Probed { small, connection, ..Probed::default() });
        let address = IpAddr::from([192, 0, 2, 80]);
        let steps = outside(&ExternalProbe { node: "h1".into(), address, port, probed });
        steps.iter().map(TraceStep::state).collect::<Vec<_>>()
    };
    assert_eq!(states(None, echo(true, ""), None), [State::Ok]);
    assert_eq!(states(None, echo(false, ""), None), [State::Unknown], "it may only ignore echo requests");
    assert_eq!(states(None, echo(false, "Network is unreachable"), None), [State::Wrong]);
    assert_eq!(states(Some(443), echo(false, ""), Some(Tcp::Connected)), [State::Ok, State::Ok]);
    assert_eq!(states(Some(443), echo(true, ""), Some(Tcp::Refused)), [State::Ok, State::Wrong]);
    assert_eq!(states(Some(443), echo(false, ""), Some(Tcp::Silent)), [State::Unknown, State::Wrong]);
}
