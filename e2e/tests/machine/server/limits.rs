//! Limits and AppArmor, with cgroup v2.

use super::Server;

pub fn they_hold_with_runc_and_crun(server: &Server) {
    for runtime in ["crun", "runc"] {
        server.sh(&format!(
            r#"sed -i 's|"$| --oci-runtime {runtime}"|' /etc/default/swarmd; systemctl restart swarmd"#
        ));
        hold(server, runtime);
        a_reservation_raises_the_weight(server, runtime);
        signals_pass_without_new_privileges(server);
        server.sh(&format!("sed -i 's| --oci-runtime {runtime}||' /etc/default/swarmd"));
    }
    server.sh("systemctl restart swarmd");
}

fn hold(server: &Server, runtime: &str) {
    let run = |flags: &str, script: &str| {
        server.sh(&format!("docker run --rm {flags} $IMG sh -c '{script}' 2>&1 || echo \"exit $?\""))
    };
    let info = server.sh("docker info");
    assert!(info.contains("apparmor") && info.contains("cgroupns") && info.contains(runtime), "{info}");

    let spin = "timeout 3 sh -c \"while :; do :; done\"; grep nr_throttled /sys/fs/cgroup/cpu.stat";
    let cpu = run("--cpus 0.1", spin);
    assert!(cpu.contains("nr_throttled ") && !cpu.ends_with("nr_throttled 0"), "{runtime}: {cpu}");
    let memory = run("-m 32m", "dd if=/dev/zero of=/dev/null bs=64M count=1");
    assert!(memory.ends_with("exit 137"), "{runtime}: {memory}");
    let pids = run("--pids-limit 20", "for _ in $(seq 30); do sleep 60 & done");
    assert!(pids.contains("can't fork"), "{runtime}: {pids}");

    // The capability allows the mount, so only AppArmor can deny it.
    let mount = "cat /proc/self/attr/current; mount -t tmpfs none /tmp && echo mounted";
    let confined = run("--cap-add SYS_ADMIN", mount);
    assert!(confined.contains("(enforce)") && confined.contains("denied"), "{runtime}: {confined}");
    let unconfined = run("--cap-add SYS_ADMIN --security-opt apparmor=unconfined", mount);
    assert!(unconfined.ends_with("mounted"), "{runtime}: {unconfined}");

    server.sh("swarmctl service create --name mounting --constraint node.role==manager --cap-add SYS_ADMIN \
        --stop-grace-period 1s $IMG");
    let task = server.sh(&format!("swarmctl task exec mounting.1 -- sh -c '{mount}'"));
    assert!(task.contains("swarmd-mounting") && task.ends_with("mounted"), "{runtime}: {task}");
    server.sh("swarmctl service rm mounting");

    server.sh(
        "swarmctl service create --detach --name greedy --constraint node.role==manager --limit-memory 32M \
            --restart-condition none $IMG dd if=/dev/zero of=/dev/null bs=64M count=1",
    );
    server.guest.wait(
        "the task to run out of memory",
        "swarmctl service ps --no-trunc greedy | grep 'out of memory'",
    );
    server.sh("swarmctl service rm greedy");
}

fn a_reservation_raises_the_weight(server: &Server, runtime: &str) {
    server.sh("swarmctl service create --name reserving --constraint node.role==manager --reserve-cpu 0.25 \
        --stop-grace-period 1s $IMG");
    let weight = server.sh("swarmctl task exec reserving.1 -- cat /sys/fs/cgroup/cpu.weight");
    assert_eq!(weight, "125", "{runtime}");
    let profile =
        server.sh("docker inspect --format '{{.AppArmorProfile}}' $(docker ps -q -f name=reserving)");
    assert_eq!(profile, "swarmd-default");
    server.sh("swarmctl service rm reserving");
}

/// With this option, crun stacks its own AppArmor profile on ours, which changes the label of a signal's peer.
fn signals_pass_without_new_privileges(server: &Server) {
    server.sh(&format!("docker run -d --name reloading --security-opt no-new-privileges {}:1", server.nginx));
    server.guest.wait("nginx", "docker exec reloading wget -qO- 127.0.0.1");
    let label = server.sh("docker exec reloading cat /proc/1/attr/current");
    assert!(label.contains("swarmd-default"), "{label}");

    server.sh("docker exec reloading nginx -e stderr -s reload");
    server.guest.wait("nginx to reload", "docker logs reloading 2>&1 | grep reconfiguring");
    server.sh("docker rm -f reloading");
}

pub fn stats_show_what_a_container_uses(server: &Server) {
    server.sh("docker run -d --name busy -m 64m --cpus 0.1 $IMG \
        sh -c 'dd if=/dev/zero of=/file bs=1M count=2 conv=fsync; touch /written; while :; do :; done'");
    server.guest.wait("the file to be written", "docker exec busy test -e /written");
    let stats = server.sh("docker stats --no-stream --format '{{json .}}' busy");
    server.sh("docker rm -f busy");
    let stats: serde_json::Value = serde_json::from_str(&stats).unwrap();
    let column = |name: &str| stats[name].as_str().unwrap();
    assert_ne!(column("CPUPerc"), "0.00%", "{stats}");
    assert!(column("MemUsage").ends_with("/ 64MiB") && !column("MemUsage").starts_with("0B"), "{stats}");
    assert!(column("BlockIO").ends_with("MB"), "{stats}");
    assert_eq!(column("PIDs"), "1", "{stats}");
}

/// A stock Raspberry Pi boots like this.
pub fn tasks_run_with_a_warning_without_the_memory_controller(server: &Server) {
    server.sh("if grep -w memory /sys/fs/cgroup/cgroup.controllers; then false; fi");
    server.sh("swarmctl service create --name small --constraint node.role==manager --limit-memory 32M \
        --reserve-memory 16M --stop-grace-period 1s $IMG");
    for command in ["swarmctl service ps --no-trunc small", "swarmctl info"] {
        let shown = server.sh(&format!("{command} 2>&1"));
        assert!(shown.contains("cgroup_enable=memory"), "{shown}");
    }
    assert_eq!(server.sh("docker run --rm -m 32m $IMG echo works"), "works");
    server.sh("swarmctl service rm small");
}
