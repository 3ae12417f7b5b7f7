//! Programs act on an answer of Docker's API at once, and read fields that a person would overlook.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use e2e::engine_api::exchange;
use e2e::{Host, Lab};
use serde_json::{Value, json};

#[test]
fn containers_behave_as_sdks_expect() {
    let lab = Lab::with_own_folders("sdks and containers", 1);
    let host = lab.host(1);
    host.start();
    host.sh("docker pull $IMG").ok();

    the_exit_is_known_when_the_output_ends(host, &lab.web_image());
    the_host_s_network_has_its_names(host);
    a_mount_of_the_root_follows_the_host(host);
    a_macvlan_network_needs_no_addresses(host);
    a_port_without_bindings_is_published(host, &lab.web_image());
    only_the_chosen_kinds_are_measured(host);
    the_fields_of_newer_versions_are_present(host);

    let plain = "POST /volumes/create HTTP/1.0\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\n{}";
    let answer = std::io::read_to_string(host.send_to_api(plain)).unwrap();
    assert!(answer.contains(" 400 ") && answer.contains("Content-Type header"), "{answer}");
}

fn the_exit_is_known_when_the_output_ends(host: &Host, image: &str) {
    // The output ends well before the process does.
    let config =
        json!({ "Image": image, "Cmd": ["sh", "-c", "sleep 0.2; exec >&- 2>&-; sleep 0.3; exit 3"] });
    assert_eq!(host.request("POST /containers/create?name=failing", &config.to_string()).0, 201);

    for stream in [
        "POST /containers/failing/attach?stream=1&stdout=1",
        "GET /containers/failing/logs?follow=1&stdout=1",
    ] {
        assert_eq!(host.request("POST /containers/failing/start", "").0, 204);
        exchange(&host.docker_socket(), stream, "");

        let state = &host.request("GET /containers/failing/json", "").1["State"];
        assert_eq!(json!([state["Status"], state["ExitCode"]]), json!(["exited", 3]), "{stream}");
    }
}

fn the_host_s_network_has_its_names(host: &Host) {
    // The lab's hosts have mount namespaces of their own, so the machine keeps its file.
    host.sh("echo '10.1.2.3 nas.lan' >/srv/hosts; mount --bind /srv/hosts /etc/hosts").ok();

    let hosts = host.sh("docker run --rm --network host --add-host db:10.4.5.6 $IMG cat /etc/hosts").ok();
    assert_eq!(hosts, "10.4.5.6\tdb\n10.1.2.3 nas.lan");
    assert!(!host.sh("docker run --rm $IMG cat /etc/hosts").ok().contains("nas.lan"));
    host.sh("umount /etc/hosts").ok();
}

fn a_mount_of_the_root_follows_the_host(host: &Host) {
    host.sh("mkdir /srv/disks; mount -t tmpfs none /srv/disks; mount --make-shared /srv/disks").ok();
    host.sh("docker run -d --name agent -v /:/host:ro $IMG sleep 1000").ok();

    host.sh("mkdir /srv/disks/new; mount -t tmpfs none /srv/disks/new; echo seen >/srv/disks/new/file").ok();

    assert_eq!(host.sh("docker exec agent cat /host/srv/disks/new/file").ok(), "seen");
    host.sh("docker rm --force agent; umount --recursive /srv/disks").ok();
}

fn a_macvlan_network_needs_no_addresses(host: &Host) {
    let network =
        json!({ "Name": "l2", "Driver": "macvlan", "EnableIPv4": false, "Options": { "parent": "eth0" } });
    assert_eq!(host.request("POST /networks/create", &network.to_string()).0, 201);

    let interface = host.sh("docker run --rm --network l2 $IMG ip address show eth0").ok();
    assert!(interface.contains("LOWER_UP") && !interface.contains("inet"), "{interface}");
    host.sh("docker network rm l2").ok();
}

fn a_port_without_bindings_is_published(host: &Host, image: &str) {
    let config = json!({ "Image": image, "HostConfig": { "PortBindings": { "80/tcp": [] } } });
    assert_eq!(host.request("POST /containers/create?name=web", &config.to_string()).0, 201);

    host.sh("docker start web; docker port web").prints("80/tcp -> 0.0.0.0:");
    host.sh("docker rm --force web").ok();
}

