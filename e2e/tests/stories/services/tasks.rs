//! The environment of a task: the options of its service, and Docker's defaults for the rest.

use std::time::{Duration, Instant};

use e2e::{Lab, TIMEOUT, TaskProcess, wait};

use super::start_service;

/// Creates a service with one task, and returns the task's process once it has run the shell script `setup`.
fn create_task(lab: &Lab, name: &str, flags: &str, setup: &str) -> TaskProcess {
    let script = e2e::quoted(&format!("{setup}\necho is set up; sleep 1000 & wait"));
    let tasks = start_service(lab, name, 1, &format!("{flags} $IMG sh -c {script}"));
    lab.host(1).wait_output(&format!("swarmctl service logs --raw {name}"), "is set up");
    lab.enter(&tasks[0])
}

pub fn a_task_has_the_options_of_its_service(lab: &Lab) {
    let given = lab.folder().join("given");
    std::fs::create_dir(&given).unwrap();
    std::fs::write(given.join("file"), "from outside").unwrap();
    let bind = format!("type=bind,source={},target=/given,readonly", given.display());
    let options = format!(
        "--env COLOUR=red --user web --workdir /home --hostname box --read-only \
         --mount type=tmpfs,target=/scratch,tmpfs-size=1m --mount {bind} --container-label a=b \
         --limit-memory 64m --limit-cpu 0.5 --limit-pids 50 --reserve-memory 32m"
    );
    let inside = create_task(lab, "options", &options, "");

    let environment = std::fs::read_to_string(format!("/proc/{}/environ", inside.pid)).unwrap();
    assert!(environment.split('\0').any(|line| line == "COLOUR=red"), "{environment}");
    assert!(environment.split('\0').any(|line| line == "VERSION=1"), "the image's own stays: {environment}");
    let status = std::fs::read_to_string(format!("/proc/{}/status", inside.pid)).unwrap();
    assert!(status.contains("Uid:\t1000\t1000"), "{status}");
    assert_eq!(std::fs::read_link(format!("/proc/{}/cwd", inside.pid)).unwrap().to_str(), Some("/home"));
    assert_eq!(inside.sh("hostname").ok(), "box");
    assert_eq!(inside.sh("cat /given/file").ok(), "from outside");
    assert!(!inside.sh("touch /given/other").succeeded(), "a read-only mount is written");
    assert!(!inside.sh("touch /file").succeeded(), "a read-only root is written");
    inside.sh("touch /scratch/file").ok();

    let groups = std::fs::read_to_string(format!("/proc/{}/cgroup", inside.pid)).unwrap();
    assert_eq!(limit(&groups, "memory", ["memory.limit_in_bytes", "memory.max"]), "67108864");
    // Newer kernels ignore the reservation with cgroup v1, so it is compared with the effect of writing it here.
    let reservation = ["memory.soft_limit_in_bytes", "memory.low"];
    let reserved = limit(&groups, "memory", reservation);
    std::fs::write(limit_file(&groups, "memory", reservation), "33554432").unwrap();
    assert_eq!(reserved, limit(&groups, "memory", reservation));
    assert_eq!(limit(&groups, "pids", ["pids.max", "pids.max"]), "50");
    let quota = limit(&groups, "cpu", ["cpu.cfs_quota_us", "cpu.max"]);
    assert!(quota == "50000" || quota == "50000 100000", "{quota}");
}

/// Returns the value of a limit in the task's cgroup, by its file name in cgroup v1 or v2.
fn limit(groups: &str, controller: &str, names: [&str; 2]) -> String {
    let file = limit_file(groups, controller, names);
    std::fs::read_to_string(&file).unwrap_or_else(|error| panic!("{file}: {error}")).trim().to_owned()
}

