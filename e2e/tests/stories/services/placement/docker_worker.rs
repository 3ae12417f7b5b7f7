//! A Docker engine as a worker.

use e2e::docker::Daemon;
use e2e::{Lab, TIMEOUT, wait};
use nix::sys::signal::Signal;

#[test]
fn a_docker_engine_gets_only_what_it_can_do() {
    let lab = Lab::new("a Docker engine as a worker", 2);
    let (h1, image) = (lab.host(1), lab.web_image());
    let mut docker = Daemon::start(lab.host(2));
    h1.start();
    h1.init("");
    docker.wait_ready();
    let manager = format!("{}:2377", h1.addr());
    let join = |role| docker.sh(&format!("docker swarm join --token {} {manager}", h1.token(role)));
    let refused = join("manager");
    assert!(refused.stderr.contains("can only be a worker"), "{refused}");
    join("worker").ok();
    h1.wait_nodes(2);
    // The hosts of a lab share the machine's host name.
    let node = docker.sh("docker info --format {{.Name}}").ok();
    assert!(h1.sh(&format!("swarmctl node promote {node}")).refused().contains("can only be a worker"));

    let create = |name: &str, flags: &str, command: &str| {
        h1.sh(&format!(
            "swarmctl service create -d --constraint node.role==worker --name {name} {flags} \
             --stop-grace-period 0s {image} {command}"
        ))
        .ok();
    };
    h1.create_network("net", "10.0.9.0/24");
    for (name, flags, feature) in [
        ("overlay", "--network net", "the swarm's overlay networks"),
        ("mesh", "--publish 8080:80", "the routing mesh"),
    ] {
        create(name, flags, "");
        let reason = format!("no support for {feature} on 1 node: {node} runs Docker");
        h1.wait_tasks(&reason, TIMEOUT, name, |tasks| tasks.first()?.error.contains(&reason).then_some(()));
    }

    h1.sh("echo sesame | swarmctl secret create word -").ok();
    let flags = "--secret word --mount dst=/data --publish mode=host,published=81,target=80";
    create("plain", flags, "sh -c 'cat /run/secrets/word; sleep 1d'");
    h1.wait_running("plain", 1);
    wait("the task to print its secret", TIMEOUT, || {
        let logs = h1.sh("swarmctl service logs plain");
        if logs.stdout.contains("sesame") { Ok(()) } else { Err(logs) }
    });
    let exec = h1.sh("swarmctl task exec plain -- true");
    assert!(exec.stderr.contains("use docker on that machine"), "{exec}");
    h1.sh("swarmctl service rm overlay mesh plain").ok();
    docker.sh("docker swarm leave").ok();
    docker.stop(Signal::SIGTERM);
}
