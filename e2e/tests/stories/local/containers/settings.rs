//! The rarer flags of `run` have their effect in the container.

use std::fs;

use serde_json::json;

use super::Docker;

const NO_MKDIR: &str = r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["mkdir","mkdirat"],"action":"SCMP_ACT_ERRNO"}]}"#;

/// No driver has the device 240:0, so the error tells whether the cgroup allows it.
const CHECKS: &str = r#"set -ex
    mkdir /new 2>&1 | grep -q 'not permitted'
    mknod /dev/allowed c 240 0; cat /dev/allowed 2>&1 | grep -q 'No such device'
    mknod /dev/other c 240 1; cat /dev/other 2>&1 | grep -q 'not permitted'
    [ -z "$(grep -v ':/$' /proc/self/cgroup)" ]
    [ -z "$(grep ' /proc/' /proc/mounts)" ]
    [ -e /sys/fs/cgroup/cgroup.controllers ] || [ "$(cat /sys/fs/cgroup/memory/memory.swappiness)" = 0 ]
    echo shared >/dev/shm/note"#;

pub(super) fn reach_the_kernel(docker: &Docker<'_>) {
    let (host, folder) = (docker.host, docker.host.folder().display());
    fs::write(host.folder().join("seccomp.json"), NO_MKDIR).unwrap();
    fs::write(host.folder().join("labels"), "# Two of them.\nkept=1\nreplaced=1\n").unwrap();
    let run = format!(
        "swarmctl run --detach --name tuned --cidfile {folder}/cid --label-file {folder}/labels --label replaced=2 \
         --security-opt seccomp={folder}/seccomp.json --security-opt systempaths=unconfined --cgroupns private \
         --memory-swappiness 0 --cpuset-mems 0 --ipc shareable --shm-size 8m --device-cgroup-rule 'c 240:0 r' $IMG sleep 1234"
    );
    let id = host.sh(&run).ok();
    assert_eq!(fs::read_to_string(host.folder().join("cid")).unwrap(), id);
    host.sh(&format!("swarmctl exec tuned sh -c {}", e2e::quoted(CHECKS))).ok();
    let shown = docker.inspect("tuned");
    assert_eq!(shown["Config"]["Labels"], json!({ "kept": "1", "replaced": "2" }));
    assert_eq!(
        json!([shown["HostConfig"]["CgroupnsMode"], shown["HostConfig"]["MaskedPaths"]]),
        json!(["private", []])
    );

    let seen = docker
        .sh("docker run --rm --pid container:tuned --ipc container:tuned $IMG \
            sh -c 'cat /dev/shm/note /proc/1/cmdline'")
        .ok();
    assert_eq!(seen, "shared\nsleep\x001234\0");
    docker.sh("docker rm --force tuned").ok();

    let annotated = json!({ "Image": docker.image, "HostConfig": { "Annotations": { "a": "b" } } });
    assert_eq!(host.request("POST /containers/create?name=annotated", &annotated.to_string()).0, 201);
    let (_, listed) =
        host.request("GET /containers/json?all=1&filters=%7B%22name%22:%5B%22annotated%22%5D%7D", "");
    assert_eq!(listed[0]["HostConfig"]["Annotations"], json!({ "a": "b" }));
    docker.sh("docker rm annotated").ok();

    let sized = json!({ "Image": docker.image, "Cmd": ["stty", "size"], "Tty": true, "HostConfig": { "ConsoleSize": [7, 9] } });
    assert_eq!(host.request("POST /containers/create?name=sized", &sized.to_string()).0, 201);
    assert_eq!(docker.sh("docker start --attach sized").ok(), "7 9");
}