fn limit_file(groups: &str, controller: &str, [one, two]: [&str; 2]) -> String {
    let path = |wanted: &dyn Fn(&str) -> bool| {
        let lines =
            groups.lines().filter_map(|line| line.split_once(':').and_then(|(_, rest)| rest.split_once(':')));
        lines.clone().find(|(controllers, _)| wanted(controllers)).map(|(_, path)| path.to_owned())
    };
    let separate = path(&|controllers| controllers.split(',').any(|name| name == controller));
    match separate {
        Some(path) => format!("/sys/fs/cgroup/{controller}{path}/{one}"),
        None => format!("/sys/fs/cgroup{}/{two}", path(&str::is_empty).unwrap()),
    }
}

pub fn a_task_has_dockers_defaults(lab: &Lab) {
    lab.host(1).create_network("plain-net", "10.1.3.0/24");
    // Commands that the story runs in the container have all capabilities, so the task itself must try the
    // mount.
    let mount = "mount -t tmpfs none /tmp || echo the mount is refused";
    let inside = create_task(lab, "plain", "--network plain-net", mount);

    let status = std::fs::read_to_string(format!("/proc/{}/status", inside.pid)).unwrap();
    // Docker's fourteen capabilities: chown, dac_override, fowner, fsetid, kill, setgid, setuid, setpcap,
    // net_bind_service, net_raw, sys_chroot, mknod, audit_write, setfcap.
    assert!(status.contains("CapBnd:\t00000000a80425fb"), "{status}");
    assert!(status.contains("CapEff:\t00000000a80425fb"), "{status}");
    assert!(status.contains("Seccomp:\t2"), "{status}");
    assert!(status.contains("NoNewPrivs:\t0"), "{status}");
    assert!(inside.sh("cat /etc/hosts").ok().contains("127.0.0.1"));
    inside.sh("cat /etc/resolv.conf").ok();
    assert_eq!(inside.sh("cat /etc/hostname").ok(), inside.sh("hostname").ok());
    assert_eq!(inside.sh("cat /proc/kcore 2>/dev/null | wc -c").ok(), "0", "masked paths");
    assert!(!inside.sh("echo 1 >/proc/sys/kernel/panic").succeeded(), "read-only paths");
    lab.host(1).sh("swarmctl service logs --raw plain").prints("the mount is refused");
}

pub fn waiting_ends_with_a_task_that_runs_once(lab: &Lab) {
    let (h1, image) = (lab.host(1), lab.web_image());
    h1.create_network("once-net", "10.1.77.0/24");
    let once = "swarmctl service create --restart-condition none --network once-net";
    // The task reaches its node by the name that stands for it.
    let output =
        h1.sh(&format!("{once} --host node:host-gateway --name once {image} ping -c 1 -W 5 node")).ok();
    assert!(output.contains("has ended with exit code 0"), "{output}");
    let output = h1.sh(&format!("{once} --name once-failing {image} sh -c 'exit 3'"));
    assert!(output.code == 1 && output.stderr.contains("non-zero exit (3)"), "{output}");
}

pub fn a_task_over_its_memory_limit_is_killed_and_reports_it(lab: &Lab) {
    let (h1, image) = (lab.host(1), lab.web_image());
    h1.sh(&format!(
        "swarmctl service create --detach --name hungry --limit-memory 16m --restart-condition none {image} \
         sh -c 'tail /dev/zero'"
    ))
    .ok();
    let error = h1.wait_tasks("a failed task", TIMEOUT, "hungry", |tasks| {
        tasks.iter().map(|task| task.error.clone()).find(|error| !error.is_empty())
    });
    assert!(error.contains("137") || error.to_lowercase().contains("memory"), "{error}");
}

pub fn a_task_waits_if_no_node_has_the_reserved_memory(lab: &Lab) {
    let (h1, image) = (lab.host(1), lab.web_image());
    h1.sh(&format!("swarmctl service create --detach --name big --reserve-memory 9999g {image}")).ok();
    let error = h1.wait_tasks("an explanation", TIMEOUT, "big", |tasks| {
        tasks.iter().map(|task| task.error.clone()).find(|error| !error.is_empty())
    });
    assert!(error.contains("2 nodes") && error.contains("insufficient memory"), "{error}");
}

