//! Containers of one machine meet on its networks.

mod plugin;
mod swarm;

use std::thread;

use e2e::{Host, Lab, Output, TIMEOUT, wait};
use serde_json::{Value, json};

use plugin::Plugin;

/// A user of the first host of a lab.
struct User<'a> {
    lab: &'a Lab,
    host: &'a Host,
}

impl<'a> User<'a> {
    fn new(lab: &'a Lab) -> Self {
        let user = Self { lab, host: lab.host(1) };
        user.start_daemon();
        user.sh("docker pull $IMG").ok();
        user
    }

    /// The plugins are those in the host's folder.
    fn start_daemon(&self) {
        self.host.launch_with_env(&[("SWARMD_PLUGIN_PATH", &self.host.folder().display().to_string())]);
        self.host.wait_ready();
    }

    fn sh(&self, script: &str) -> Output {
        self.host.sh(script)
    }

    fn endpoint(&self, container: &str, network: &str) -> Value {
        let (_, json) = self.host.request(&format!("GET /containers/{container}/json"), "");
        json["NetworkSettings"]["Networks"][network].clone()
    }

    /// Asks for a name on an internal network, from where no query leaves.
    fn finds(&self, container: &str, name: &str) -> bool {
        self.sh(&format!("docker exec {container} nslookup -type=a {name}.")).stdout.contains("Name:")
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
    assert_eq!(
        user.sh("docker network ls --format {{.Name}}:{{.Driver}}").ok(),
        "bridge:bridge\nhost:host\nnone:null"
    );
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
    user.sh("docker network create --label kind=spare --ipv6 six").ok();
    user.sh("docker network create --config-only --label from=conf --subnet 10.97.0.0/24 \
        --ip-range 10.97.0.128/25 --aux-address nas=10.97.0.128 conf")
        .ok();
    user.sh("docker network create --config-from conf copy").ok();
    let config = |name| user.host.request(&format!("GET /networks/{name}"), "").1["IPAM"]["Config"].clone();
    let copied = json!({ "Subnet": "10.97.0.0/24", "IPRange": "10.97.0.128/25", "Gateway": "10.97.0.129", "AuxiliaryAddresses": { "nas": "10.97.0.128" } });
    assert_eq!(config("copy"), json!([copied]));
    let unique_local = &config("six")[1];
    let prefix = unique_local["Subnet"].as_str().unwrap().strip_suffix("/64").unwrap();
    assert_eq!(unique_local["Gateway"], format!("{prefix}1"));

    for (line, reason) in [
        ("docker network create six", "network with name six already exists"),
        ("docker network create --subnet 10.97.0.0/16 large", "overlaps 10.97.0.0/24 of network copy"),
        (
            "docker network create -o com.docker.network.bridge.gateway_mode_ipv4=isolated isolated",
            "gateway_mode_ipv4=isolated",
        ),
        ("docker network create -o com.docker.network.bridge.name=eth0 taken", "eth0"),
        ("docker network rm host", "pre-defined"),
        ("docker network rm conf", "in use by network copy"),
        ("docker network inspect taken", "taken"),
    ] {
        user.sh(line).fails(reason);
    }
    assert_eq!(user.sh("docker network ls --format {{.Name}} -f dangling=true -f label=kind").ok(), "six");
    user.sh("docker network prune --force --filter label=kind=spare").prints("six");
    assert_eq!(user.sh("docker network ls --quiet --filter name=six").ok(), "");
    let id = user.sh("docker network create first").ok();
    let namesake = user.sh(&format!("docker network create {id}")).ok();
    user.sh(&format!("docker network rm {id}")).ok();
    user.sh("docker network inspect first").fails("first");
    user.sh(&format!("docker network rm {namesake}")).ok();

    user.sh(&format!("docker swarm init --advertise-addr {}", user.host.addr())).ok();
    user.sh("docker network create --driver overlay --config-from conf wide").ok();
    assert_eq!(config("wide")[0]["IPRange"], "10.97.0.128/25");
    user.sh("docker network create wide").fails("network with name wide already exists");
    user.sh("docker network prune --force --filter label=from=conf").prints("copy\nwide");
}

fn names_are_those_of_running_neighbours(user: &User<'_>) {
    user.sh("docker network create --internal --subnet 10.96.0.0/24 inner").ok();
    user.sh("docker run -d --name db --hostname pg --network inner --network-alias store $IMG").ok();
    user.sh("docker run -d --name app --network inner --link db:mine $IMG").ok();
    assert!(["db", "PG", "store.inner", "mine"].iter().all(|name| user.finds("app", name)));
    assert!(!user.finds("db", "mine"), "only the container with the link has its alias");
    user.sh("docker exec app nslookup 10.96.0.2").prints("db.inner");
    user.sh("docker network rm inner").fails("has active endpoints");

    user.sh("docker rename db old").ok();
    assert!(user.finds("app", "old") && !user.finds("app", "db"));
    user.sh("docker network disconnect inner old").ok();
    assert!(!user.finds("app", "old"));
    user.sh("docker network connect --alias again inner old").ok();
    user.sh("docker exec app wget -qO- http://again/").prints("hostname=pg");
    user.sh("docker kill old").ok();
    user.sh("docker wait old").ok();
    assert!(!user.finds("app", "again"));
}

fn a_port_has_one_holder(user: &User<'_>) {
    let _program = user.host.in_netns(|| std::net::TcpListener::bind("0.0.0.0:8001")).unwrap();
    user.sh("docker run -d --name first --dns 192.168.77.1 -p 8000:80 $IMG").ok();
    user.sh("docker exec first cat /etc/resolv.conf").prints("nameserver 192.168.77.1");
    user.sh("docker run -d -p 127.0.0.1:8000:80 $IMG").fails("port is already allocated to container first");
    user.sh("docker run -d -p 8001:80 $IMG").fails("address already in use");
    user.sh("docker run -d --name second --hostname second -p 8000-8002:80 $IMG").ok();
    user.sh("docker port second 80").prints("0.0.0.0:8002");
    assert!(user.page("8002").contains("hostname=second"));
}

fn a_plugin_connects(user: &User<'_>, plugin: &Plugin<'_>) {
    user.sh("docker network create --driver mock --ipam-driver mock -o colour=red woven").ok();
    let created = plugin.request_of("CreateNetwork");
    assert_eq!(created["Options"]["com.docker.network.generic"], json!({ "colour": "red" }));
    assert_eq!(created["IPv4Data"][0]["Gateway"], "10.55.0.1/24");
    assert_eq!(plugin.take_changes(), "RequestPool RequestAddress CreateNetwork");

    user.sh("docker run --network name=woven,driver-opt=fail=yes $IMG")
        .fails("plugin mock: NetworkDriver.CreateEndpoint: no room");
    assert_eq!(plugin.take_changes(), "RequestAddress CreateEndpoint ReleaseAddress");

    user.sh("docker run -d --name thread --network woven $IMG").ok();
    user.host.sh("busybox ping -c 1 10.55.0.77").ok();
    user.sh("docker exec thread ip route").prints("10.56.0.0/24 via 10.55.0.1");
    assert_eq!(user.endpoint("thread", "woven")["MacAddress"], "02:00:00:00:55:77");
    user.sh("docker rm --force thread").ok();
    let life = "RequestAddress CreateEndpoint Join Leave DeleteEndpoint ReleaseAddress";
    assert_eq!(plugin.take_changes(), life);

    // Without a gateway of the plugin, a second interface has the default route and the ports.
    for (gateway, has_way_out) in [("none", true), ("forbidden", false)] {
        user.sh(&format!(
            "docker run -d --name lone --network name=woven,driver-opt=gateway={gateway} \
             -p 8010:80 $IMG"
        ))
        .ok();
        assert_eq!(user.sh("docker exec lone ip route").ok().contains("default via"), has_way_out);
        assert!(!has_way_out || user.page("8010").contains("hostname="));
        user.sh("docker rm --force lone").ok();
        assert_eq!(plugin.take_changes(), life);
    }
    user.sh("docker network rm woven").ok();
    assert_eq!(plugin.take_changes(), "DeleteNetwork ReleaseAddress ReleasePool");
}

#[test]
fn addresses_and_routes_outlast_restarts() {
    let lab = Lab::new("local networks after restarts", 1);
    let user = User::new(&lab);
    user.sh("docker network create --internal --subnet 10.98.0.0/24 back").ok();
    user.sh("docker network create --subnet 10.99.0.0/24 front").ok();
    user.sh("docker create --name fixed --network back --ip 10.98.0.2 $IMG").ok();
    user.sh("docker run -d --name web --restart always --network back -p 8080:80 $IMG").ok();
    user.sh("docker network connect front web").ok();
    let has_its_place = || {
        user.page("8080");
        let routes = user.sh("docker exec web ip route").ok();
        assert!(
            routes.starts_with("default via 10.99.0.1 dev eth1") && routes.contains("src 10.98.0.3"),
            "{routes}"
        );
        user.sh("docker exec web nslookup -type=a web.back.").prints("10.98.0.3");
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
    user.sh("docker run --network back --ip 10.98.0.2 $IMG")
        .fails("10.98.0.2 on network back belongs to container fixed");
    user.sh("docker start fixed").ok();
    assert_eq!(user.endpoint("fixed", "back")["IPAddress"], "10.98.0.2");

    // Older clients have no `--gw-priority`.
    let preferred = json!({ "Container": "web", "EndpointConfig": { "GwPriority": 1 } });
    assert_eq!(user.host.request("POST /networks/bridge/connect", &preferred.to_string()).0, 200);
    user.sh("docker exec web ip route").prints("default via 172.17.0.1 dev eth2");
    user.page("8080");
    user.sh("docker network disconnect bridge web").ok();
    has_its_place();
}
