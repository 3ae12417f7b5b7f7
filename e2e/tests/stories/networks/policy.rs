//! Network policy, as tasks meet it. The stories act as root in the tasks' namespaces, like a task with `NET_ADMIN`.

mod flushes;

use std::io::{Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream, UdpSocket};

use e2e::{Lab, TIMEOUT, TaskProcess, wait};

use super::tasks::{SILENCE, addresses, bind, create, metrics, observed_swarm, wait_until};

fn connects(from: TaskProcess, to: IpAddr, port: u16) -> bool {
    from.in_netns(|| TcpStream::connect_timeout(&(to, port).into(), SILENCE)).is_ok()
}

fn arrives(from: &UdpSocket, to: &UdpSocket, bytes: usize) -> bool {
    from.send_to(&vec![0; bytes], to.local_addr().unwrap()).unwrap();
    to.recv(&mut [0]).is_ok()
}

/// Returns whether `network flows` has a row that begins with `row`, and counts something in `column`.
fn has_counted(lab: &Lab, network: &str, row: &str, column: &str) -> bool {
    let format = "{{.From}} {{.To}} {{.Port}} {{.COLUMN}}".replace("COLUMN", column);
    let rows = lab.host(1).sh(&format!("swarmctl network flows --format '{format}' {network}")).ok();
    rows.lines().any(|line| line.starts_with(row) && !line.ends_with(" 0"))
}

