//! The output of containers: both streams, rotation, and readers that follow it.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::logs::writer::Limits;
use engine::logs::{LogQuery, LogSource};
use engine::runtime::{ContainerConfig, Runtime};
use futures_util::StreamExt;
use futures_util::future::join;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use proto::model::Sensitive;
use tokio::io::AsyncReadExt;

use crate::node::{Node, within_limit};

#[tokio::test(flavor = "multi_thread")]
async fn output_is_rotated_and_followed() {
    let limits = Limits { max_bytes: 100_000, max_files: 2 };
    let node = Node::start_with(|config| config.log_limits = limits).await;
    let runtime = node.runtime();
    // This reader starts before the container, and reads as fast as it writes.
    let mut slow = node.script(
        "slow",
        "for i in $(seq 300); do echo line $i; [ $((i % 100)) = 0 ] && sleep 0.3; done; true",
    );
    slow.labels.clear();
    runtime.create(&slow).await.unwrap();
    let follower = runtime.logs("slow", LogQuery { follow: true, ..LogQuery::default() });
    runtime.start("slow").await.unwrap();
    let lines = within_limit(follower.map(Result::unwrap).collect::<Vec<_>>());
    let (lines, exit) = tokio::join!(lines, runtime.wait("slow"));
    assert_eq!(exit.unwrap().code, 0);
    assert_eq!(lines.len(), 300);
    assert!(lines.windows(2).all(|pair| pair[0].time <= pair[1].time));
    assert_eq!(lines[299].data, b"line 300\n");

    // This container writes much more than is kept.
    let much = node.script("much", "seq 20000; head -c 40000 /dev/zero | tr '\\0' y");
    let (exit, kept) = node.run(&much).await;
    assert_eq!(exit.code, 0);
    let directory = node.config.data_root.join("containers/much/log");
    let bytes: u64 =
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().metadata().unwrap().len()).sum();
    assert!((50_000..=2 * 100_000).contains(&bytes), "{bytes}");
    let y: usize = kept.iter().map(|line| line.data.iter().filter(|byte| **byte == b'y').count()).sum();
    assert_eq!(y, 40_000);

    // This container writes bytes that are not UTF-8.
    let (_, binary) = node.run(&node.script("binary", "printf '\\377\\n' >&2")).await;
    assert_eq!((binary.len(), binary[0].source, &*binary[0].data), (1, LogSource::Stderr, &b"\xff\n"[..]));

    let tail = runtime.logs("slow", LogQuery { tail: Some(2), ..LogQuery::default() });
    let tail: Vec<_> = tail.map(|line| line.unwrap().data).collect().await;
    assert_eq!(tail, [b"line 299\n", b"line 300\n"]);
    let since = LogQuery { since: Some(lines[298].time), ..LogQuery::default() };
    assert_eq!(
        runtime.logs("slow", since).count().await,
        2 + lines[..298].iter().filter(|line| line.time == lines[298].time).count()
    );
    runtime.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminal_merges_both_streams() {
    let node = Node::start().await;
    let mut config = node.script("tty", "[ -t 1 ] && echo terminal; echo err >&2");
    config.tty = true;
    let output = node.stdout_of(&config).await;
    assert_eq!(output, "terminal\r\nerr\r\n");
    node.runtime().shutdown().await;
}