pub fn stopping_uses_the_signal_and_the_grace_period(lab: &Lab) {
    let h1 = lab.host(1);
    let out = lab.folder().join("out");
    std::fs::create_dir(&out).unwrap();
    let bind = format!("type=bind,source={},target=/out", out.display());
    // One task ends at its signal; the other ignores signals and is killed after the grace period.
    let polite = "trap 'echo bye >/out/said; exit 0' USR1";
    create_task(lab, "polite", &format!("--stop-signal SIGUSR1 --mount {bind}"), polite);
    let stubborn = create_task(lab, "stubborn", "--stop-grace-period 2s", "trap '' TERM");

    h1.sh("swarmctl service rm polite").ok();
    wait("the first task to handle its signal", TIMEOUT, || std::fs::read_to_string(out.join("said")));

    let start = Instant::now();
    h1.sh("swarmctl service rm stubborn").ok();
    wait("the second task to be killed", Duration::from_secs(8), || match e2e::resident_kib(stubborn.pid) {
        None => Ok(()),
        Some(_) => Err("it runs"),
    });
    assert!(start.elapsed() >= Duration::from_millis(1800), "killed after {:?}", start.elapsed());
}

#[test]
fn logs_show_both_streams_of_all_replicas_and_survive_a_restart() {
    let lab = Lab::swarm("logs show both streams", 1, 1);
    let h1 = lab.host(1);
    let tasks = start_service(&lab, "web", 2, "--replicas 2 $IMG");
    let complete = || {
        wait("two lines of each task", TIMEOUT, || {
            let logs = h1.sh("swarmctl service logs web");
            let enough = tasks.iter().all(|task| logs.stdout.contains(&task.name));
            let out = logs.stdout.matches("serving as").count();
            let both =
                logs.stdout.matches("standard error").count() + logs.stderr.matches("standard error").count();
            if enough && out == 2 && both == 2 { Ok(()) } else { Err(logs) }
        });
    };
    complete();

    // Output written while the daemon is down is kept as well. The web server logs nothing by itself, so a
    // shell in one task writes to the standard output of process 1.
    let task = tasks.iter().find(|task| task.node == "h2").unwrap();
    lab.host(2).kill();
    lab.enter(task).sh("echo while away >/proc/1/fd/1").ok();
    lab.host(2).start();
    h1.wait_output("swarmctl service logs web", "while away");
    complete();
}

pub fn images_can_be_pulled_by_digest_and_loaded_from_an_archive(lab: &Lab) {
    let h1 = lab.host(1);
    let accept = "Accept: application/vnd.oci.image.index.v1+json";
    let head = format!("curl -sSfI -H '{accept}' http://192.168.77.1:5000/v2/web/manifests/2");
    let headers = h1.sh(&head).ok();
    let digest =
        headers.lines().find_map(|line| line.strip_prefix("Docker-Content-Digest: ")).unwrap().trim();
    let image = lab.image(&format!("web@{digest}"));
    start_service(lab, "by-digest", 1, &image);
    h1.sh("swarmctl task exec by-digest -- env").prints("VERSION=2");

    // This registry does not exist, so the image can only come from the archive.
    let archive = lab.archive("registry.invalid/loaded:2");
    let loaded = h1.sh(&format!("swarmctl image load --input {}", archive.display())).ok();
    assert!(loaded.contains("registry.invalid/loaded:2"), "{loaded}");
    let listed = h1.sh("swarmctl image ls").ok();
    assert!(listed.contains("web") && listed.contains("loaded"), "{listed}");
    start_service(lab, "loaded", 1, "--no-resolve-image registry.invalid/loaded:2");
    let refused = h1.sh("swarmctl image rm registry.invalid/loaded:2").refused();
    assert!(refused.contains("used by a container"), "{refused}");
    h1.sh("swarmctl image rm --force registry.invalid/loaded:2").ok();
}
