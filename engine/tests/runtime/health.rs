//! Health checks in real containers.

use std::fs;
use std::io::Cursor;
use std::time::{Duration, Instant};

use engine::Error;
use engine::health::{HealthCheck, HealthSettings, Probed};
use engine::runtime::containerd::Containerd;
use engine::runtime::{ContainerConfig, Runtime};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::image::Image;
use crate::node::{Node, until, within_limit};

fn shell(line: &str) -> HealthCheck {
    HealthCheck {
        command: ["/bin/sh", "-c", line].map(str::to_owned).into(),
        interval: Duration::from_secs(1),
        timeout: Duration::from_secs(30),
        retries: 3,
        start_period: Duration::ZERO,
        start_interval: Duration::from_secs(1),
    }
}

async fn probe(node: &Node, id: &str, line: &str) -> Probed {
    within_limit(node.runtime().probe(id, &shell(line))).await.unwrap()
}

/// A container whose first process reaps orphans.
async fn container(node: &Node, id: &str) -> u32 {
    node.start_container(&node.script(id, "while :; do sleep 1000; done")).await
}

/// The names of a container's processes without its first one. Zombies are marked with Z.
fn other_processes(node: &Node, id: &str, own: u32) -> Vec<String> {
    let group = node.cgroup_file(id, "pids", "cgroup.procs");
    let pids = fs::read_to_string(group).unwrap();
    let pids = pids.lines().filter(|pid| pid.parse() != Ok(own));
    let stats = pids.filter_map(|pid| fs::read_to_string(format!("/proc/{pid}/stat")).ok());
    let names = stats.map(|stat| stat.split(' ').skip(1).take(2).collect::<Vec<_>>().join(" "));
    names.filter(|name| !name.contains("sleep") || name.ends_with('Z')).collect()
}

/// A check that never ends, and uses no CPU time. Its output exceeds what pipes hold, so `tail` runs only once
/// the shim has finished starting the check and passes the output on.
fn endless() -> HealthCheck {
    shell("head -c 1000000 /dev/zero; /bin/tail -f /dev/null")
}

fn runs_endless_check(node: &Node, id: &str, own: u32) -> bool {
    other_processes(node, id, own).iter().any(|name| name.contains("(tail)"))
}

/// Starts the endless check, and stops waiting for it once it runs.
async fn abandon_check(node: &Node, id: &str, own: u32) {
    let check = endless();
    tokio::select! {
        result = node.runtime().probe(id, &check) => panic!("the check has ended: {result:?}"),
        () = until("the check runs", || runs_endless_check(node, id, own)) => {}
    }
}

fn leftover_pipes(node: &Node, id: &str) -> Vec<std::ffi::OsString> {
    let files = fs::read_dir(node.config.data_root.join("containers").join(id).join("etc")).unwrap();
    files.map(|file| file.unwrap().file_name()).filter(|name| name == "health").collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_runs_with_the_settings_of_its_container() {
    let node = Node::start().await;
    let config = ContainerConfig {
        user: "web".into(),
        dir: "/tmp".into(),
        env: vec!["COLOUR=red".into()],
        ..node.script("as-itself", "while :; do sleep 1000; done")
    };
    node.start_container(&config).await;
    let result =
        probe(&node, "as-itself", "id -u; pwd; echo $COLOUR; hostname; cat /proc/1/comm; exit 3").await;
    assert_eq!(result, Probed { exit_code: Some(3), output: "101\n/tmp\nred\nas-itself\nsh\n".into() });
    let both = probe(&node, "as-itself", "echo out; echo err >&2").await;
    assert_eq!(both.exit_code, Some(0));
    let mut lines: Vec<_> = both.output.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["err", "out"]);

    let absent = HealthCheck { command: vec!["/bin/none".into()], ..shell("") };
    let result = node.runtime().probe("as-itself", &absent).await.unwrap();
    assert_eq!(result.exit_code, None);
    assert!(
        result.output.contains("/bin/none") && result.output.contains("no such file"),
        "{}",
        result.output
    );
    assert!(leftover_pipes(&node, "as-itself").is_empty());
    node.runtime().shutdown().await;
}

