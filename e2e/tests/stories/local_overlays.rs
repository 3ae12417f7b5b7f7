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
        swarm.ok(1, "network create -d overlay --attachable --subnet 10.0.9.0/24 shared");
        swarm
    }

    fn host(&self, number: usize) -> &Host {
        self.lab.host(number)
    }

    /// `IMG` stands for the image.
    fn docker(&self, host: usize, line: &str) -> Output {
        self.host(host).docker(&self.client, &line.replace("IMG", &self.lab.web_image()))
    }

    #[track_caller]
    fn ok(&self, host: usize, line: &str) -> String {
        self.docker(host, line).ok()
    }

    #[track_caller]
    fn fails(&self, host: usize, line: &str, reason: &str) {
        let output = self.docker(host, line);
        assert!(!output.succeeded() && output.stderr.contains(reason), "{output}");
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
    swarm.ok(1, "service create --detach --name web --network shared --constraint node.hostname==h1 IMG");
    swarm.ok(2, "run -d --name db --hostname dbhost --network shared --ip 10.0.9.77 --network-alias sql -p 8080:80 IMG");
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

    swarm.ok(1, "service rm web");
    swarm.wait_attached(&["db"]);
    swarm.fails(1, "network rm shared", "in use by container db on node h2");
    assert_eq!(swarm.ok(1, "network prune --force"), "Deleted Networks:\nclosed");
    swarm.ok(2, "stop db");
    assert!(!swarm.has_overlay(2));
    swarm.ok(1, "network rm shared");
    swarm.fails(2, "start db", "network shared not found");
}

fn a_running_container_is_connected_and_disconnected(swarm: &Swarm, db: TaskProcess) {
    swarm.ok(3, "network create own");
    swarm.ok(3, "run -d --name app --hostname apphost --network own IMG");
    let app = swarm.enter(3, "app");
    assert!(fetch(app, &format!("{}:8080", swarm.host(2).addr())).contains("hostname=dbhost"));
    assert!(!swarm.has_overlay(3));

    swarm.ok(3, "network connect shared app");
    assert_eq!(interfaces(app), ["eth0", "eth1"], "its own network leads out");
    for name in ["db", "web", "app.own"] {
        fetch(app, name);
    }
    swarm.ok(3, "rename app renamed");
    assert!(fetch(db, "renamed").contains("hostname=apphost"));
    swarm.ok(3, "network disconnect own renamed");
    assert!(fetch(app, &format!("{}:8080", swarm.host(2).addr())).contains("hostname=dbhost"));

    swarm.ok(3, "network disconnect shared renamed");
    assert!(interfaces(app).is_empty() && !swarm.has_overlay(3));
    assert_eq!(swarm.attached(1).len(), 2);
}

fn wrong_attachments_are_refused(swarm: &Swarm) {
    swarm.ok(1, "network create -d overlay closed");
    let (status, refusal) =
        swarm.host(3).request("POST /networks/closed/connect", r#"{"Container":"renamed"}"#);
    assert!(
        status == 403 && refusal.to_string().contains("network closed not manually attachable"),
        "{refusal}"
    );
    swarm.fails(3, "network connect nowhere renamed", "network nowhere not found");
    swarm.fails(3, "network connect --ip 10.0.9.77 shared renamed", "in use by container db on node h2");
    assert!(!swarm.has_overlay(3));
}

fn an_encrypted_network_works_unless_the_kernel_lacks_something(swarm: &Swarm) {
    swarm.ok(1, "network create -d overlay --attachable --opt encrypted sealed");
    let node = swarm.host(1).inspect("node", "self");
    if node["Description"]["Engine"]["Labels"]["swarm.encryption-lacks"] == "" {
        let containers = [(2, "db"), (3, "renamed")];
        for (host, name) in containers {
            swarm.ok(host, &format!("network connect sealed {name}"));
        }
        fetch(swarm.enter(3, "renamed"), "db.sealed");
        for (host, name) in containers {
            swarm.ok(host, &format!("network disconnect sealed {name}"));
        }
    } else {
        swarm.fails(2, "network connect sealed db", "for encrypted networks");
    }
    swarm.ok(1, "network rm sealed");
}

#[test]
fn a_container_keeps_its_overlay_for_as_long_as_its_node_is_in_the_swarm() {
    let swarm = Swarm::new("attachable overlays and failures");
    let [h1, h2, h3] = [1, 2, 3].map(|number| swarm.host(number));
    swarm.ok(2, "run -d --name one --network shared -p 8080:80 IMG");
    swarm.ok(3, "run -d --name two --network shared --ip 10.0.9.77 --restart always IMG");
    swarm.ok(3, "run -d --name three --network shared IMG");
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
    swarm.ok(3, "rm --force three");
    h1.start();
    swarm.wait_attached(&["one", "two"]);
    swarm.ok(2, "run -d --name four --network shared IMG");
    assert_eq!(ping.finish_unhurried().lost, Vec::<u64>::new());

    swarm.ok(3, "run -d --name five --network shared IMG");
    h3.power_off();
    h3.power_on();
    h3.start();
    swarm.wait_attached(&["four", "one", "two"]);
    fetch(one, "10.0.9.77");

    swarm.ok(2, "swarm leave");
    assert_eq!(swarm.attached(1), ["two"]);
    assert!(interfaces(one) == ["eth1"] && !swarm.has_overlay(2));
    fetch(swarm.enter(3, "two"), &published);
}
