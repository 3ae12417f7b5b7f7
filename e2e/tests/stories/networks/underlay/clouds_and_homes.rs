//! Hosts as clouds and homes have them: behind 1:1 NAT, with a small MTU, with two networks, with addresses that change.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;

use e2e::{Host, Lab, LoopBack, TIMEOUT, netns, wait};

use super::{pids, wait_joined, web_on_each_host};
use crate::networks::tasks::{create, tunnel, wait_ping};

fn started(story: &str, hosts: u8) -> Lab {
    let lab = Lab::new(story, hosts);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    lab
}

/// Waits until `manager` has the node as a reachable manager at `address`.
#[track_caller]
fn wait_manager_at(manager: &Host, node: &str, address: &str) {
    wait(&format!("manager {node} to be at {address}"), TIMEOUT, || {
        let format =
            "{{.ManagerStatus.Addr}} {{.ManagerStatus.Reachability}} {{.Status.Addr}} {{.Status.State}}";
        let shown = manager.sh(&format!("swarmctl node inspect --format '{format}' {node}"));
        let expected = format!("{address}:2377 reachable {address} ready");
        if shown.stdout.trim() == expected { Ok(()) } else { Err(shown) }
    });
}

#[test]
fn a_swarm_works_between_machines_behind_nat() {
    let lab = started("machines behind nat", 3);
    let (h1, h2, h3) = (lab.host(1), lab.host(2), lab.host(3));
    let first = lab.put_behind_nat(h1, LoopBack::Dropped);
    let second = lab.put_behind_nat(h2, LoopBack::Works);
    lab.put_behind_nat(h3, LoopBack::Dropped);

    h1.sh(&format!("swarmctl swarm init --advertise-addr {first} --underlay plain")).ok();
    h2.sh(&format!("swarmctl swarm join --token {} --advertise-addr {second} {first}", h1.token("manager")))
        .ok();
    // The managers see from which public address this one comes.
    h3.sh(&format!("swarmctl swarm join --token {} {first}", h1.token("worker"))).ok();
    wait_manager_at(h2, "h1", "198.51.100.1");
    wait_manager_at(h1, "h2", "198.51.100.2");

    let tasks = web_on_each_host(&lab);
    let traced = h1.sh(&format!("swarmctl network trace {} web", tasks[0].id)).ok();
    assert!(traced.contains("behind NAT") && traced.ends_with("All is well."), "{traced}");

    h1.sh("swarmctl service create -d --name far --constraint node.hostname==h2 -p 8080:80 $IMG").ok();
    h1.wait_running("far", 1);
    wait("the mesh to lead from h1 to h2", TIMEOUT, || {
        let fetched = h3.sh(&format!("curl -sSf -m 5 --noproxy '*' http://{first}:8080/"));
        if fetched.succeeded() { Ok(()) } else { Err(fetched) }
    });
    for host in lab.hosts() {
        assert_eq!(host.warning("address"), None, "on {}", host.name());
    }
}

#[test]
fn a_public_address_needs_encryption_or_an_admins_choice() {
    let lab = started("a public address", 2);
    let h1 = lab.host(1);
    let h2 = lab.host(2);
    lab.add_second_network();
    h2.sh("ip address add 203.0.113.2/24 dev eth1").ok();
    h1.sh("ip route add 203.0.113.0/24 dev eth1").ok();

    h1.init("");
    let join = format!(
        "swarmctl swarm join --token {} --data-path-addr 203.0.113.2 {}",
        h1.token("worker"),
        h1.addr()
    );
    h2.sh(&join).fails("swarmctl swarm update --underlay wireguard");

    h1.sh("swarmctl swarm update --underlay plain").ok();
    h1.wait_nodes(2);
    h1.sh("swarmctl swarm update --task-history-limit 3; docker swarm update --task-history-limit 4").ok();
    web_on_each_host(&lab);
    assert!(!h1.sh("swarmctl status").stdout.contains("public address"));
}