/// An exec ends in the same way. By themselves, newer shims wait for ten seconds.
#[tokio::test(flavor = "multi_thread")]
async fn a_child_that_keeps_the_output_open_is_not_waited_for() {
    let node = Node::start().await;
    container(&node, "parent").await;
    let result = probe(&node, "parent", "(sleep 9; echo late) & echo early").await;
    assert_eq!(result, Probed { exit_code: Some(0), output: "early\n".into() });
    assert_eq!(probe(&node, "parent", "echo next").await.output, "next\n");
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_output_is_cut_and_does_not_block() {
    let node = Node::start().await;
    container(&node, "much").await;
    let result = probe(&node, "much", "head -c 50000000 /dev/zero | tr '\\0' x; exit 1").await;
    assert_eq!((result.exit_code, result.output.len()), (Some(1), 4096));
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_is_killed_with_its_processes_after_the_timeout() {
    let node = Node::start().await;
    let own = container(&node, "long").await;
    let check = HealthCheck {
        timeout: Duration::from_millis(300),
        ..shell("(while :; do :; done) & (exec cat /dev/zero >/dev/null) & echo begun; while :; do :; done")
    };
    for _ in 0..3 {
        let begun = Instant::now();
        let result = within_limit(node.runtime().probe("long", &check)).await.unwrap();
        assert_eq!(
            (result.exit_code, result.output.as_str()),
            (None, "Health check exceeded timeout (300ms): begun\n")
        );
        assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
        until("nothing is left of the check", || other_processes(&node, "long", own).is_empty()).await;
    }
    assert_eq!(probe(&node, "long", "true").await.exit_code, Some(0));
    // There are as many shims as containers, and nothing is left of the health check in containerd or on disk.
    let shims = node.place.processes().into_iter().filter(|pid| {
        fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default().starts_with("containerd-shim")
    });
    assert_eq!(shims.count(), 1);
    assert!(leftover_pipes(&node, "long").is_empty());
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_check_is_killed_first() {
    let node = Node::start().await;
    let own = container(&node, "again").await;
    for _ in 0..3 {
        abandon_check(&node, "again", own).await;
        assert!(runs_endless_check(&node, "again", own));
        assert_eq!(probe(&node, "again", "true").await.exit_code, Some(0));
        until("only one at a time", || !runs_endless_check(&node, "again", own)).await;
    }

    // A container ends while its health check runs.
    abandon_check(&node, "again", own).await;
    within_limit(node.runtime().stop("again", None, Duration::ZERO)).await.unwrap();
    let ended = node.runtime().probe("again", &endless()).await;
    assert!(matches!(ended, Err(Error::NotRunning { .. })), "{ended:?}");
    within_limit(node.runtime().remove("again")).await.unwrap();
    let absent = node.runtime().probe("again", &endless()).await;
    assert!(matches!(absent, Err(Error::NoSuchContainer { .. })), "{absent:?}");
    assert_eq!(node.place.processes(), [node.runtime().containerd_pid().unwrap()]);
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_of_containerd_does_not_make_a_container_unhealthy() {
    let node = Node::start().await;
    let own = container(&node, "outlives").await;
    let runtime = node.runtime();
    let old = runtime.containerd_pid().unwrap();
    let endless = endless();
    let (result, ()) = tokio::join!(within_limit(runtime.probe("outlives", &endless)), async {
        until("the check runs", || runs_endless_check(&node, "outlives", own)).await;
        kill(Pid::from_raw(old.try_into().unwrap()), Signal::SIGKILL).unwrap();
    });
    assert!(result.is_err(), "{result:?}");
    until("another containerd runs", || runtime.containerd_pid().is_some_and(|pid| pid != old)).await;
    let again = async {
        loop {
            match runtime.probe("outlives", &shell("true")).await {
                Ok(result) => return result,
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    };
    assert_eq!(within_limit(again).await, Probed { exit_code: Some(0), output: String::new() });
    until("the first is gone", || !runs_endless_check(&node, "outlives", own)).await;
    runtime.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_override_the_images_check_and_are_saved() {
    let mut node = Node::start().await;
    let image = Image::new(json!({
        "Entrypoint": ["/bin/sh", "-c"],
        "Shell": ["/bin/sh", "-ec"],
        "Healthcheck": {"Test": ["CMD-SHELL", "false; true"], "Interval": 2_000_000_000_i64, "Retries": 7},
    }));
    let archive = image.docker_archive("test/checked:v1");
    node.images().load_named(Box::new(Cursor::new(archive))).await.unwrap();
    let config = |id: &str, health| ContainerConfig {
        image: "test/checked:v1".into(),
        health,
        ..node.script(id, "while :; do sleep 1000; done")
    };
    let own = HealthSettings { retries: 2, timeout: Duration::from_secs(9), ..HealthSettings::default() };
    let none = HealthSettings { test: vec!["NONE".into()], ..HealthSettings::default() };
    let (own, none) = (config("own", own), config("none", none));
    for (config, is_checked) in [(&own, true), (&none, false), (&node.script("plain", "sleep 100"), false)] {
        node.runtime().create(config).await.unwrap();
        assert_eq!(node.runtime().start(&config.id).await.unwrap().is_checked, is_checked, "{}", config.id);
    }
    assert_eq!(node.runtime().health_check("none").await.unwrap(), None);

    // The next process finds the same health check.
    node.runtime().shutdown().await;
    node.runtime = Some(Containerd::start(node.config.clone()).await.unwrap().into());
    let check = node.runtime().health_check("own").await.unwrap().unwrap();
    assert_eq!(check.command, ["/bin/sh", "-ec", "false; true"]);
    assert_eq!((check.interval, check.timeout), (Duration::from_secs(2), Duration::from_secs(9)));
    assert_eq!((check.retries, check.start_interval), (2, Duration::from_secs(5)));
    assert_eq!(within_limit(node.runtime().probe("own", &check)).await.unwrap().exit_code, Some(1));
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_is_paused_while_checks_start_can_be_resumed() {
    let node = Node::start().await;
    container(&node, "paused").await;
    let runtime = node.runtime();
    let check = shell("true");

    // Each pause meets the start of the check at a later point.
    for delay in (0..120).step_by(4).map(Duration::from_millis) {
        let pausing = async {
            tokio::time::sleep(delay).await;
            runtime.control.pause("paused").await.unwrap();
            runtime.control.resume("paused").await.unwrap();
        };
        // A check that comes during the pause is refused.
        let (_, ()) = tokio::join!(runtime.probe("paused", &check), within_limit(pausing));
    }

    assert_eq!(probe(&node, "paused", "true").await.exit_code, Some(0));
    runtime.shutdown().await;
}
