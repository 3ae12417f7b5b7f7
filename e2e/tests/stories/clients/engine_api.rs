//! People drive a swarm with Docker's own client, and programs with its API.

use std::io::Read;
use std::thread;

use e2e::engine_api::clients;
use e2e::{Host, Lab, TIMEOUT, open_files, wait};
use serde_json::{Value, json};

#[test]
fn dockers_clients_run_a_swarm() {
    let lab = Lab::new("docker's clients", 2);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    let (clients, [h1, h2]) = (clients(), [1, 2].map(|number| lab.host(number)));
    let (one, other) = (&clients[0], &clients[clients.len() - 1]);

    assert!(h1.sh_with(one, "docker node ls").refused().contains("This node is not a swarm manager"));
    let said = h1.sh_with(one, &format!("docker swarm init --advertise-addr {}", h1.addr())).ok();
    let join = said.lines().map(str::trim).find(|line| line.starts_with("docker ")).unwrap();
    assert_eq!(h2.sh_with(other, join).ok().trim(), "This node joined a swarm as a worker.");
    h1.wait_nodes(2);

    // This comes first: a node can change after a service is removed, and Docker's client does not repeat an update.
    for client in &clients {
        the_swarm_and_its_nodes_are_changed(&lab, client);
    }
    thread::scope(|scope| {
        for (number, client) in clients.iter().enumerate() {
            let lab = &lab;
            scope.spawn(move || a_service_is_created_updated_and_removed(lab, client, number));
            scope.spawn(move || a_stack_is_deployed_twice_and_removed(lab, client, number));
        }
    });

    h2.sh_with(one, "docker swarm leave").ok();
    h1.sh_with(one, "docker node rm --force h2").ok();
    assert!(h1.sh_with(one, "docker swarm leave").refused().contains("--force"));
}

fn a_service_is_created_updated_and_removed(lab: &Lab, client: &str, number: usize) {
    let (h1, web, port) = (lab.host(1), format!("web{number}"), 8080 + number);
    h1.sh_with(
        client,
        &format!("docker network create --driver overlay --subnet 10.0.{}.0/24 net{number}", 9 + number),
    )
    .ok();
    let said = h1
        .sh_with(
            client,
            &format!(
                "docker service create --name {web} --replicas 2 --network net{number} -p {port}:80 \
                 --update-monitor 1s --stop-grace-period 0s $IMG \
                 sh -c 'echo hello; exec serve'"
            ),
        )
        .ok();
    assert!(said.contains("converged"), "{said}");
    let listed = h1
        .sh_with(
            client,
            &format!("docker service ls --filter name={web} --format {{{{.Replicas}}}},{{{{.Ports}}}}"),
        )
        .ok();
    assert_eq!(listed, format!("2/2,*:{port}->80/tcp"));
    let on_worker = lab.host(2).request(&format!("GET /networks/net{number}"), "").1;
    assert!(on_worker["Containers"].as_object().is_some_and(|tasks| !tasks.is_empty()), "{on_worker}");
    wait("the page", TIMEOUT, || {
        let page = lab.bridge_sh(&format!("timeout 2 busybox wget -qO- http://{}:{port}/", h1.addr()));
        if page.succeeded() { Ok(()) } else { Err(page) }
    });
    wait("a line of each task", TIMEOUT, || {
        let logs = h1.sh_with(client, &format!("docker service logs --timestamps --tail 5 {web}")).ok();
        let has_line = |slot| {
            logs.lines().any(|line| line.contains(&format!("{web}.{slot}.")) && line.ends_with("| hello"))
        };
        if has_line(1) && has_line(2) { Ok(()) } else { Err(logs) }
    });
    assert!(
        h1.sh_with(client, &format!("docker network inspect net{number}"))
            .ok()
            .contains(&format!("{web}.2."))
    );

    // Neither client replaces tasks that the other has made, and Docker's keeps what it does not know.
    let tasks = || h1.sh_with(client, &format!("docker service ps --quiet {web}")).ok();
    let before = tasks();
    h1.sh(&format!(
        "swarmctl service update -d \
         --publish-add published={port},target=80,allow=192.0.2.0/24 {web}"
    ))
    .ok();
    h1.sh_with(client, &format!("docker service update --label-add tier=front {web}")).ok();
    assert_eq!(tasks(), before);
    assert_eq!(h1.inspect("service", &web)["Endpoint"]["Ports"][0]["Allow"], json!(["192.0.2.0/24"]));

    let environment = || h1.inspect("service", &web)["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"].take();
    h1.sh_with(client, &format!("docker service update --env-add A=1 --update-parallelism 0 {web}")).ok();
    assert_eq!(environment(), json!(["A=1"]));
    h1.sh_with(client, &format!("docker service rollback --detach {web}")).ok();
    assert_eq!(environment(), Value::Null);
    assert!(h1.sh_with(client, &format!("docker network rm net{number}")).stderr.contains(&web));
    h1.sh_with(client, &format!("docker service rm {web}")).ok();
}

