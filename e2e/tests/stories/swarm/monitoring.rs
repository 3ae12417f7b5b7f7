//! An operator watches the swarm with Prometheus and health checks.

use std::collections::BTreeSet;
use std::net::{TcpListener, TcpStream};

use e2e::{Host, Lab, TIMEOUT, wait};
use regex::Regex;
use serde_json::{Value, json};

use crate::networks::published_ports::get_within;

pub(super) const FLAGS: [&str; 2] = ["--metrics-addr", "0.0.0.0:9323"];
const ALERTS: &str = include_str!("../../../../dist/monitoring/alerts.yml");
const DASHBOARD: &str = include_str!("../../../../dist/monitoring/grafana.json");
const REFERENCE: &str = include_str!("../../../../docs/reference/metrics.md");

fn swarm(story: &str, managers: u8, workers: u8) -> Lab {
    let lab = Lab::new(story, managers + workers);
    lab.hosts().iter().for_each(|host| host.launch_with_more(&FLAGS));
    lab.form(managers, "");
    lab
}

/// Returns the response with its head, or the error.
fn get(host: &Host, port: u16, path: &str) -> String {
    let response = host.in_netns(|| get_within(TIMEOUT, (host.addr(), port).into(), path));
    response.unwrap_or_else(|error| error.to_string())
}

fn wait_page(host: &Host, path: &str, wanted: impl Fn(&str) -> bool) -> String {
    wait(&format!("the right page at {path}"), TIMEOUT, || {
        let page = get(host, 9323, path);
        if wanted(&page) { Ok(page) } else { Err(page) }
    })
}

pub(super) fn wait_status(host: &Host, path: &str, status: &str, text: &str) {
    wait_page(host, path, |page| page.split(' ').nth(1) == Some(status) && page.contains(text));
}

/// Waits until Prometheus has a result for the query.
fn wait_query(host: &Host, query: &str) {
    let encoded = String::from_iter(query.bytes().map(|byte| format!("%{byte:02x}")));
    wait(query, TIMEOUT, || {
        let answer = get(host, 9090, &format!("/api/v1/query?query={encoded}"));
        if answer.contains(r#""value":"#) { Ok(()) } else { Err(answer) }
    });
}

fn names(pattern: &str, text: &str) -> BTreeSet<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
}

/// Uses the packaged rules, without their waiting times.
fn start_prometheus(host: &Host) -> impl Drop {
    let folder = host.folder().display();
    let config = json!({
        "global": { "scrape_interval": "2s", "evaluation_interval": "1s" },
        "rule_files": ["alerts.yml"],
        "scrape_configs": [{ "job_name": "swarm", "http_sd_configs": [{ "url": "http://127.0.0.1:9323/targets" }] }],
    });
    let rules = Regex::new("for: .*").unwrap().replace_all(ALERTS, "for: 0s");
    std::fs::write(host.folder().join("alerts.yml"), &*rules).unwrap();
    std::fs::write(host.folder().join("prometheus.yml"), config.to_string()).unwrap();
    let (config, data) = (
        format!("--config.file={folder}/prometheus.yml"),
        format!("--storage.tsdb.path={folder}/prometheus"),
    );
    host.start_program("prometheus", &[&config, &data])
}

