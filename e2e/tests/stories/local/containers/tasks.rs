//! Tools for debugging and for backups treat the container of a task like any other.

use super::Docker;

/// The host is a swarm with the service `my-web` on `my-multi-host-network`.
pub(super) fn tools_reach_into_a_task(docker: &Docker<'_>) {
    docker
        .sh("docker service create -d --name db --network my-multi-host-network \
            --mount src=rows,dst=/rows --mount dst=/scratch \
            --publish mode=host,published=5432,target=80 --stop-grace-period 0s $IMG sleep 4321")
        .ok();
    let task = &docker.host.wait_running("db", 1)[0];
    let id = &task.id;
    let listed = docker
        .sh(&format!(
            "docker ps --no-trunc --filter id={id} --format \
             {{{{.Image}}}},{{{{.Ports}}}},{{{{.Mounts}}}}"
        ))
        .ok();
    assert!(
        listed.starts_with(&docker.image)
            && listed.contains("0.0.0.0:5432->80/tcp")
            && listed.contains("rows"),
        "{listed}"
    );
    assert!(docker.sh(&format!("docker port {id} 80")).ok().starts_with("0.0.0.0:5432"));

    docker.sh(&format!("docker exec {id} sh -c 'echo named >/rows/a; echo anonymous >/scratch/a'")).ok();
    docker
        .sh(&format!(
            "docker run -d --name tool --network container:{id} --pid container:{id} \
             --volumes-from {id}:ro $IMG sleep 1000"
        ))
        .ok();
    let seen = docker
        .sh("docker exec tool \
            sh -c 'cat /rows/a /scratch/a /proc/1/cmdline; ip address; nslookup -type=a my-web.'")
        .ok();
    assert!(seen.starts_with("named\nanonymous\nsleep\x004321"), "{seen}");
    assert!(seen.contains(&format!("inet {}/", task.address("10.0.9."))), "{seen}");

    // The tool ends with the task's first process, and does not keep the task from being removed.
    docker.sh("docker service rm db").ok();
    assert_eq!(docker.sh("docker wait tool").ok(), "137");
    assert!(docker.sh("docker start tool").stderr.contains("which is not running"));
    docker.sh("docker rm tool").ok();
}