fn a_stack_is_deployed_twice_and_removed(lab: &Lab, client: &str, number: usize) {
    let (h1, stack, file) =
        (lab.host(1), format!("shop{number}"), lab.folder().join(format!("{number}.yml")));
    let service =
        json!({ "image": lab.web_image(), "stop_grace_period": "0s", "deploy": { "mode": "global" } });
    std::fs::write(&file, json!({ "version": "3.8", "services": { "web": service } }).to_string()).unwrap();
    let deploy = format!("docker stack deploy --compose-file {} {stack}", file.display());
    h1.sh_with(client, &deploy).ok();
    let name = format!("{stack}_web");
    h1.wait_running(&name, 2);
    let template = || h1.inspect("service", &name)["Spec"]["TaskTemplate"].take();
    let before = template();
    h1.sh_with(client, &deploy).ok();
    assert_eq!(template(), before);
    assert_eq!(h1.sh_with(client, &format!("docker stack ps --quiet {stack}")).ok().lines().count(), 2);
    assert_eq!(
        h1.sh_with(client, &format!("docker stack services --format {{{{.Replicas}}}} {stack}")).ok(),
        "2/2"
    );
    h1.sh_with(client, &format!("docker stack rm {stack}")).ok();
    wait("the network of the stack to go", TIMEOUT, || {
        let networks = h1.sh_with(client, &format!("docker network ls --quiet --filter name=^{stack}_")).ok();
        if networks.is_empty() { Ok(()) } else { Err(networks) }
    });
}

fn the_swarm_and_its_nodes_are_changed(lab: &Lab, client: &str) {
    let h1 = lab.host(1);
    assert!(
        h1.sh_with(client, "docker version").ok().contains("swarmd")
            && h1.sh_with(client, "docker info").ok().contains("Is Manager: true")
    );
    h1.sh_with(client, "docker node update --label-add disk=ssd --availability pause h2").ok();
    assert_eq!(
        h1.sh_with(
            client,
            "docker node ls --filter node.label=disk=ssd --format {{.Hostname}},{{.Availability}}"
        )
        .ok(),
        "h2,Pause"
    );
    h1.sh_with(client, "docker node update --availability active h2").ok();
    assert!(h1.sh_with(client, "docker node inspect --pretty self").ok().contains("Issuer Public Key"));

    let before = h1.token("worker");
    let token = h1.sh_with(client, "docker swarm join-token --rotate --quiet worker").ok();
    assert!(token != before && token == h1.token("worker"));
    assert!(
        h1.sh_with(client, "docker swarm update --autolock --task-history-limit 2")
            .ok()
            .contains("SWMKEY-1-")
    );
    assert_eq!(
        h1.sh_with(client, "docker swarm unlock-key --quiet").ok(),
        h1.sh("swarmctl swarm unlock-key --quiet").ok().trim()
    );
    h1.sh_with(client, "docker swarm update --autolock=false").ok();
    assert!(
        h1.sh_with(client, "docker plugin enable x")
            .refused()
            .contains("POST /plugins/x/enable is not supported")
    );
}