#[test]
fn prometheus_finds_all_nodes_and_an_alert_fires_and_clears() {
    let lab = swarm("prometheus", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    wait_page(h1, "/targets", |page| page.matches(":9323").count() == 2);
    let _prometheus = start_prometheus(h1);
    h1.create_network("net", "10.0.9.0/24");
    h1.sh("swarmctl service create --detach --name web --replicas 2 --network net --limit-memory 64M \
           --constraint node.labels.web==yes --restart-delay 1ms $IMG")
        .ok();
    wait_query(h1, "sum(up) == 2");
    wait_query(h1, r#"ALERTS{alertname="SwarmServiceLacksReplicas", alertstate="firing", service="web"}"#);
    wait_query(h1, r#"swarm_tasks{state="pending", reason="no_suitable_node"} == 2"#);
    wait_query(h1, r#"swarm_problem{code="tasks_unplaced", kind="service", name="web"} == 1"#);

    h1.sh("swarmctl node update --label-add web=yes h2").ok();
    let tasks = h1.wait_running("web", 2);
    h2.sh(&format!("swarmctl container exec {} nslookup web. 127.0.0.11", tasks[0].id)).ok();
    h2.sh(&format!("swarmctl container kill {}", tasks[0].id)).ok();
    for query in [
        r#"sum(swarm_task_failures_total{node="h2", service="web"}) == 1"#,
        r#"count(swarm_task_memory_limit_bytes{node="h2", slot=~"1|2"} == 64 * 2^20) == 2"#,
        "count(swarm_task_cpu_seconds_total > 0 and swarm_task_memory_bytes > 0) == 2",
        r#"swarm_load_balancer_backends{node="h2", network="net", service="web"} == 2"#,
        r#"swarm_network_free_addresses{network="net"} == 250"#,
        r#"swarm_dns_queries_total{node="h2", result="answered"} > 0"#,
        r#"round((swarm_certificate_expiry_time_seconds{certificate="node"} - time()) / 86400) == 90"#,
        "absent(ALERTS)",
    ] {
        wait_query(h1, query);
    }
    fail_a_routed_request(h1);
    each_panel_has_data(h1);
    the_metrics_are_valid_and_documented(&lab);

    h1.sh("swarmctl service rm web").ok();
    wait_query(h1, r#"absent({service="web"}) and on () sum(up) == 2"#);
}

/// Nothing listens on the route's port, so the panels of errors also get data.
fn fail_a_routed_request(host: &Host) {
    host.sh("swarmctl service create --detach --name site --route site.internal:81,tls=none $IMG").ok();
    let request = format!("curl -si -m 25 --noproxy '*' -H 'Host: site.internal' http://{}", host.addr());
    host.wait_output(&request, "502 Bad Gateway");
}

fn each_panel_has_data(prometheus: &Host) {
    let dashboard =
        DASHBOARD.replace("$job", "swarm").replace("$service", ".*").replace("$__rate_interval", "1m");
    let dashboard: Value = serde_json::from_str(&dashboard).unwrap();
    for panel in dashboard["panels"].as_array().unwrap() {
        wait_query(prometheus, panel["targets"][0]["expr"].as_str().unwrap());
    }
}

fn the_metrics_are_valid_and_documented(lab: &Lab) {
    let mut served = BTreeSet::new();
    for host in lab.hosts() {
        host.sh("busybox wget -qO- http://127.0.0.1:9323/metrics | promtool check metrics").ok();
        served.extend(names(r"# TYPE (\w+)", &get(host, 9323, "/metrics")));
    }
    // These depend on the kernel.
    served.extend(["swarm_encryption_key_epoch".into(), "swarm_encryption_errors_total".into()]);
    // These exist only while their feature is in use, and its stories read them.
    served.extend(names(
        r"\| `(swarm_(?:job|volume|lease|route|proxy|policy|wireguard|network_multicast)_\w+)`",
        REFERENCE,
    ));
    served.insert("swarm_problem".into());
    assert_eq!(served, names(r"\| `(swarm_\w+)`", REFERENCE));
    assert!(names(r"(swarm_\w+)", ALERTS).is_subset(&served));
}

#[test]
fn nodes_stay_healthy_but_are_not_ready_without_a_leader() {
    let lab = swarm("readiness", 2, 1);
    let (h1, h2, worker) = (lab.host(1), lab.host(2), lab.host(3));
    lab.hosts().iter().for_each(|host| wait_status(host, "/readyz", "200", "ready"));
    wait_status(worker, "/targets", "503", "ask a manager");
    h2.kill();
    wait_status(h1, "/readyz", "503", "no leader");
    wait_status(h1, "/metrics", "200", "swarm_raft_has_leader 0");
    wait_status(h1, "/healthz", "200", "ok");
    wait_status(worker, "/readyz", "503", "no session");
    h2.launch_with_more(&FLAGS);
    lab.hosts().iter().for_each(|host| wait_status(host, "/readyz", "200", "ready"));
}

#[test]
fn the_metrics_port_survives_bad_clients_and_is_named_if_it_is_taken() {
    let lab = Lab::new("metrics port", 1);
    let h1 = lab.host(1);
    let taken = h1.in_netns(|| TcpListener::bind(FLAGS[1]).unwrap());
    h1.launch_with_more(&FLAGS);
    assert!(!h1.wait_exit().success());
    assert!(h1.read_log().contains("cannot listen on --metrics-addr 0.0.0.0:9323: Address already in use"));
    drop(taken);

    h1.launch_with_more(&FLAGS);
    wait_status(h1, "/readyz", "503", "not active in a swarm");
    let _silent =
        h1.in_netns(|| Vec::from_iter((0..300).map(|_| TcpStream::connect("127.0.0.1:9323").unwrap())));
    wait_status(h1, "/metrics/?x", "200", "swarm_runtime_up 1");
    wait_status(h1, "/", "404", "expected /metrics");
    assert!(h1.sh("busybox wget --post-data x -O- http://127.0.0.1:9323/metrics").stderr.contains("405"));
}
