//! Containers of one machine meet on its networks.

mod plugin;
mod swarm;

use std::thread;

use e2e::engine_api::clients;
use e2e::{Host, Lab, Output, TIMEOUT, wait};
use serde_json::{Value, json};

use plugin::Plugin;

/// A user of the first host of a lab, with the newest of Docker's clients.
struct User<'a> {
    lab: &'a Lab,
    host: &'a Host,
    client: String,
}

impl<'a> User<'a> {
    fn new(lab: &'a Lab) -> Self {
        let user = Self { lab, host: lab.host(1), client: clients().pop().unwrap() };
        user.start_daemon();
        user.ok("pull IMAGE");
        user
    }

    /// The plugins are those in the host's folder.
    fn start_daemon(&self) {
        self.host.launch_with_env(&[("SWARMD_PLUGIN_PATH", &self.host.folder().display().to_string())]);
        self.host.wait_ready();
    }

    fn docker(&self, line: &str) -> Output {
        self.host.docker(&self.client, &line.replace("IMAGE", &self.lab.web_image()))
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.docker(line).ok()
    }

    #[track_caller]
    fn fails(&self, line: &str, reason: &str) {
        let output = self.docker(line);
        assert!(!output.succeeded() && output.stderr.contains(reason), "expected {reason:?}: {output}");
    }

    #[track_caller]
    fn prints(&self, line: &str, part: &str) {
        let printed = self.ok(line);
        assert!(printed.contains(part), "{line}: expected {part:?} in {printed}");
    }

    fn endpoint(&self, container: &str, network: &str) -> Value {
        let (_, json) = self.host.request(&format!("GET /containers/{container}/json"), "");
        json["NetworkSettings"]["Networks"][network].clone()
    }

    /// Asks for a name on an internal network, from where no query leaves.
    fn finds(&self, container: &str, name: &str) -> bool {
        self.docker(&format!("exec {container} nslookup -type=a {name}.")).stdout.contains("Name:")
    }

    /// Waits until the web server behind a port of the host answers a neighbour, and returns its page.
    fn page(&self, port: &str) -> String {
        let script = format!("curl -sSf --max-time 2 --noproxy '*' http://{}:{port}/", self.host.addr());
        wait("the port to answer", TIMEOUT, || {
            let output = self.lab.bridge_sh(&script);
            if output.succeeded() { Ok(output.stdout) } else { Err(output) }
        })
    }
}

#[test]
fn containers_meet_on_local_networks() {
    let lab = Lab::new("local networks", 1);
    let user = User::new(&lab);
    assert_eq!(user.ok("network ls --format {{.Name}}:{{.Driver}}"), "bridge:bridge\nhost:host\nnone:null");
    assert!(
        !user.host.sh("ip link").ok().contains("swarmd0"),
        "the default bridge waits for its first container"
    );
    user.host.sh("ip route add 172.17.0.0/16 dev eth0").ok();

    let socket = user.host.folder().join("mock.sock");
    thread::scope(|scope| {
        scope.spawn(|| networks_are_checked_and_listed(&user));
        scope.spawn(|| names_are_those_of_running_neighbours(&user));
        scope.spawn(|| a_port_has_one_holder(&user));
        Plugin::serve(user.host, &socket, |plugin| a_plugin_connects(&user, plugin));
    });
    let bridge = &user.host.request("GET /networks/bridge", "").1["IPAM"]["Config"][0]["Subnet"];
    assert!(bridge.is_string() && bridge != "172.17.0.0/16", "{bridge}");
}

fn networks_are_checked_and_listed(user: &User<'_>) {
    user.ok("network create --label kind=spare --ipv6 six");
    user.ok("network create --config-only --label from=conf --subnet 10.97.0.0/24 --ip-range 10.97.0.128/25 --aux-address nas=10.97.0.128 conf");
    user.ok("network create --config-from conf copy");
    let config = |name| user.host.request(&format!("GET /networks/{name}"), "").1["IPAM"]["Config"].clone();
    let copied = json!({ "Subnet": "10.97.0.0/24", "IPRange": "10.97.0.128/25", "Gateway": "10.97.0.129", "AuxiliaryAddresses": { "nas": "10.97.0.128" } });
    assert_eq!(config("copy"), json!([copied]));
    let unique_local = &config("six")[1];
    let prefix = unique_local["Subnet"].as_str().unwrap().strip_suffix("/64").unwrap();
    assert_eq!(unique_local["Gateway"], format!("{prefix}1"));

    for (line, reason) in [
        ("network create six", "network with name six already exists"),
        ("network create --subnet 10.97.0.0/16 large", "overlaps 10.97.0.0/24 of network copy"),
        (
            "network create -o com.docker.network.bridge.gateway_mode_ipv4=routed routed",
            "gateway_mode_ipv4=routed",
        ),
        ("network create -o com.docker.network.bridge.name=eth0 taken", "eth0"),
        ("network create --driver absent absent", "plugin \"absent\" not found"),
        ("network rm host", "pre-defined"),
        ("network rm conf", "in use by network copy"),
        ("network inspect taken", "taken"),
    ] {
        user.fails(line, reason);
    }
    assert_eq!(user.ok("network ls --format {{.Name}} -f dangling=true -f label=kind"), "six");
    user.prints("network prune --force --filter label=kind=spare", "six");
    assert_eq!(user.ok("network ls --quiet --filter name=six"), "");
    let id = user.ok("network create first");
    let namesake = user.ok(&format!("network create {id}"));
    user.ok(&format!("network rm {id}"));
    user.fails("network inspect first", "first");
    user.ok(&format!("network rm {namesake}"));

    user.ok(&format!("swarm init --advertise-addr {}", user.host.addr()));
    user.ok("network create --driver overlay --config-from conf wide");
    assert_eq!(config("wide")[0]["IPRange"], "10.97.0.128/25");
    user.fails("network create wide", "network with name wide already exists");
    user.prints("network prune --force --filter label=from=conf", "copy\nwide");
}