pub fn wrong_requests_get_dockers_codes_and_name_the_cause(lab: &Lab) {
    let h1 = lab.host(1);
    let spec = |name: &str| {
        json!({ "Name": name, "Mode": { "Replicated": { "Replicas": 0 } }, "TaskTemplate": { "ContainerSpec": { "Image": "web" } } }).to_string()
    };
    assert_eq!(h1.request("POST /v1.24/services/create", &spec("api-codes")).0, 201);
    let mounts =
        format!(r#"{{"TaskTemplate":{{"ContainerSpec":{{"Mounts":[{}{{}}]}}}}}}"#, "{},".repeat(1_000_000));
    for (request, body, status, cause) in [
        ("GET /v1.99/services", "", 400, "Maximum supported API version is 1.50"),
        ("GET /v1.12/services", "", 400, "Minimum supported API version is 1.24"),
        ("GET /services/api-none", "", 404, "service api-none not found"),
        ("GET /services?filters={%22colour%22:[]}", "", 400, "invalid filter 'colour'"),
        ("GET /nothing", "", 404, "page not found"),
        ("POST /commit?container=api-none", "", 404, "No such container"),
        ("POST /services/create", "{", 400, "invalid JSON"),
        ("POST /services/create", &"[".repeat(100_000), 400, "recursion limit"),
        ("POST /services/create", r#"{"Labels":[]}"#, 400, "invalid Labels"),
        ("POST /services/create", &spec("api-codes"), 409, "already exists"),
        ("POST /services/create", &spec("API-Codes"), 409, "already exists"),
        ("POST /services/create", &spec("a b"), 400, "Name has the value"),
        ("POST /services/create", &spec(&"a".repeat(500_000)), 400, "bytes left out"),
        ("POST /services/create", &mounts, 400, "Mounts: at most 1000 entries"),
        ("POST /services/api-codes/update", &spec("api-codes"), 400, "invalid version"),
        ("POST /services/api-codes/update?version=1", &spec("api-codes"), 500, "update out of sequence"),
        ("POST /networks/create", r#"{"Name":"host","Driver":"overlay"}"#, 409, "already exists"),
        ("POST /swarm/init", "{}", 503, "This node is already part of a swarm"),
    ] {
        let (answered, json) = h1.request(request, body);
        assert!(
            answered == status && json["message"].as_str().unwrap().contains(cause),
            "{request}: {answered} {json}"
        );
    }
    let huge = h1.send_to_api("POST /services/create HTTP/1.0\r\nContent-Length: 5000000\r\n\r\n");
    assert!(std::io::read_to_string(huge).unwrap().contains("more than 4 MiB"));
    assert_eq!(h1.request("DELETE /services/api-codes", "").0, 200);
}

#[test]
fn clients_that_stall_or_vanish_hold_up_nobody_and_leave_nothing() {
    let lab = Lab::swarm("stalling clients", 1, 0);
    let h1 = lab.host(1);
    let chatty = "yes 0123456789012345678901234567890123456789 | head -n 100000; exec serve";
    h1.sh(&format!("swarmctl service create --detach --name chatty $IMG sh -c '{chatty}'")).ok();
    h1.wait_running("chatty", 1);
    assert_eq!(h1.request("GET /services", "").0, 200);

    let follow = |tail| {
        let mut reader = h1.send_to_api(&format!(
            "GET /services/chatty/logs?stdout=1&follow=1&tail={tail} HTTP/1.1\r\n\r\n"
        ));
        let mut status = [0; 12];
        reader.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        reader
    };
    // The first reader makes the daemon open what all of them share: both ends of a connection, and an instance of inotify.
    let before = open_files(h1.pid()) + 3;
    let readers = Vec::from_iter(["all", "all", "all"].into_iter().chain(["0"; 20]).map(follow));
    let slow = ["GET /serv", "POST /services/create HTTP/1.1\r\nContent-Length: 9\r\n\r\n{"];
    let slow = Vec::from_iter(slow.iter().cycle().take(200).map(|text| h1.send_to_api(text)));
    assert_eq!(h1.request("GET /tasks", "").1.as_array().unwrap().len(), 1);

    drop((readers, slow));
    wait("the daemon to close their connections", TIMEOUT, || {
        let now = open_files(h1.pid());
        if now <= before { Ok(()) } else { Err(format!("{now} open files instead of {before}")) }
    });
}
