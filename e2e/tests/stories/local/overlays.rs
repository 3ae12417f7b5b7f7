//! Users run containers on the attachable overlay networks of a swarm.

use e2e::engine_api::clients;
use e2e::{Host, Lab, Output, Ping, TIMEOUT, TaskProcess, wait};
use serde_json::Value;

/// The manager h1, and the workers h2 and h3.
struct Swarm {
    lab: Lab,
    client: String,
}

impl Swarm {
    fn new(story: &str) -> Self {
        let swarm = Self { lab: Lab::swarm(story, 1, 2), client: clients().remove(0) };
        swarm.sh(1, "docker network create -d overlay --attachable --subnet 10.0.9.0/24 shared").ok();
        swarm
    }

    fn host(&self, number: usize) -> &Host {
        self.lab.host(number)
    }

    fn sh(&self, host: usize, script: &str) -> Output {
        self.host(host).sh_with(&self.client, script)
    }

    fn enter(&self, host: usize, container: &str) -> TaskProcess {
        let shown = self.host(host).request(&format!("GET /containers/{container}/json"), "").1;
        TaskProcess { pid: shown["State"]["Pid"].as_i64().unwrap().try_into().unwrap() }
    }

    /// The names of the containers that `network inspect` shows on the host.
    fn attached(&self, host: usize) -> Vec<String> {
        let shown = self.host(host).request("GET /networks/shared", "").1;
        let containers = shown["Containers"].as_object().into_iter().flat_map(|all| all.values());
        let mut names = Vec::from_iter(containers.filter_map(|it| Some(it["Name"].as_str()?.to_owned())));
        names.sort();
        names
    }

    #[track_caller]
    fn wait_attached(&self, names: &[&str]) {
        wait(&format!("{names:?} on the network"), TIMEOUT, || {
            let attached = self.attached(1);
            if attached == names { Ok(()) } else { Err(format!("{attached:?}")) }
        });
    }

    fn has_overlay(&self, host: usize) -> bool {
        self.host(host)
            .namespaces()
            .iter()
            .any(|path| path.file_name().unwrap().to_string_lossy().starts_with("n-"))
    }
}

/// Returns the page of the web server at `to`, as soon as it answers.
#[track_caller]
fn fetch(from: TaskProcess, to: &str) -> String {
    wait(&format!("an answer of {to}"), TIMEOUT, || {
        let output = from.sh(&format!("timeout 2 wget -qO- http://{to}/"));
        if output.succeeded() { Ok(output.stdout) } else { Err(output) }
    })
}

fn interfaces(container: TaskProcess) -> Vec<String> {
    let links: Value = serde_json::from_str(&container.net("ip", &["-j", "link"]).ok()).unwrap();
    let mut names =
        Vec::from_iter(links.as_array().unwrap().iter().map(|it| it["ifname"].as_str().unwrap().to_owned()));
    names.retain(|name| name.starts_with("eth"));
    names.sort();
    names
}

#[test]
fn containers_on_all_nodes_share_an_overlay_with_services() {
    let swarm = Swarm::new("attachable overlays");
    swarm
        .sh(
            1,
            "docker service create --detach --name web --network shared \
             --constraint node.hostname==h1 $IMG",
        )
        .ok();
    swarm
        .sh(
            2,
            "docker run -d --name db --hostname dbhost --network shared --ip 10.0.9.77 \
             --network-alias sql -p 8080:80 $IMG",
        )
        .ok();
    let (db, task) = (swarm.enter(2, "db"), swarm.host(1).wait_running("web", 1).remove(0));
    assert!(fetch(db, "web").contains("client=10.0.9.77"));
    for name in ["db", "sql", "dbhost", "db.shared", "10.0.9.77"] {
        assert!(fetch(swarm.lab.enter(&task), name).contains("hostname=dbhost"), "{name}");
    }
    assert_eq!(interfaces(db), ["eth0", "eth1"]);
    db.sh(&format!("ping -c 1 -W 5 {}", swarm.host(3).addr())).ok();
    assert!(
        matches!(&swarm.attached(1)[..], [first, second] if first == "db" && second.starts_with("web.1."))
    );
    assert_eq!(swarm.attached(2), ["db"]);

    a_running_container_is_connected_and_disconnected(&swarm, db);
    wrong_attachments_are_refused(&swarm);
    an_encrypted_network_works_unless_the_kernel_lacks_something(&swarm);

    swarm.sh(1, "docker service rm web").ok();
    swarm.wait_attached(&["db"]);
    swarm.sh(1, "docker network rm shared").fails("in use by container db on node h2");
    assert_eq!(swarm.sh(1, "docker network prune --force").ok(), "Deleted Networks:\nclosed");
    swarm.sh(2, "docker stop db").ok();
    assert!(!swarm.has_overlay(2));
    swarm.sh(1, "docker network rm shared").ok();
    swarm.sh(2, "docker start db").fails("network shared not found");
}