fn with_driver(config: ContainerConfig, driver: &str, options: &[(&str, &str)]) -> ContainerConfig {
    let log_options = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    ContainerConfig { log_driver: driver.to_owned(), log_options, ..config }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_driver_sends_the_output_and_keeps_the_files() {
    let node = Node::start().await;
    let runtime = node.runtime();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("tcp://{}", listener.local_addr().unwrap());
    let options = [("gelf-address", &*address), ("tag", "{{.Name}}/{{.ImageID}}"), ("env-regex", "^APP_")];
    let mut config = with_driver(node.script("gelf", "seq 5000"), "gelf", &options);
    config.env = vec!["APP_TIER=front".to_owned()];
    config.secret_env.insert("APP_PASSWORD".to_owned(), Arc::new(Sensitive::new(b"pw-17".to_vec())));
    runtime.create(&config).await.unwrap();
    runtime.stdio.save_names(&config, "web", "plain", "sha256:0123456789abcdef").unwrap();
    runtime.start("gelf").await.unwrap();
    let mut sent = String::new();
    let (mut stream, _) = within_limit(listener.accept()).await.unwrap();
    // The shim ends the logger's pipes only when the task is removed.
    let (read, exit) = within_limit(join(stream.read_to_string(&mut sent), runtime.wait("gelf"))).await;
    assert!(read.is_ok() && exit.is_ok());
    let messages = sent.split_terminator('\0').map(|json| serde_json::from_str(json).unwrap());
    let messages: Vec<serde_json::Value> = messages.collect();
    assert_eq!((messages.len(), node.output("gelf").await.len()), (5000, 5000));
    let fields =
        ["short_message", "_tag", "_APP_TIER", "_container_id"].map(|name| messages[4999][name].clone());
    assert_eq!(fields, ["5000", "web/0123456789ab", "front", "gelf"]);
    assert!(!sent.contains("pw-17"));

    let address = format!("unix://{}/away", node.place.root.display());
    let away = with_driver(node.script("away", "seq 3"), "syslog", &[("syslog-address", &address)]);
    let (exit, lines) = node.run(&away).await;
    let report = String::from_utf8_lossy(&lines[3].data);
    assert!(
        exit.code == 0 && report.starts_with(&format!("swarm-logger: 3 lines were not sent to {address}"))
    );
    runtime.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_has_its_own_limits_or_no_files() {
    let node = Node::start().await;
    let runtime = node.runtime();
    let names = |id: &str| {
        let entries = std::fs::read_dir(node.config.data_root.join(format!("containers/{id}/log"))).unwrap();
        BTreeSet::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()))
    };
    let small =
        with_driver(node.script("small", "seq 1000"), "local", &[("max-size", "10k"), ("max-file", "2")]);
    let (_, lines) = node.run(&small).await;
    assert!((130..300).contains(&lines.len()) && lines.last().unwrap().data == b"1000\n", "{}", lines.len());
    assert_eq!(Vec::from_iter(names("small")), ["json.log", "json.log.1.gz", "lock"]);

    runtime.create(&with_driver(node.script("none", "echo hello"), "none", &[])).await.unwrap();
    let attached = runtime.stdio.attach("none", false).await;
    runtime.start("none").await.unwrap();
    within_limit(runtime.wait("none")).await.unwrap();
    let chunks = within_limit(attached.await.unwrap().map(|chunk| chunk.unwrap().data).concat()).await;
    assert_eq!(chunks, b"hello\n");
    assert!(node.output("none").await.is_empty());
    assert_eq!(Vec::from_iter(names("none")), ["lock"]);

    runtime.create(&with_driver(node.script("wrong", "true"), "", &[("env-regex", "(")])).await.unwrap();
    let error = runtime.start("wrong").await.unwrap_err().to_string();
    assert!(error.starts_with(r#"invalid log driver: options.env-regex has the value "(""#), "{error}");
    runtime.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_fails_if_its_logger_was_killed_but_may_close_its_output() {
    let node = Node::start().await;
    let script = "trap 'exit 0' USR1; echo ready; sleep 600 & wait";
    node.start_container(&node.script("silent", script)).await;
    node.wait_for_output("silent", "ready").await;

    let logger = std::fs::read_to_string(node.config.data_root.join("containers/silent/log/lock")).unwrap();
    kill(Pid::from_raw(logger.trim().parse().unwrap()), Signal::SIGKILL).unwrap();
    let exit = within_limit(node.runtime().wait("silent")).await.unwrap();
    assert_eq!((exit.code, exit.lost_logger), (141, true));

    let (exit, _) = node.run(&node.script("closes", "exec >&- 2>&-; sleep 1")).await;
    assert_eq!((exit.code, exit.lost_logger), (0, false));
    node.runtime().shutdown().await;
}