#[test]
fn init_and_join_return_when_the_node_is_ready() {
    let lab = started("init and join return when ready", 2);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let update_at_once = |count: usize| {
        let (_, nodes) = h1.request("GET /nodes", "");
        assert_eq!(nodes.as_array().unwrap().len(), count);
        for node in nodes.as_array().unwrap() {
            assert!(
                node["Status"]["State"] == "ready" && node["Description"]["Hostname"].is_string(),
                "{node}"
            );
            let line = format!(
                "POST /nodes/{}/update?version={}",
                node["ID"].as_str().unwrap(),
                node["Version"]["Index"]
            );
            let (status, answer) = h1.request(&line, &node["Spec"].to_string());
            assert_eq!(status, 200, "{answer}");
        }
    };
    for _ in 0..5 {
        assert_eq!(h1.request("POST /swarm/init", r#"{"ListenAddr": "0.0.0.0:2377"}"#).0, 200);
        update_at_once(1);
        let token = h1.token("worker");
        let join = format!(
            r#"{{"ListenAddr": "0.0.0.0:2377", "RemoteAddrs": ["{}"], "JoinToken": "{token}"}}"#,
            h1.addr()
        );
        assert_eq!(h2.request("POST /swarm/join", &join).0, 200);
        update_at_once(2);
        h2.sh("swarmctl swarm leave").ok();
        h1.sh("swarmctl swarm leave --force").ok();
    }
}

#[test]
fn the_only_manager_carries_on_at_a_new_address() {
    let lab = Lab::swarm("the only manager moves", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let before = pids(&lab, &web_on_each_host(&lab));

    h1.change_address(111);
    wait_manager_at(h1, "h1", "192.168.77.111");
    assert!(h1.sh("swarmctl swarm join-token worker").ok().contains("192.168.77.111:2377"));
    // The worker tries the old address first. With this route, it need not wait for a timeout.
    h2.sh("ip route add unreachable 192.168.77.11").ok();
    h2.sh("swarmctl swarm change-addr --manager 192.168.77.111").ok();
    let tasks = h1.wait_running("web", 2);
    wait_joined(&lab, &tasks);
    assert_eq!(pids(&lab, &tasks), before, "a task was touched");

    // A restored virtual machine starts at another address.
    h2.sh("swarmctl swarm leave").ok();
    h1.sh("swarmctl node rm --force h2").ok();
    h1.kill();
    h1.change_address(121);
    h1.start();
    h1.sh("swarmctl service scale --detach web=3").ok();
    wait_manager_at(h1, "h1", "192.168.77.121");
    h1.wait_running("web", 3);
    h1.sh("swarmctl swarm init --force-new-cluster --advertise-addr eth0").ok();

    // The remedy for a lost record keeps the swarm.
    h1.kill();
    std::fs::remove_file(h1.data_root().join("node.json")).unwrap();
    h1.start();
    let refused = h1.sh("swarmctl service ls").refused();
    assert!(refused.contains("swarm change-addr") && !refused.contains("leave"), "{refused}");
    h1.sh("swarmctl swarm change-addr --advertise-addr eth0").ok();
    wait_joined(&lab, &h1.wait_running("web", 3));
}

#[test]
fn one_of_several_managers_gets_a_new_address() {
    let lab = Lab::swarm("one of several managers moves", 3, 0);
    let (h1, h2, h3) = (lab.host(1), lab.host(2), lab.host(3));

    // The leader sees its address change.
    h1.change_address(111);
    for manager in [h2, h3] {
        wait_manager_at(manager, "h1", "192.168.77.111");
    }

    // A manager that starts at another address may be a copy, so it waits for the operator.
    h2.kill();
    h2.change_address(112);
    h2.start();
    let warning = h2.warning("no longer has the address 192.168.77.12").unwrap();
    assert!(
        warning.contains("swarm change-addr --advertise-addr") && !warning.contains("leave"),
        "{warning}"
    );
    h2.sh("swarmctl swarm change-addr --advertise-addr eth0").ok();
    wait_manager_at(h3, "h2", "192.168.77.112");
    assert_eq!(h2.warning("no longer has"), None);
    h2.create_network("net", "10.0.9.0/24");
}

#[test]
fn tunnels_stay_on_the_given_network_and_port_when_their_address_changes() {
    let lab = started("two networks and a new address", 2);
    lab.add_second_network();
    let chain = "chain in { type filter hook input priority 0; iifname eth0 meta l4proto udp drop; }";
    for host in lab.hosts() {
        host.sh(&format!("nft 'table inet no_tunnels {{ {chain}; }}'")).ok();
    }

    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.init("--data-path-addr eth1 --data-path-port 7789");
    h2.sh(&format!(
        "swarmctl swarm join --token {} --data-path-addr 192.168.88.12 {}",
        h1.token("worker"),
        h1.addr()
    ))
    .ok();
    let tasks = web_on_each_host(&lab);
    let assert_tunnel_from = |address: &str| {
        let device = tunnel(&lab, h2, "net");
        assert!(device.contains(&format!("local {address} ")) && device.contains("dstport 7789"), "{device}");
    };
    assert_tunnel_from("192.168.88.12");

    h2.sh("ip address flush dev eth1 scope global").ok();
    let warning = wait("a warning", TIMEOUT, || {
        h2.warning("eth1 no longer has the address 192.168.88.12").ok_or("none")
    });
    assert!(
        warning.contains("change-addr --data-path-addr") && h2.read_log().contains("no longer has"),
        "{warning}"
    );

    h2.sh("ip address add 192.168.88.112/24 dev eth1").ok();
    wait("the new address to be known", TIMEOUT, || {
        let address =
            h1.inspect("node", "h2")["Description"]["Engine"]["Labels"]["swarm.data-path-addr"].take();
        if address == "192.168.88.112" { Ok(()) } else { Err(address) }
    });
    wait_joined(&lab, &tasks);
    assert_eq!(h2.warning("no longer has"), None);

    let refused = h2.sh("swarmctl swarm change-addr --data-path-addr 192.168.88.11").refused();
    assert!(refused.contains("was undone") && refused.contains("node h1 uses it"), "{refused}");
    assert!(refused.contains("check the advertised address"), "{refused}");
    wait_joined(&lab, &tasks);

    // A new task shows that the restarted daemon has applied its settings.
    h2.kill();
    h2.start();
    let new = create(&lab, "new", "h2", "--network net");
    wait_ping(new, tasks[0].addresses[0]);
    assert_tunnel_from("192.168.88.112");
}

/// Sends 300 kB from the router to a client in the namespace `client`.
fn download(lab: &Lab, client: &str) -> io::Result<()> {
    const BYTES: usize = 300_000;
    let server = netns::run_in(&lab.bridge_netns(), || TcpListener::bind("192.168.77.1:0"))?;
    let address: SocketAddr = server.local_addr()?;
    let mut stream = netns::run_in(client, || TcpStream::connect_timeout(&address, TIMEOUT))?;
    let (mut served, _) = server.accept()?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    served.set_write_timeout(Some(TIMEOUT))?;
    thread::scope(|scope| {
        scope.spawn(move || served.write_all(&vec![0; BYTES]));
        stream.read_exact(&mut vec![0; BYTES])
    })
}

#[test]
fn interfaces_follow_the_mtu_of_a_link_that_drops_large_packets() {
    let lab = Lab::swarm("a link with a small mtu", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.create_network("net", "10.0.9.0/24");
    h1.sh("swarmctl service create -d --name web --network net --constraint node.hostname==h2 \
        --publish mode=host,published=8080,target=80 $IMG")
        .ok();
    let task = lab.enter(&h1.wait_running("web", 1)[0]);
    h2.sh("swarmctl run --detach --name box $IMG").ok();
    let wait_mtus = |expected: &str| {
        wait(&format!("the MTUs {expected}"), TIMEOUT, || {
            let of_task = task.sh("cd /sys/class/net; cat eth0/mtu eth1/mtu published/mtu").ok();
            let of_container = h2.sh("swarmctl exec box cat /sys/class/net/eth0/mtu").ok();
            let mtus = format!("{of_task} {of_container}").replace('\n', " ");
            if mtus == expected { Ok(()) } else { Err(mtus) }
        });
    };
    wait_mtus("1450 1500 1500 1500");

    // The host does not know the limit of its link.
    lab.drop_large_packets(h2, 1400);
    let traced = h1.sh("swarmctl network trace web 192.168.77.1");
    assert!(!traced.succeeded() && traced.stderr.contains("--mtu 140"), "{traced}");

    h2.sh("ip link set eth0 mtu 1400").ok();
    wait_mtus("1350 1400 1400 1400");
    download(&lab, &task.netns()).unwrap();

    assert!(h2.terminate().success());
    h2.launch_with_more(&["--mtu", "1380"]);
    h2.wait_ready();
    wait_mtus("1330 1380 1380 1380");
    let warning = wait("a warning", TIMEOUT, || h1.warning("1380 on h2; 1500 on h1").ok_or("none"));
    assert!(warning.contains("--mtu 1380"), "{warning}");
}