fn only_the_chosen_kinds_are_measured(host: &Host) {
    let (_, usage) = host.request("GET /system/df?type=volume&type=container", "");
    assert!(usage["Volumes"].is_array() && usage["Containers"][0].is_object(), "{usage}");
    assert_eq!(json!([usage["Images"], usage["LayersSize"]]), json!([null, 0]));

    assert_eq!(host.request("GET /system/df?type=network", "").0, 400);
}

fn the_fields_of_newer_versions_are_present(host: &Host) {
    assert_eq!(role(host), "inactive");
    assert_eq!(host.request("GET /info", "").1["FirewallBackend"]["Driver"], "nftables");

    let manifest = &host.request("GET /containers/failing/json", "").1["ImageManifestDescriptor"];
    assert!(manifest["size"].as_u64() > Some(0) && manifest["platform"]["os"] == "linux", "{manifest}");
    assert_eq!(&host.request("GET /containers/json?all=1", "").1[0]["ImageManifestDescriptor"], manifest);
}

fn role(host: &Host) -> String {
    let answer = exchange(&host.docker_socket(), "HEAD /_ping", "").to_lowercase();
    answer.lines().find_map(|line| line.strip_prefix("swarm: ")).unwrap_or_default().to_owned()
}

#[test]
fn a_swarm_behaves_as_sdks_expect() {
    let lab = Lab::new("sdks and a swarm", 2);
    for host in lab.hosts() {
        host.launch_with_env(&[("SWARMD_PLUGIN_PATH", &plugin_folder(host))]);
    }
    lab.form(1, "");
    let manager = lab.host(1);
    let worker = lab.host(2);
    assert_eq!([manager, worker].map(role), ["active/manager", "active/worker"]);

    a_prune_waits_for_the_tasks_of_a_removed_service(manager);
    info_is_served_while_the_role_changes(manager, worker);
    a_task_waits_for_its_volume_plugin(manager, worker);
}

fn plugin_folder(host: &Host) -> String {
    format!("{}/plugins", host.folder().display())
}

fn a_prune_waits_for_the_tasks_of_a_removed_service(host: &Host) {
    host.sh("docker network create --driver overlay spare").ok();
    host.sh("docker service create -d --name slow --network spare --stop-grace-period 1s $IMG sleep 1000")
        .ok();
    host.wait_running("slow", 1);
    assert_eq!(host.request("POST /networks/prune", "").1["NetworksDeleted"], json!([]));

    host.sh("docker service rm slow").ok();

    assert_eq!(host.request("POST /networks/prune", "").1["NetworksDeleted"], json!(["spare"]));
}

fn info_is_served_while_the_role_changes(manager: &Host, other: &Host) {
    let is_done = AtomicBool::new(false);
    let failures = || {
        let answers = std::iter::repeat_with(|| other.request("GET /info", ""));
        let answers = answers.take_while(|_| !is_done.load(Ordering::Relaxed));
        answers.filter(|(status, _)| *status != 200).collect::<Vec<(u16, Value)>>()
    };
    let change_roles = || {
        manager.sh("swarmctl node promote h2").ok();
        other.wait_output("swarmctl node ls", "Reachable");
        manager.sh("swarmctl node demote h2").ok();
        other.wait_output("swarmctl node ls", "not a swarm manager");
    };

    thread::scope(|scope| {
        let polling = scope.spawn(failures);
        let changed = scope.spawn(change_roles).join();
        is_done.store(true, Ordering::Relaxed);

        changed.unwrap();
        assert_eq!(polling.join().unwrap(), []);
    });
}

/// Stops the worker's daemon.
fn a_task_waits_for_its_volume_plugin(manager: &Host, worker: &Host) {
    manager
        .sh("docker service create -d --name db --mount type=volume,target=/v,volume-driver=shelf $IMG")
        .ok();
    let tasks = "docker service ps --no-trunc --format {{.Node}}:{{.CurrentState}}:{{.Error}} db";
    manager.wait_output(tasks, "missing volume plugin shelf on 2 nodes");

    // The plugin is installed, but does not run yet.
    let folder = plugin_folder(worker);
    worker.sh(&format!("mkdir {folder}; echo unix://{folder}/socket >{folder}/shelf.spec")).ok();
    manager.wait_output(tasks, "h2:");
    manager.wait_output(tasks, "Preparing");

    assert!(worker.terminate().success());
    assert!(!worker.read_log().contains("panicked"));
}