fn a_running_container_is_connected_and_disconnected(swarm: &Swarm, db: TaskProcess) {
    swarm.sh(3, "docker network create own").ok();
    swarm.sh(3, "docker run -d --name app --hostname apphost --network own $IMG").ok();
    let app = swarm.enter(3, "app");
    assert!(fetch(app, &format!("{}:8080", swarm.host(2).addr())).contains("hostname=dbhost"));
    assert!(!swarm.has_overlay(3));

    swarm.sh(3, "docker network connect shared app").ok();
    assert_eq!(interfaces(app), ["eth0", "eth1"], "its own network leads out");
    for name in ["db", "web", "app.own"] {
        fetch(app, name);
    }
    swarm.sh(3, "docker rename app renamed").ok();
    assert!(fetch(db, "renamed").contains("hostname=apphost"));
    swarm.sh(3, "docker network disconnect own renamed").ok();
    assert!(fetch(app, &format!("{}:8080", swarm.host(2).addr())).contains("hostname=dbhost"));

    swarm.sh(3, "docker network disconnect shared renamed").ok();
    assert!(interfaces(app).is_empty() && !swarm.has_overlay(3));
    assert_eq!(swarm.attached(1).len(), 2);
}

fn wrong_attachments_are_refused(swarm: &Swarm) {
    swarm.sh(1, "docker network create -d overlay closed").ok();
    let (status, refusal) =
        swarm.host(3).request("POST /networks/closed/connect", r#"{"Container":"renamed"}"#);
    assert!(
        status == 403 && refusal.to_string().contains("network closed not manually attachable"),
        "{refusal}"
    );
    swarm.sh(3, "docker network connect nowhere renamed").fails("network nowhere not found");
    swarm
        .sh(3, "docker network connect --ip 10.0.9.77 shared renamed")
        .fails("in use by container db on node h2");
    assert!(!swarm.has_overlay(3));
}

fn an_encrypted_network_works_unless_the_kernel_lacks_something(swarm: &Swarm) {
    swarm.sh(1, "docker network create -d overlay --attachable --opt encrypted sealed").ok();
    let node = swarm.host(1).inspect("node", "self");
    if node["Description"]["Engine"]["Labels"]["swarm.encryption-lacks"] == "" {
        let containers = [(2, "db"), (3, "renamed")];
        for (host, name) in containers {
            swarm.sh(host, &format!("docker network connect sealed {name}")).ok();
        }
        fetch(swarm.enter(3, "renamed"), "db.sealed");
        for (host, name) in containers {
            swarm.sh(host, &format!("docker network disconnect sealed {name}")).ok();
        }
    } else {
        swarm.sh(2, "docker network connect sealed db").fails("for encrypted networks");
    }
    swarm.sh(1, "docker network rm sealed").ok();
}

#[test]
fn a_container_keeps_its_overlay_for_as_long_as_its_node_is_in_the_swarm() {
    let swarm = Swarm::new("attachable overlays and failures");
    let [h1, h2, h3] = [1, 2, 3].map(|number| swarm.host(number));
    swarm.sh(2, "docker run -d --name one --network shared -p 8080:80 $IMG").ok();
    swarm.sh(3, "docker run -d --name two --network shared --ip 10.0.9.77 --restart always $IMG").ok();
    swarm.sh(3, "docker run -d --name three --network shared $IMG").ok();
    let (one, published) = (swarm.enter(2, "one"), format!("{}:8080", h2.addr()));
    fetch(one, "two");

    // The node saves its directory when it stops.
    let ping = Ping::start(one, [10, 0, 9, 77].into());
    h1.kill();
    assert!(h2.terminate().success());
    h3.kill();
    [h2, h3].iter().for_each(|host| host.start());
    fetch(one, "two");
    fetch(swarm.enter(3, "two"), &published);
    swarm.sh(3, "docker rm --force three").ok();
    h1.start();
    swarm.wait_attached(&["one", "two"]);
    swarm.sh(2, "docker run -d --name four --network shared $IMG").ok();
    assert_eq!(ping.finish_after(1).lost, Vec::<u64>::new());

    swarm.sh(3, "docker run -d --name five --network shared $IMG").ok();
    h3.power_off();
    h3.power_on();
    h3.start();
    swarm.wait_attached(&["four", "one", "two"]);
    fetch(one, "10.0.9.77");

    swarm.sh(2, "docker swarm leave").ok();
    assert_eq!(swarm.attached(1), ["two"]);
    assert!(interfaces(one) == ["eth1"] && !swarm.has_overlay(2));
    fetch(swarm.enter(3, "two"), &published);
}