fn names_are_those_of_running_neighbours(user: &User<'_>) {
    user.ok("network create --internal --subnet 10.96.0.0/24 inner");
    user.ok("run -d --name db --hostname pg --network inner --network-alias store IMAGE");
    user.ok("run -d --name app --network inner --link db:mine IMAGE");
    assert!(["db", "PG", "store.inner", "mine"].iter().all(|name| user.finds("app", name)));
    assert!(!user.finds("db", "mine"), "only the container with the link has its alias");
    user.prints("exec app nslookup 10.96.0.2", "db.inner");
    user.fails("network rm inner", "has active endpoints");

    user.ok("rename db old");
    assert!(user.finds("app", "old") && !user.finds("app", "db"));
    user.ok("network disconnect inner old");
    assert!(!user.finds("app", "old"));
    user.ok("network connect --alias again inner old");
    user.prints("exec app wget -qO- http://again/", "hostname=pg");
    user.ok("kill old");
    user.ok("wait old");
    assert!(!user.finds("app", "again"));
}

fn a_port_has_one_holder(user: &User<'_>) {
    let _program = user.host.in_netns(|| std::net::TcpListener::bind("0.0.0.0:8001")).unwrap();
    user.ok("run -d --name first --dns 192.168.77.1 -p 8000:80 IMAGE");
    user.prints("exec first cat /etc/resolv.conf", "nameserver 192.168.77.1");
    user.fails("run -d -p 127.0.0.1:8000:80 IMAGE", "port is already allocated to container first");
    user.fails("run -d -p 8001:80 IMAGE", "address already in use");
    user.ok("run -d --name second --hostname second -p 8000-8002:80 IMAGE");
    user.prints("port second 80", "0.0.0.0:8002");
    assert!(user.page("8002").contains("hostname=second"));
}

fn a_plugin_connects(user: &User<'_>, plugin: &Plugin<'_>) {
    user.ok("network create --driver mock --ipam-driver mock -o colour=red woven");
    let created = plugin.request_of("CreateNetwork");
    assert_eq!(created["Options"]["com.docker.network.generic"], json!({ "colour": "red" }));
    assert_eq!(created["IPv4Data"][0]["Gateway"], "10.55.0.1/24");
    assert_eq!(plugin.take_changes(), "RequestPool RequestAddress CreateNetwork");

    user.fails(
        "run --network name=woven,driver-opt=fail=yes IMAGE",
        "plugin mock: NetworkDriver.CreateEndpoint: no room",
    );
    assert_eq!(plugin.take_changes(), "RequestAddress CreateEndpoint ReleaseAddress");

    user.ok("run -d --name thread --network woven IMAGE");
    user.host.sh("busybox ping -c 1 10.55.0.77").ok();
    user.prints("exec thread ip route", "10.56.0.0/24 via 10.55.0.1");
    assert_eq!(user.endpoint("thread", "woven")["MacAddress"], "02:00:00:00:55:77");
    user.ok("rm --force thread");
    let life = "RequestAddress CreateEndpoint Join Leave DeleteEndpoint ReleaseAddress";
    assert_eq!(plugin.take_changes(), life);

    // Without a gateway of the plugin, a second interface has the default route and the ports.
    for (gateway, has_way_out) in [("none", true), ("forbidden", false)] {
        user.ok(&format!(
            "run -d --name lone --network name=woven,driver-opt=gateway={gateway} -p 8010:80 IMAGE"
        ));
        assert_eq!(user.ok("exec lone ip route").contains("default via"), has_way_out);
        assert!(!has_way_out || user.page("8010").contains("hostname="));
        user.ok("rm --force lone");
        assert_eq!(plugin.take_changes(), life);
    }
    user.ok("network rm woven");
    assert_eq!(plugin.take_changes(), "DeleteNetwork ReleaseAddress ReleasePool");
}

#[test]
fn addresses_and_routes_outlast_restarts() {
    let lab = Lab::new("local networks after restarts", 1);
    let user = User::new(&lab);
    user.ok("network create --internal --subnet 10.98.0.0/24 back");
    user.ok("network create --subnet 10.99.0.0/24 front");
    user.ok("create --name fixed --network back --ip 10.98.0.2 IMAGE");
    user.ok("run -d --name web --restart always --network back -p 8080:80 IMAGE");
    user.ok("network connect front web");
    let has_its_place = || {
        user.page("8080");
        let routes = user.ok("exec web ip route");
        assert!(
            routes.starts_with("default via 10.99.0.1 dev eth1") && routes.contains("src 10.98.0.3"),
            "{routes}"
        );
        user.prints("exec web nslookup -type=a web.back.", "10.98.0.3");
    };
    has_its_place();

    user.host.kill();
    user.page("8080");
    user.start_daemon();
    has_its_place();

    user.host.power_off();
    user.host.power_on();
    user.start_daemon();
    has_its_place();
    user.fails(
        "run --network back --ip 10.98.0.2 IMAGE",
        "10.98.0.2 on network back belongs to container fixed",
    );
    user.ok("start fixed");
    assert_eq!(user.endpoint("fixed", "back")["IPAddress"], "10.98.0.2");

    // Older clients have no `--gw-priority`.
    let preferred = json!({ "Container": "web", "EndpointConfig": { "GwPriority": 1 } });
    assert_eq!(user.host.request("POST /networks/bridge/connect", &preferred.to_string()).0, 200);
    user.prints("exec web ip route", "default via 172.17.0.1 dev eth2");
    user.page("8080");
    user.ok("network disconnect bridge web");
    has_its_place();
}
