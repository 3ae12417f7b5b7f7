//! Programs that were written for Docker's daemon work with swarmd: two SDKs, a proxy, a monitoring system and two dashboards.

use std::thread;

use bollard::Docker;
use bollard::models::{ContainerCreateBody, ContainerStateStatusEnum};
use e2e::{Host, Lab, TIMEOUT, run, wait};
use futures_util::TryStreamExt;
use serde_json::{Value, json};

#[test]
fn docker_py_bollard_traefik_and_prometheus_work() {
    let lab = Lab::swarm("other clients", 1, 0);
    let (h1, image) = (lab.host(1), lab.web_image());
    h1.create_network("net", "10.0.9.0/24");
    let label = "traefik.http.services.web.loadbalancer.server.port=80";
    h1.sh(&format!("swarmctl service create --detach --name web --network net --label {label} {image}")).ok();
    let address = h1.wait_running("web", 1)[0].address("10.0.9.").to_string();
    let socket = h1.docker_socket().display().to_string();
    thread::scope(|scope| {
        scope.spawn(|| {
            run("/usr/bin/python3", &["-c", include_str!("other_clients.py"), &socket, &image]).ok()
        });
        scope.spawn(|| {
            tokio::runtime::Runtime::new().unwrap().block_on(bollard_reads_all_objects(&socket, &image));
        });
        scope.spawn(|| traefik_finds_the_task(h1, &socket, &address));
        scope.spawn(|| portainer_and_its_agent_find_their_fields(h1, &address));
        scope.spawn(|| swarmpit_creates_and_shows_a_service(h1, &image));
        scope.spawn(|| prometheus_finds_the_task(h1, &socket, &address));
    });
}

/// Its types are generated from the description of the API, so it refuses any answer that differs from that.
async fn bollard_reads_all_objects(socket: &str, image: &str) {
    let docker = Docker::connect_with_unix(socket, TIMEOUT.as_secs(), bollard::API_DEFAULT_VERSION).unwrap();
    let docker = docker.negotiate_version().await.unwrap();
    let cmd = Some(["echo", "hello"].map(String::from).into());
    let config = ContainerCreateBody { image: Some(image.to_owned()), cmd, ..Default::default() };
    let id = docker.create_container(None, config).await.unwrap().id;
    docker.start_container(&id, None).await.unwrap();
    let exits: Vec<_> = docker.wait_container(&id, None).try_collect().await.unwrap();
    assert_eq!(exits[0].status_code, 0);
    let state = docker.inspect_container(&id, None).await.unwrap().state.unwrap();
    assert_eq!(state.status, Some(ContainerStateStatusEnum::EXITED));
    docker.remove_container(&id, None).await.unwrap();

    assert!(!docker.list_containers(None).await.unwrap().is_empty(), "the task is listed");
    assert_eq!(docker.inspect_image(image).await.unwrap().os.as_deref(), Some("linux"));
    assert!(docker.list_networks(None).await.unwrap().len() >= 4);
    assert_eq!(docker.info().await.unwrap().name.as_deref(), Some("h1"));
    let service = docker.inspect_service("web", None).await.unwrap();
    assert_eq!(service.spec.unwrap().name.as_deref(), Some("web"));
    assert_eq!(docker.list_nodes(None).await.unwrap().len(), 1);
}

