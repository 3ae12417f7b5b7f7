//! Ports of the mesh. These stories share a lab, and each has ports of its own.

use socket2::{Domain, Socket, Type};

use super::*;

/// Creates a task whose web server is on the port `web`, and whose port 81 is published as the next one.
fn create_with_mirror(lab: &Lab, name: &str, web: u16, mirror: &str) -> TaskRow {
    let next = web + 1;
    let task = create(lab, name, &format!("-p {web}:80 -p {next}:81 -p {next}:81/udp"));
    start_mirror(lab.enter(&task), mirror);
    nodes(lab).iter().for_each(|node| _ = wait_page(outside(lab), at(node, web), &task));
    task
}

pub fn every_address_of_every_node_leads_to_the_task_which_sees_the_client(lab: &Lab) {
    create_with_mirror(lab, "everywhere", 8000, "[::]:81");
    for node in nodes(lab) {
        assert_all_addresses_answer(lab, node, 8001);
        addresses(lab.host(1)).into_iter().for_each(|to| assert_client_is_seen(node, (to, 8001).into()));
    }
    wait_text(lab.host(1), "swarmctl service ls", "*:8000-8001->80-81/tcp, *:8001->81/udp");
    // Administrators save and restore their firewalls like this.
    lab.host(1).sh("nft list ruleset | unshare --net nft -f -").ok();
}

pub fn a_task_is_the_client_of_its_own_port(lab: &Lab) {
    let task = lab.enter(&create_with_mirror(lab, "hairpin", 8010, "[::]:81"));
    for to in nodes(lab).iter().map(|node| at(node, 8011)) {
        for reflection in task.in_netns(|| [ask(&connect(to)), ask_udp(to, 1)]) {
            assert_eq!(reflection.seen.ip(), lab.host(2).addr(), "through {to}");
        }
    }
}

pub fn one_source_port_is_used_towards_all_nodes_and_again(lab: &Lab) {
    create_with_mirror(lab, "one-source", 8020, "[::]:81");
    let client = outside(lab);
    let open = |to: SocketAddr| {
        let socket = client.in_netns(|| Socket::new(Domain::IPV4, Type::STREAM, None)).unwrap();
        socket.set_reuse_address(true).unwrap();
        socket.bind(&at(client, 20_000).into()).unwrap();
        socket.connect_timeout(&to.into(), ANSWER).map(|()| TcpStream::from(socket))
    };
    for stream in Vec::from_iter(nodes(lab).iter().map(|node| open(at(node, 8021)).unwrap())) {
        assert_eq!(ask(&stream).seen.ip(), client.addr());
    }
    // The web server closes first, so the next connection meets its socket in the state TIME-WAIT.
    for _ in 0..3 {
        let mut stream = wait("the port to be free", ANSWER, || open(at(lab.host(1), 8020)));
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").unwrap();
        let page = io::read_to_string(stream).unwrap();
        assert!(page.contains(&format!("client={}", client.addr())), "{page}");
    }
}

pub fn a_program_of_one_address_family_is_reached_in_the_other(lab: &Lab) {
    create_with_mirror(lab, "only-ipv4", 8030, "0.0.0.0:81");
    assert_client_is_seen(outside(lab), at(lab.host(1), 8031));
    for (client, to) in [(outside(lab), addresses(lab.host(1))[1]), (lab.host(3), Ipv6Addr::LOCALHOST.into())]
    {
        let to = SocketAddr::new(to, 8031);
        for reflection in client.in_netns(|| [ask(&connect(to)), ask_udp(to, 1)]) {
            assert_eq!(reflection.seen.ip().to_string(), "248.255.0.1", "through {to}");
        }
    }
}

pub fn ports_are_added_moved_and_removed_without_a_new_task(lab: &Lab) {
    let (h1, client) = (lab.host(1), outside(lab));
    let task = create_with_mirror(lab, "moving", 8040, "[::]:81");
    let open = client.in_netns(|| connect(at(h1, 8041)));
    let ports = || h1.inspect("service", "moving")["Endpoint"]["Ports"].clone();
    update(lab, "moving", "--update-order start-first --publish-add 80").ok();
    let chosen = ports()[3].clone();
    let number = u16::try_from(chosen["PublishedPort"].as_u64().unwrap()).unwrap();
    assert!((30_000..=32_767).contains(&number), "{chosen}");

    update(lab, "moving", "--publish-rm 8040:80 --publish-add 8042:80").ok();
    for node in nodes(lab) {
        wait_page(client, at(node, 8042), &task);
        wait_page(client, at(node, number), &task);
        wait_refused(client, at(node, 8040));
    }
    assert!(ports().as_array().unwrap().contains(&chosen), "{:#}", ports());
    let refusal = order(lab, "late", "-p 8042:80").refused();
    assert!(refusal.contains("port 8042/tcp is in use by service \"moving\""), "{refusal}");

    update(lab, "moving", "--publish-rm 80").ok();
    wait_refused(client, at(h1, 8042));
    wait_refused(client, at(h1, number));
    assert_eq!(ask(&open).seen.ip(), client.addr());
    assert_eq!(h1.tasks("moving").len(), 1);

    h1.sh("swarmctl service scale --detach moving=0").ok();
    wait_refused(client, at(h1, 8041));
}

