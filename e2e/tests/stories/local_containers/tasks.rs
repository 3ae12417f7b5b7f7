//! Tools for debugging and for backups treat the container of a task like any other.

use super::Docker;

/// The host is a swarm with the service `my-web` on `my-multi-host-network`.
pub(super) fn tools_reach_into_a_task(docker: &Docker<'_>) {
    docker.ok(
        "service create -d --name db --network my-multi-host-network --mount src=rows,dst=/rows --mount dst=/scratch \
         --publish mode=host,published=5432,target=80 --stop-grace-period 0s IMG sleep 4321",
    );
    let task = &docker.host.wait_running("db", 1)[0];
    let id = &task.id;
    let listed = docker.ok(&format!(
        "ps --no-trunc --filter id={id} --format {{{{.Image}}}},{{{{.Ports}}}},{{{{.Mounts}}}}"
    ));
    assert!(
        listed.starts_with(&docker.image)
            && listed.contains("0.0.0.0:5432->80/tcp")
            && listed.contains("rows"),
        "{listed}"
    );
    assert!(docker.ok(&format!("port {id} 80")).starts_with("0.0.0.0:5432"));

    docker.ok(&format!("exec {id} -- echo named >/rows/a; echo anonymous >/scratch/a"));
    docker.ok(&format!("run -d --name tool --network container:{id} --pid container:{id} --volumes-from {id}:ro IMG sleep 1000"));
    let seen =
        docker.ok("exec tool -- cat /rows/a /scratch/a /proc/1/cmdline; ip address; nslookup -type=a my-web");
    assert!(seen.starts_with("named\nanonymous\nsleep\x004321"), "{seen}");
    assert!(seen.contains(&format!("inet {}/", task.address("10.0.9."))), "{seen}");

    // The tool ends with the task's first process, and does not keep the task from being removed.
    docker.ok("service rm db");
    assert_eq!(docker.ok("wait tool"), "137");
    assert!(docker.run("start tool").stderr.contains("which is not running"));
    docker.ok("rm tool");
}
