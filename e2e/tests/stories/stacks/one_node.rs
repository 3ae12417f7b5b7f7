//! A project that assumes one machine gets one.

use std::collections::BTreeSet;

use e2e::Lab;

use super::{Project, wait_page};
use crate::services::assert_has;

/// Traefik's binary is mounted, since an image of its size takes long to build.
const SITES: &str = "
    x-site: &site {<<: *quick, expose: [80]}
    services:
      proxy:
        <<: *quick
        entrypoint: /traefik
        command: [--global.checknewversion=false, --providers.docker, --providers.docker.exposedbydefault=false]
        ports: ['8131:80']
        volumes: [/var/run/docker.sock:/var/run/docker.sock, '$TRAEFIK:/traefik:ro', '$LOADER:$LOADER:ro']
      a: {<<: *site, hostname: a, labels: [traefik.enable=true, traefik.http.routers.a.rule=Host(`a.test`)]}
      b: {<<: *site, hostname: b, labels: [traefik.enable=true, traefik.http.routers.b.rule=Host(`b.test`)]}
      c: {<<: *site, hostname: c, labels: [traefik.enable=true, traefik.http.routers.c.rule=Host(`c.test`)]}";

fn nodes(project: &Project<'_>) -> BTreeSet<String> {
    let running = project.sh("swarmctl stack ps --filter desired-state=running --format '{{.Node}}'").ok();
    running.lines().map(String::from).collect()
}

pub fn traefik_with_its_docker_provider_finds_all_sites(lab: &Lab) {
    let project = Project::new(lab, "sites", SITES);
    project.sh("echo TRAEFIK=$(realpath $(command -v traefik)) >.env").ok();
    project.sh("echo LOADER=$(ldd /bin/sh | grep -o '/lib[^ ]*/ld-[^ ]*') >>.env").ok();

    let said = project.deploy("");

    assert_has(&said, &["stack sites: runs on node h1, since proxy uses Docker's socket", "one-node: false"]);
    for site in ["a", "b", "c"] {
        let request = format!("curl -s -H 'Host: {site}.test' {}:8131", lab.host(2).addr());
        wait_page(&format!("hostname={site} "), || lab.bridge_sh(&request));
    }
    project.remove();
}

pub fn services_on_the_network_of_the_host_reach_each_other_until_the_stack_is_spread(lab: &Lab) {
    let project = Project::new(
        lab,
        "broker",
        "
        services:
          mqtt: {<<: *quick, network_mode: host, command: [httpd, -f, -p, '1883', -h, /etc]}
          hub: {<<: *quick, network_mode: host, command: [sleep, infinity]}
          web: {<<: *quick, scale: 4}",
    );

    assert_has(&project.deploy(""), &["runs on node h1, since hub uses the host's network"]);
    assert_eq!(nodes(&project), ["h1".to_owned()].into());
    wait_page("localhost", || project.exec("hub", "wget -qO- 127.0.0.1:1883/hosts"));

    project.edit("compose.yaml", "services:", "x-swarmd: {one-node: false}\nservices:");
    project.edit("compose.yaml", "scale: 4", "scale: 8");
    project.deploy("");
    assert!(nodes(&project).len() > 1);

    project.edit("compose.yaml", "one-node: false", "one-node: true");
    project.deploy("");
    assert_eq!(nodes(&project).len(), 1);
    project.remove();
}

pub fn a_hook_that_fails_is_named(lab: &Lab) {
    let project = Project::new(
        lab,
        "hooked",
        "
        services:
          app: {<<: *quick, restart: 'no', post_start: [{command: [sh, -c, 'echo no schema; exit 4']}]}",
    );
    project.sh("swarmctl stack deploy").fails("post_start hook 1 has failed: exit code 4: no schema");

    project.edit("compose.yaml", "echo no schema; exit 4", "sleep 999");
    project.sh("swarmctl stack deploy --detach").ok();
    wait_page("post_start is still running", || project.sh("swarmctl stack ps --no-trunc"));

    project.edit("compose.yaml", "command: [sh, -c, 'sleep 999']", "user: root");
    project.sh("swarmctl stack deploy").fails("compose.yaml:3: services.app.post_start");

    project.edit(
        "compose.yaml",
        "post_start: [{user: root",
        "stop_grace_period: 9s, init: true, pre_stop: [{command: 'false'",
    );
    project.deploy("--force");
    project.sh("swarmctl stack restart").ok();
    wait_page("warning: pre_stop hook 1 has failed", || project.sh("swarmctl stack ps --no-trunc"));
    project.remove();
}
