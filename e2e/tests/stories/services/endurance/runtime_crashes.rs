//! containerd and the shim are killed before and after each call of the OCI runtime that starts or stops a task.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use e2e::leaks::{wait_no_trace, warm_up};
use e2e::{Host, Lab, TIMEOUT, wait};

/// Stands in for runc. A file such as `before-create` beside it names the victim of that step, and is removed at the kill.
/// Only a shim's calls are steps: swarmd too calls `delete`, whenever it finds the remains of an earlier crash.
const RUNC: &str = r#"#!/bin/sh
grep -qs ^containerd-shim /proc/$PPID/comm || exec runc "$@"
host=${0%/*}
for verb; do case $verb in create | start | kill | delete) break ;; esac; done
crash() {
    { read -r victim <"$host/$1-$verb" && rm "$host/$1-$verb"; } 2>/dev/null || return 0
    read -r containerd _ <"$host/run/containerd/containerd.pid"
    if [ "$victim" = shim ]; then kill -9 $PPID; else kill -9 "$containerd"; fi
}
crash before
if [ -e "$host/during-$verb" ]; then
    for id; do :; done
    cat "$host"/run/runc/*/"$id"/exec.fifo >/dev/null
    crash during
    exit 1
fi
[ -e "$host/after-$verb" ] || exec runc "$@"
runc "$@" || exit
crash after
"#;

#[test]
fn a_task_starts_and_stops_whenever_containerd_or_its_shim_is_killed() {
    let lab = Lab::new("containerd or a shim is killed at each step", 1);
    let h1 = lab.host(1);
    let runc = h1.folder().join("crashing-runc");
    fs::write(&runc, RUNC).unwrap();
    fs::set_permissions(&runc, fs::Permissions::from_mode(0o755)).unwrap();
    h1.launch_with_more(&["--oci-runtime", runc.to_str().unwrap()]);
    h1.wait_ready();
    h1.init("");
    let before = warm_up(&lab, h1);
    // This is left if runc outlives its shim, and creates a mount point after containerd has unmounted the container's files.
    let bundles = h1.folder().join("run/containerd/state/io.containerd.runtime.v2.task/swarm");
    fs::create_dir_all(bundles.join("orphan/rootfs/proc")).unwrap();

    for victim in ["shim", "containerd"] {
        for moment in ["before", "after"] {
            for (at_start, at_stop) in [("create", "kill"), ("start", "delete")] {
                let name = format!("{victim}-{moment}-{at_start}");
                let plan = |verb: &str| {
                    let path = h1.folder().join(format!("{moment}-{verb}"));
                    fs::write(&path, format!("{victim}\n")).unwrap();
                    path
                };
                start(&lab, &name, &plan(at_start));
                remove(h1, &name, &plan(at_stop));
            }
        }
    }

    // runc dies after it has released the process, and before it removes the pipe through which it does that.
    let plan = h1.folder().join("during-start");
    fs::write(&plan, "containerd\n").unwrap();
    start(&lab, "half-started", &plan);
    h1.sh("swarmctl service ps --no-trunc half-started").prints("the process may have run");
    h1.sh("swarmctl service rm half-started").ok();

    wait_no_trace(h1, &before);
}

/// containerd names a snapshot's directory before it saves the number.
#[test]
fn the_directory_of_an_unsaved_snapshot_fails_no_task() {
    let lab = Lab::new("containerd was killed while it created a snapshot", 1);
    let h1 = lab.host(1);
    h1.start();
    let snapshots = h1.data_root().join("containerd/io.containerd.snapshotter.v1.overlayfs/snapshots");
    // A pull, a look into the image and a start each create a snapshot.
    for number in 1..=5 {
        fs::create_dir_all(snapshots.join(format!("{number}/fs"))).unwrap();
    }
    assert_eq!(h1.sh("swarmctl run --rm --network none $IMG echo works").ok(), "works");
}

fn start(lab: &Lab, service: &str, plan: &Path) {
    let h1 = lab.host(1);
    h1.sh(&format!(
        "swarmctl service create --name {service} --detach --restart-delay 100ms \
         --stop-grace-period 100ms $IMG"
    ))
    .ok();
    let works = |task: &str| h1.sh(&format!("swarmctl task exec {task} true")).succeeded();
    h1.wait_tasks(&format!("a task of {service} that works"), TIMEOUT, service, |tasks| {
        let is_alone = tasks.iter().filter(|task| task.should_run()).count() == 1;
        (is_alone && tasks.iter().any(|task| task.running() && works(&task.id))).then_some(())
    });
    assert!(!plan.exists(), "nothing was killed at {}", plan.display());
}

fn remove(host: &Host, service: &str, plan: &Path) {
    host.sh(&format!("swarmctl service rm {service}")).ok();
    wait(&format!("the containers of {service} to go"), TIMEOUT, || {
        match fs::read_dir(host.data_root().join("containers")).unwrap().count() {
            0 => Ok(()),
            left => Err(format!("{left} are left")),
        }
    });
    assert!(!plan.exists(), "nothing was killed at {}", plan.display());
}
