//! Programs that were written for Docker's daemon work with swarmd: two SDKs, a proxy and a monitoring system.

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
    h1.ctl(&["service", "create", "--detach", "--name", "web", "--network", "net", "--label", label, &image])
        .ok();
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

fn wait_for_page(host: &Host, url: &str, text: &str) {
    wait(&format!("{url} to show {text}"), TIMEOUT, || {
        let page = host.sh(&format!("busybox wget -qO- {url}"));
        if page.stdout.contains(text) { Ok(()) } else { Err(page) }
    });
}

/// Traefik's requests are sent in any case, since not every machine can install it.
fn traefik_finds_the_task(host: &Host, socket: &str, address: &str) {
    let get = |path: &str| match host.request(&format!("GET /v1.24{path}"), "") {
        (200, answer) => answer,
        refused => panic!("{path}: {refused:?}"),
    };
    let text = |value: &Value| value.as_str().unwrap().to_owned();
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