/// Returns the answer, in which the fields at `pointers` must be there and not be empty.
#[track_caller]
fn fetch(host: &Host, path: &str, pointers: &str) -> Value {
    let (status, answer) = host.request(&format!("GET {path}"), "");
    assert_eq!(status, 200, "{path}: {answer}");
    for pointer in pointers.split_whitespace() {
        let is_set = answer.pointer(pointer).is_some_and(|value| !value.is_null() && *value != "");
        assert!(is_set, "{path} lacks {pointer}: {answer}");
    }
    answer
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

/// Neither has a package, so this sends their requests.
fn portainer_and_its_agent_find_their_fields(host: &Host, address: &str) {
    let info =
        fetch(host, "/info", "/ID /Name /NCPU /MemTotal /Plugins/Network /Plugins/Volume /Swarm/Cluster/ID");
    let node = format!("/nodes/{}", text(&info["Swarm"]["NodeID"]));
    fetch(
        host,
        &node,
        "/ManagerStatus/Leader /Description/Resources/NanoCPUs /Description/Engine/Plugins/0/Type",
    );
    fetch(host, "/version", "/ApiVersion /Components/0/Name");
    assert_eq!(fetch(host, "/plugins", ""), json!([]));

    // The agent is a task, and finds its own container by its host name.
    let tasks = fetch(host, "/containers/json?filters={%22name%22:[%22^web%22]}", "/0/ImageID /0/Names/0");
    let hostname = &text(&tasks[0]["Id"])[..12];
    let fields =
        "/Config/Labels/com.docker.swarm.service.name /HostConfig/NetworkMode /HostConfig/RestartPolicy/Name";
    let container = fetch(host, &format!("/containers/{hostname}/json"), fields);
    assert_eq!(container["Config"]["Hostname"], hostname);
    assert_eq!(container["Image"], tasks[0]["ImageID"]);
    let endpoint = &container["NetworkSettings"]["Networks"]["net"];
    assert_eq!(endpoint["IPAddress"], address);
    assert_eq!(
        fetch(host, &format!("/networks/{}", text(&endpoint["NetworkID"])), "/Ingress")["Scope"],
        "swarm"
    );

    // Its form leaves objects empty, and has the networks at their old place.
    let container = json!({ "Image": container["Config"]["Image"], "Mounts": [], "Secrets": [] });
    let spec = json!({
        "Name": "of-portainer", "Mode": { "Replicated": { "Replicas": 0 } }, "Networks": [{ "Target": "net" }], "EndpointSpec": { "Ports": [] },
        "TaskTemplate": { "ContainerSpec": container, "Placement": {}, "Resources": { "Limits": {}, "Reservations": {} } },
    });
    assert_eq!(host.request("POST /services/create", &spec.to_string()).0, 201);
    fetch(host, "/services/of-portainer", "/Spec/TaskTemplate/Networks/0/Target /Endpoint/VirtualIPs");
}

/// It has no package either. It sends `null` for each field that its form leaves empty.
fn swarmpit_creates_and_shows_a_service(host: &Host, image: &str) {
    let container = json!({ "Image": image, "Args": null, "Isolation": "default", "TTY": null, "Healthcheck": null, "Configs": [] });
    let template = json!({
        "ContainerSpec": container, "LogDriver": { "Name": "json-file", "Options": {} }, "ForceUpdate": null,
        "Resources": { "Limits": { "NanoCPUs": null, "MemoryBytes": 0 } }, "Placement": { "Constraints": [], "MaxReplicas": null },
        "Networks": [{ "Target": "net", "Aliases": null }],
    });
    let spec = json!({ "Name": "of-swarmpit", "TaskTemplate": template, "Mode": { "Replicated": { "Replicas": 0 } } });
    assert_eq!(host.request("POST /services/create", &spec.to_string()).0, 201);
    let service = fetch(host, "/services/of-swarmpit", "/Version/Index /Spec/Mode/Replicated/Replicas");
    // Terraform compares these with what it has sent.
    let template = &service["Spec"]["TaskTemplate"];
    assert_eq!(
        (&template["ContainerSpec"]["Isolation"], &template["Resources"]),
        (&json!("default"), &json!({ "Limits": {} }))
    );
    // It shows a service's network only if that is named by its id.
    let network = fetch(host, "/networks/net", "/Created /IPAM/Config/0/Subnet /IPAM/Config/0/Gateway");
    assert_eq!(template["Networks"][0]["Target"], network["Id"]);
    fetch(
        host,
        "/nodes",
        "/0/ManagerStatus/Addr /0/Description/Platform/OS /0/Description/Engine/EngineVersion",
    );
    let fields = "/0/Slot /0/Spec/ContainerSpec/Image /0/NetworksAttachments/0/Network/Spec/Name";
    fetch(host, "/tasks?filters={%22service%22:[%22web%22]}", fields);
    fetch(host, "/info", "/LoggingDriver");
    for path in ["/secrets", "/configs"] {
        fetch(host, path, "");
    }
}

fn wait_for_page(host: &Host, url: &str, text: &str) {
    wait(&format!("{url} to show {text}"), TIMEOUT, || {
        let page = host.sh(&format!("busybox wget -qO- {url}"));
        if page.stdout.contains(text) { Ok(()) } else { Err(page) }
    });
}

/// Traefik's requests are sent in any case, since not every machine can install it.
fn traefik_finds_the_task(host: &Host, socket: &str, address: &str) {
    let get = |path: &str| fetch(host, &format!("/v1.24{path}"), "");
    assert!(get("/version")["ApiVersion"].is_string());
    let service = text(&get("/services/web")["ID"]);
    let network = get(r#"/networks?filters={"scope":{"swarm":true}}"#.replace('"', "%22").as_str())[0].take();
    let filters = json!({ "desired-state": { "running": true }, "service": { service: true } }).to_string();
    let task = get(&format!("/tasks?filters={}", filters.replace('"', "%22")))[0].take();
    let attachment = &task["NetworksAttachments"][0];
    assert_eq!(
        (&attachment["Network"]["ID"], text(&attachment["Addresses"][0])),
        (&network["Id"], format!("{address}/24"))
    );
    assert_eq!(get(&format!("/nodes/{}", text(&task["NodeID"])))["Description"]["Hostname"], "h1");

    if run("sh", &["-c", "command -v traefik"]).succeeded() {
        let endpoint = format!("--providers.swarm.endpoint=unix://{socket}");
        let _traefik =
            host.start_program("traefik", &[&endpoint, "--api.insecure", "--global.checknewversion=false"]);
        wait_for_page(host, "http://127.0.0.1:8080/api/http/services", &format!("http://{address}:80"));
    }
}

fn prometheus_finds_the_task(host: &Host, socket: &str, address: &str) {
    let discovery = json!({ "host": format!("unix://{socket}"), "role": "tasks", "refresh_interval": "1s" });
    let config =
        json!({ "scrape_configs": [{ "job_name": "swarm", "dockerswarm_sd_configs": [discovery] }] });
    let (file, data) = (host.folder().join("prometheus.yml"), host.folder().join("prometheus"));
    std::fs::write(&file, config.to_string()).unwrap();
    let flags =
        [format!("--config.file={}", file.display()), format!("--storage.tsdb.path={}", data.display())];
    let _prometheus = host.start_program("prometheus", &[&flags[0], &flags[1]]);
    wait_for_page(host, "http://127.0.0.1:9090/api/v1/targets", &format!("{address}:80"));
}
