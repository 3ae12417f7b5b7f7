//! Ports in host mode. These stories share a lab, and each has ports of its own.

use super::*;

pub fn a_port_leads_to_the_task_of_the_node(lab: &Lab) {
    let (h1, h2, client) = (lab.host(1), lab.host(2), outside(lab));
    let ports = [
        "published=9000,target=80",
        "published=9001,target=81",
        "published=9001,target=81,protocol=udp",
        "target=80",
    ];
    let first = create(lab, "edge", &ports.map(|port| format!("-p mode=host,{port}")).join(" "));
    start_mirror(lab.enter(&first), "[::]:81");
    wait_page(client, at(h2, 9000), &first);
    assert_all_addresses_answer(lab, h2, 9001);
    wait_refused(client, at(h1, 9000));
    let shown = h1.inspect("task", &first.id);
    let chosen = shown.pointer("/Status/PortStatus/Ports/3/PublishedPort").unwrap().as_u64().unwrap();
    wait_page(client, at(h2, chosen.try_into().unwrap()), &first);
    wait_text(h1, "swarmctl service ps edge", &format!("*:{chosen}->80/tcp"));

    let refusal = update(lab, "edge", "--update-order start-first --force").refused();
    assert!(refusal.contains("the old task keeps port 9000/tcp"), "{refusal}");

    let misspelled = "--no-resolve-image --image $IMG-misspelled --update-failure-action rollback";
    h1.sh(&format!("swarmctl service update {misspelled} edge")).fails("rolled back");
    wait_page(client, at(h2, 9000), &first);

    update(lab, "edge", "--force").ok();
    wait_page(client, at(h2, 9000), &h1.wait_running_without(&first, "edge", 1)[0]);
}

pub fn services_share_a_port_on_different_nodes_or_addresses(lab: &Lab) {
    let (h1, client) = (lab.host(1), outside(lab));
    let port = |host_ip| format!("-p mode=host,published=9010,target=80,host-ip={host_ip}");
    order(lab, "pair", &format!("--replicas 2 {}", port("192.168.77.0/24"))).ok();
    let mut tasks = h1.wait_running("pair", 2);
    let refusal = order(lab, "crowd", &format!("--replicas 4 {}", port("192.168.77.0/24"))).refused();
    assert!(refusal.contains("there is room for"), "{refusal}");
    order(lab, "single", &port("192.168.77.0/24")).ok();
    tasks.extend(h1.wait_running("single", 1));
    let local = create(lab, "local", &port("127.0.0.1"));
    for task in &tasks {
        wait_page(client, at(lab.host_named(&task.node), 9010), task);
    }
    wait_page(lab.host(2), "127.0.0.1:9010".parse().unwrap(), &local);

    create(lab, "astray", "-p mode=host,target=80,host-ip=198.51.100.0/24");
    let warning = "on node h2, which has no address that matches host-ip=198.51.100.0/24";
    wait_text(h1, "swarmctl service ps astray", warning);
    wait_text(h1, "swarmctl info", warning);
    assert_eq!(h1.sh("swarmctl service ps pair local").stderr, "");
    h1.sh("swarmctl service rm astray").ok();
}

pub fn a_task_is_rejected_if_a_program_has_its_port(lab: &Lab) {
    let _program = lab.host(2).in_netns(|| TcpListener::bind("0.0.0.0:9020").unwrap());
    order(lab, "rejected", "--constraint node.hostname==h2 -p mode=host,published=9020,target=80").ok();
    let named = format!("(PID {})", std::process::id());
    wait_text(lab.host(1), "swarmctl service ps --no-trunc rejected", &named);
}