pub fn a_port_is_restricted_to_addresses_and_clients(lab: &Lab) {
    let (h1, h3, client) = (lab.host(1), lab.host(3), outside(lab));
    let ports = format!("-p 127.0.0.1:8050:80 -p published=8051,target=80,allow={}", client.addr());
    let task = create(lab, "restricted", &ports);
    wait_page(h1, "127.0.0.1:8050".parse().unwrap(), &task);
    wait_refused(client, at(h1, 8050));
    wait_page(client, at(h1, 8051), &task);
    wait_dropped(h3, at(h1, 8051));
    wait_dropped(client, (addresses(h1)[1], 8051).into());
    wait_refused(h1, at(h1, 8051));
}

pub fn a_program_of_the_host_keeps_its_port(lab: &Lab) {
    let (h1, h3, client) = (lab.host(1), lab.host(3), outside(lab));
    let listen = || h3.in_netns(|| TcpListener::bind("0.0.0.0:8060").unwrap());
    let assert_reached = |program: &TcpListener, from: &Host| {
        let stream = from.in_netns(|| connect(at(h3, 8060)));
        program.set_nonblocking(true).unwrap();
        assert_eq!(wait("the connection", ANSWER, || program.accept()).1, stream.local_addr().unwrap());
    };
    let program = listen();
    let task = create(lab, "second", "-p 8060:80");
    wait_page(client, at(h1, 8060), &task);
    let warning = format!("(PID {}) on node h3, which keeps it", std::process::id());
    wait_text(h1, "swarmctl service ps second", &warning);
    wait_text(h3, "swarmctl info", &warning);
    assert_reached(&program, client);
    assert_reached(&program, h3);

    drop(program);
    wait_page(client, at(h3, 8060), &task);

    // A program of root gets the port back.
    let program = listen();
    wait("root's program to get the port", TIMEOUT, || {
        let _ = client.in_netns(|| get_within(SILENCE, at(h3, 8060), "/"));
        program.set_nonblocking(true).and_then(|()| program.accept())
    });
}

pub fn tasks_do_not_reach_each_other_over_the_mesh(lab: &Lab) {
    let [one, other] =
        [("one", 8070), ("other", 8072)].map(|(name, port)| create_with_mirror(lab, name, port, "[::]:81"));
    let shown = lab.enter(&other).net("ip", &["-4", "-brief", "address", "show", "ingress"]).ok();
    let address = shown.split_whitespace().last().unwrap().split('/').next().unwrap();
    let to: SocketAddr = format!("{address}:80").parse().unwrap();
    assert!(lab.enter(&one).in_netns(|| get_within(SILENCE, to, "/")).is_err());
    outside(lab).sh(&format!("ip route add {address} via {}", lab.host(1).addr())).ok();
    wait_dropped(outside(lab), to);
}

pub fn a_trace_follows_a_published_port(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("traced", "10.0.80.0/24");
    let ports = "-p 8080:80 -p 8081:81 -p published=8082,target=80,allow=192.0.2.1 -p mode=host,published=8083,target=80";
    wait_page(outside(lab), at(h1, 8080), &create(lab, "traced", &format!("--network traced {ports}")));
    for (port, text) in [
        (8080, "traced publishes port 8080 in the mesh, for its port 80"),
        (8080, "8080: connected"),
        (8081, "nobody listens on TCP port 81 of traced.1"),
        (8081, "the task listens on [::]:80"),
        (8082, "port 8082 does not allow 192.168.77.12"),
        (8083, "no task of traced is ready on h1"),
    ] {
        wait_text(h1, &format!("swarmctl network trace traced {}", at(h1, port)), text);
    }
    // The program takes both families on one socket, so no relay accepts the connection for it.
    wait_refused(outside(lab), at(h1, 8081));
}

pub fn a_program_listens_on_the_address_of_its_host_name(lab: &Lab) {
    let task = create(lab, "named", "-p 8090:81 -p 8090:81/udp -p 8091:80");
    wait_page(outside(lab), at(lab.host(1), 8091), &task);
    let address = lab.enter(&task).sh("hostname -i").ok();
    start_mirror(lab.enter(&task), &format!("{address}:81"));
    assert_client_is_seen(outside(lab), at(lab.host(1), 8090));
}

pub fn a_task_without_ipv6_refuses_its_clients_at_once(lab: &Lab) {
    let flags = "--sysctl net.ipv6.conf.all.disable_ipv6=1 -p 8100:80 -p mode=host,published=8101,target=80";
    let task = create(lab, "no-ipv6", flags);
    for (node, port) in [(lab.host(1), 8100), (lab.host(2), 8100), (lab.host(2), 8101)] {
        wait_page(outside(lab), at(node, port), &task);
        wait_refused(outside(lab), (addresses(node)[1], port).into());
    }
}