#[test]
fn rules_are_learned_tried_and_enforced() {
    let lab = Lab::swarm("policy", 1, 1);
    let h1 = lab.host(1);
    h1.sh("swarmctl network create -d overlay --ipv6 back").ok();
    let db = create(&lab, "db", "h2", "--network back -p 8080:80");
    let [api, near, far] = [("api", "h1"), ("near", "h2"), ("far", "h1")]
        .map(|(name, node)| create(&lab, name, node, "--network back"));
    let (to_db, to_far) = (addresses(db), addresses(far));
    wait_until("api to reach db", || connects(api, to_db[0], 80));
    let mut outgoing = wait("far", TIMEOUT, || db.in_netns(|| TcpStream::connect((to_far[0], 80))));
    h1.sh("swarmctl network policy suggest back")
        .prints("--allow-from none api\nswarmctl service update --allow-from api:80 db\n");

    h1.sh("swarmctl service update -d --allow-from api:80 --policy-mode audit db").ok();
    wait_until("a report", || {
        connects(far, to_db[0], 80) && has_counted(&lab, "back", "far db 80/tcp", "WouldDrop")
    });
    h1.sh("swarmctl service update -d --policy-mode enforce db").ok();
    wait_until("a drop", || {
        !connects(far, to_db[0], 80) && has_counted(&lab, "back", "far db 80/tcp", "Dropped")
    });
    let _other_port = db.in_netns(|| TcpListener::bind("[::]:81")).unwrap();
    for (own, other) in to_db.iter().copied().zip(to_far) {
        wait_until("allowed connections", || connects(api, own, 80) && connects(db, other, 80));
        assert!(!connects(api, own, 81) && !connects(near, own, 80));
        let (client, server) = (bind(db, own, 0), bind(far, other, 53));
        assert!(!arrives(&server, &client, 1));
        wait_until("a reply in fragments", || {
            arrives(&client, &server, 1) && arrives(&server, &client, 4000)
        });
    }
    outgoing.set_read_timeout(Some(TIMEOUT)).unwrap();
    outgoing.write_all(b"GET / HTTP/1.0\r\n\r\n").unwrap();
    outgoing.read_exact(&mut [0]).unwrap();
    lab.bridge_sh(&format!("curl -fsm 9 --noproxy '*' {}:8080", h1.addr())).ok();
    h1.sh("swarmctl network trace api db:80").prints("allowed by --allow-from api:80 of db");
    h1.sh("swarmctl network trace far db:80 2>&1 || true").prints("--allow-from-add far:80 db");

    h1.sh("docker service create -d --name idle --replicas 0 $IMG
         docker service update -d --label-add swarmd.allow-egress=none idle
         docker service inspect --format '{{.Spec.Labels}}' idle
         docker service rm idle")
        .prints("swarmd.allow-egress:none");

    // A daemon that was away catches up.
    h1.sh("docker service update -d --label-rm swarmd.allow-from db").ok();
    wait_until("db to be open", || connects(far, to_db[0], 80));
    lab.host(2).terminate();
    h1.sh("swarmctl network policy default back deny").ok();
    lab.host(2).start();
    wait_until("the default", || {
        !connects(api, to_db[0], 80) && has_counted(&lab, "back", "api db 80/tcp", "Dropped")
    });
    h1.sh("swarmctl service update -d --allow-from stack=shop:80 db").ok();
    let newcomer = create(&lab, "new", "h1", "--network back --label com.docker.stack.namespace=shop");
    assert!(!connects(api, addresses(newcomer)[0], 80));
    wait_until("the stack's rule", || connects(newcomer, to_db[0], 80));

    h1.sh("swarmctl service update --allow-from api:http db").fails("one port or range");
    h1.sh("swarmctl service update --allow-egress api db").fails("--allow-egress");
    h1.sh("swarmctl service create --network host --allow-from api $IMG").fails("its own network");
}

#[test]
fn neither_a_forged_nor_a_reused_address_has_rights() {
    let lab = Lab::swarm("policy and addresses", 1, 1);
    lab.expect_repairs();
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.create_network("back", "10.0.9.0/24");
    let (trusted, with_trusted) =
        (IpAddr::from([10, 0, 9, 99]), "--network name=back,ip=10.0.9.99 --stop-grace-period 0s");
    let db = create(&lab, "db", "h2", "--network back --allow-from api:53/udp");
    let (api, forger) =
        (create(&lab, "api", "h1", with_trusted), create(&lab, "forger", "h1", "--network back"));
    let server = bind(db, addresses(db)[0], 53);
    wait_until("api to reach db", || arrives(&bind(api, trusted, 0), &server, 1));
    assert!(has_counted(&lab, "back", "api db 53/udp", "Connections"));

    assert!(!arrives(&bind(forger, addresses(forger)[0], 0), &server, 1));
    forger.net("ip", &["address", "add", "10.0.9.99/32", "dev", "eth0"]).ok();
    assert!(!arrives(&bind(forger, trusted, 0), &server, 1));
    forger.net("ip", &["address", "delete", "10.0.9.99/32", "dev", "eth0"]).ok();

    // The node of db does not learn that api has gone.
    h2.kill();
    h2.sh("nft flush ruleset").ok();
    wait_until("api to reach db still", || arrives(&bind(api, trusted, 0), &server, 1));
    h1.sh("swarmctl service rm api").ok();
    wait_until("api to end", || {
        h1.all_tasks().iter().all(|task| !task.addresses.iter().any(|it| *it == trusted))
    });
    let heir = create(&lab, "heir", "h1", with_trusted);
    assert!(!arrives(&bind(heir, trusted, 0), &server, 1));
    h2.start();
    h1.wait_nodes(2);
    wait_until("the drop to be counted", || has_counted(&lab, "back", "", "Dropped"));
}

#[test]
fn egress_is_limited_even_without_the_firewall() {
    let lab = observed_swarm("egress policy", 1);
    lab.expect_repairs();
    let (h1, registry) = (lab.host(1), IpAddr::from([192, 168, 77, 1]));
    let node = IpAddr::from(h1.addr());
    h1.create_network("back", "10.0.9.0/24");
    let limited =
        create(&lab, "limited", "h1", "--network back -p 8080:80 --allow-egress 192.168.77.0/24:5000");
    assert!(!connects(limited, node, 2377));
    let [free, tried] = [("free", ""), ("tried", "--allow-egress none --egress-mode audit")]
        .map(|(name, flags)| create(&lab, name, "h1", flags));
    let works =
        || connects(limited, registry, 5000) && connects(free, node, 2377) && connects(tried, node, 2377);
    wait_until("allowed connections", works);
    lab.bridge_sh(&format!("curl -fsm 9 --noproxy '*' {node}:8080")).ok();
    assert_eq!(limited.lookup("limited").records.len(), 1);
    assert!(has_counted(&lab, "--egress", &format!("limited {node} 2377/tcp"), "Dropped"));
    assert!(has_counted(&lab, "--egress", &format!("tried {node} 2377/tcp"), "WouldDrop"));
    metrics(lab.host(1)).prints(r#"source="limited""#);
    h1.sh(&format!("swarmctl network trace limited {node}:2377 2>&1 || true")).prints("--allow-egress-add");

    h1.freeze();
    h1.sh("nft flush ruleset").ok();
    assert!(!connects(limited, node, 2377));
    h1.resume();
    wait_until("the repair", works);
    assert!(!connects(limited, node, 2377));

    h1.sh("swarmctl service rm limited tried").ok();
    wait_until("the table to go", || {
        !h1.sh("nft list tables").ok().contains("swarmd_egress") && connects(free, node, 2377)
    });
}

#[test]
fn a_task_cannot_send_vxlan_frames_to_a_node() {
    let lab = Lab::swarm("policy forged frames", 1, 0);
    let from = bind(create(&lab, "web", "h1", ""), [0; 4].into(), 0);
    let node = lab.host(1).bind_udp((&lab.host(1).addr().to_string(), 0));
    node.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut frame = vec![8, 0, 0, 0, 0, 0x10, 1, 0, 0x02, 0x42, 10, 0, 9, 2];
    frame.resize(64, 0);
    let from_mesh_host = [&frame[..8], &[0xff; 6], &[0x02, 0x42, 169, 254], &frame[18..]].concat();
    for datagram in [&frame[..], &from_mesh_host, b"ordinary"] {
        from.send_to(datagram, node.local_addr().unwrap()).unwrap();
    }
    assert_eq!(node.recv(&mut frame).unwrap(), "ordinary".len());
}

const STACK: &str = r#"
services:
  api: { image: "${IMG}" }
  web: { image: "${IMG}" }
  db:
    image: ${IMG}
    deploy:
      labels: { swarmd.allow-from: "api:80, WEB:53/udp", swarmd.allow-egress: none }
networks:
  default:
    driver_opts: { policy: deny, multicast: "true" }
"#;

#[test]
fn a_stack_file_names_its_own_services() {
    let lab = Lab::swarm("policy in a stack", 1, 0);
    let host = lab.host(1);
    std::fs::write(lab.folder().join("compose.yaml"), STACK).unwrap();
    host.sh("swarmctl stack deploy -c compose.yaml shop").ok();
    host.sh("docker service inspect shop_db").prints("shop_api:80 shop_web:53/udp");
    host.sh("swarmctl network trace shop_api 239.1.2.3").prints("shop_default carries");
    let [api, web, db] =
        ["shop_api", "shop_web", "shop_db"].map(|name| lab.enter(&host.wait_running(name, 1)[0]));
    wait_until("api to reach db", || connects(api, addresses(db)[0], 80));
    assert!(!connects(web, addresses(db)[0], 80) && !connects(web, addresses(api)[0], 80));
    assert!(!connects(db, host.addr().into(), 2377));
}

#[test]
fn a_broadcast_from_another_node_needs_a_tag() {
    let lab = Lab::swarm("policy and broadcasts", 1, 1);
    lab.host(1).sh("swarmctl network create -d overlay --opt multicast --opt policy=audit lan").ok();
    let [server, client] =
        [("server", "h1"), ("client", "h2")].map(|(name, node)| create(&lab, name, node, "--network lan"));
    let [to, from] = [server, client].map(|task| bind(task, [0; 4].into(), 53));
    from.set_broadcast(true).unwrap();
    let arrives = || from.send_to(&[0], "255.255.255.255:53").and_then(|_| to.recv(&mut [0])).is_ok();
    wait_until("a broadcast", arrives);
    while to.recv(&mut [0]).is_ok() {}

    // The client's node now sends what a forger would.
    lab.expect_repairs();
    let h2 = lab.host(2);
    h2.kill();
    let network = format!("nsenter --net=$(echo {}/netns/n-*)", h2.exec_root().display());
    h2.sh(&format!("{network} nft flush ruleset")).ok();
    assert!(!arrives());
    h2.start();
    wait_until("the repair", arrives);
}
