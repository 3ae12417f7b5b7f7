//! A service follows its load, and the managers show what it uses.

use e2e::{Host, Lab, TIMEOUT, wait};

const PROJECT: &str = "
services:
  web:
    image: $IMG
    ports: ['8080:80']
    deploy:
      labels: { swarmd.replicas: 1..3, swarmd.scale-on: connections=1, swarmd.scale-down-delay: 5s }
      update_config: { monitor: 1s }
      resources: { limits: { memory: 64M }, reservations: { cpus: '0.25' } }
";

fn wait_output(host: &Host, script: &str, wanted: &str) {
    wait(wanted, 2 * TIMEOUT, || {
        Some(host.sh(script).ok()).filter(|it| !it.contains(wanted)).map_or(Ok(()), Err)
    });
}

#[test]
fn services_grow_and_shrink_with_their_load_and_say_why() {
    let lab = Lab::swarm_with("autoscaling", 2, 0, "--dispatcher-heartbeat 2s");
    let (h1, h2) = (lab.host(1), lab.host(2));
    std::fs::write(lab.folder().join("compose.yaml"), PROJECT).unwrap();
    h1.sh("swarmctl service create -d --name busy --replicas 1..2 --scale-on cpu=20% --limit-cpu 0.05 \
               --constraint node.hostname==h2 --stop-grace-period 0s $IMG sh -c 'while :; do :; done'
           swarmctl stack deploy shop")
        .ok();
    let load = h2.start_program(
        "curl",
        &["-s", "--noproxy", "*", "--rate", "10/s", "http://192.168.77.12:8080/?[1-99999]"],
    );
    wrong_settings_are_refused(h1);

    wait_output(h2, "swarmctl service ps busy 2>&1", "scaled from 1 to 2: cpu at");
    h1.wait_running_within(2 * TIMEOUT, "shop_web", 3);
    h1.sh("swarmctl events --since 1h --until 0s --filter type=service").prints("autoscale=connections at");
    h1.sh("swarmctl stack deploy shop; docker service update -d --label-add team=a shop_web; swarmctl service ls").prints("3/3");
    h1.sh("swarmctl service scale shop_web=9").fails("scales itself within 1..3");

    wait("the figures of three busy replicas", TIMEOUT, || {
        let stats = h2.sh("swarmctl service stats --format json shop_web").objects().remove(0);
        let has_three = stats["CPUsReserved"] == "0.75" && stats["MemoryLimit"] == "192 MiB";
        let usage = ["MemoryBytes", "Connections", "SentBytes"].map(|name| stats["Usage"][name].as_f64());
        if has_three && usage.iter().all(|figure| *figure > Some(1.0)) { Ok(()) } else { Err(stats) }
    });

    // Each decision needs several samples, so one service shrinks while the other stays at its maximum.
    drop(load);
    wait_output(h2, "swarmctl service ps busy 2>&1", "but 2 is the maximum");
    h1.sh("swarmctl service update -d --replicas 0 busy").ok();
    assert!(!h1.sh("swarmctl service inspect busy --format '{{json .Spec}}'").ok().contains("scale-on"));

    wait_output(h1, "swarmctl service ps shop_web 2>&1", "to 1: connections at");
    h1.wait_running("shop_web", 1);
    assert!(h1.sh("swarmctl node stats --history 10m h2 --format json").objects().len() > 3);
}

fn wrong_settings_are_refused(manager: &Host) {
    for (flags, reason) in [
        ("--replicas 2..5", "--scale-on: a range of replicas needs a target"),
        ("--replicas 2 --scale-on cpu=70%", "need a range"),
        ("--replicas 5..2 --scale-on cpu=70%", r#"--replicas "5..2""#),
        ("--replicas 0..2 --scale-on cpu=70%", "the minimum must be 1"),
        ("--replicas 1..2 --scale-on cpu=70", "is not a target"),
        ("--replicas 1..2 --scale-on requests=9", "only a route to the tasks counts requests"),
        ("--replicas 1..2 --scale-on memory=70%", "needs a memory reservation or limit"),
        ("--replicas 1..2 --scale-on cpu=100% --limit-cpu 1", "would keep it from growing"),
        ("--replicas 1..2 --scale-on cpu=70% --mode global", "only a replicated service"),
    ] {
        manager.sh(&format!("swarmctl service create -d {flags} $IMG")).fails(reason);
    }
}
