//! Secrets reach the processes of a task, and no disk.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use engine::events::Events;
use engine::exec::{AttachOptions, Processes, Streams, Target};
use engine::health::HealthSettings;
use engine::runtime::{ContainerConfig, ExecConfig, ProcessId, Runtime, SecretFile, Signal};
use proto::model::Sensitive;

use crate::node::{Node, within_limit};

const OF_FILE: &str = "file-4f1c9a";
const OF_VARIABLE: &str = "variable-7be20d";

fn with_secrets(node: &Node, id: &str, script: &str) -> ContainerConfig {
    let data = |text: &str| Arc::new(Sensitive::new(text.as_bytes().to_vec()));
    let file = |target: &str, text: &str| SecretFile {
        target: target.into(),
        uid: 101,
        gid: 33,
        mode: 0o440,
        data: data(text),
    };
    ContainerConfig {
        secret_files: vec![
            file("/run/secrets/db", OF_FILE),
            file("/big", &"x".repeat(500_000)),
            file("/empty", ""),
        ],
        // The image has this variable too.
        secret_env: [("FROM".to_owned(), data(&format!("{OF_VARIABLE}\n\"ä")))].into(),
        read_only: true,
        ..node.script(id, script)
    }
}

fn processes(node: &Node, id: &str) -> (Processes, Target) {
    let target =
        Target { id: id.into(), name: id.into(), is_running: true, open_stdin: true, ..Target::default() };
    (Processes::new(node.runtime.clone().unwrap(), Events::default()), target)
}

async fn text(mut streams: Streams) -> String {
    let mut bytes = Vec::new();
    while let Some(chunk) = within_limit(streams.output.recv()).await {
        bytes.extend(chunk.unwrap().data);
    }
    String::from_utf8(bytes).unwrap()
}

async fn exec(node: &Node, id: &str, script: &str, env: &[&str]) -> String {
    let (processes, target) = processes(node, id);
    let config = ExecConfig {
        command: ["sh", "-c", script].map(str::to_owned).into(),
        env: env.iter().map(|entry| (*entry).to_owned()).collect(),
        stdout: true,
        stderr: true,
        ..ExecConfig::default()
    };
    let exec = processes.exec(&processes.create_exec(target, config, String::new()).await.unwrap()).unwrap();
    text(processes.start_exec(exec, None).await.unwrap()).await
}

fn has_a_value(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    text.contains(OF_FILE) || text.contains(OF_VARIABLE)
}

/// The files with a value on the file system of `directory`.
fn leaks(directory: &Path) -> Vec<PathBuf> {
    let device = directory.metadata().unwrap().dev();
    let of_entry = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.dev() != device => Vec::new(),
        Ok(metadata) if metadata.is_dir() => leaks(&entry.path()),
        Ok(metadata)
            if metadata.is_file() && fs::read(entry.path()).is_ok_and(|bytes| has_a_value(&bytes)) =>
        {
            vec![entry.path()]
        }
        _ => Vec::new(),
    };
    fs::read_dir(directory).unwrap().flatten().flat_map(of_entry).collect()
}

fn tmpfs_count(node: &Node) -> usize {
    node.place.mounts().iter().filter(|path| path.ends_with("secrets")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn all_processes_have_the_secrets_and_no_file_of_the_node() {
    let mut node = Node::start().await;
    // The shell would exec a last `sleep`, and a process shows no environment during an exec.
    let mut config = with_secrets(&node, "task", "echo length ${#FROM}; sleep 1000 & wait");
    let test = ["CMD", "sh", "-c", "echo $FROM"].map(str::to_owned).into();
    config.health = HealthSettings { test, timeout: Duration::from_secs(60), ..HealthSettings::default() };
    let pid = node.start_container(&config).await;
    node.wait_for_output("task", "length").await;
    let environment = fs::read_to_string(format!("/proc/{pid}/environ")).unwrap();
    let values = environment.split('\0').filter_map(|entry| entry.strip_prefix("FROM="));
    assert_eq!(Vec::from_iter(values), [format!("{OF_VARIABLE}\n\"ä")]);

    node.restart().await;
    node.runtime().create(&config).await.unwrap_err();
    let script =
        "cat /run/secrets/db; stat -c ' %u %g %a' /run/secrets/db; wc -c </big; echo $FROM; touch /big 2>&1";
    assert_eq!(
        exec(&node, "task", script, &[]).await,
        format!("{OF_FILE} 101 33 440\n500000\n{OF_VARIABLE} \"ä\ntouch: /big: Read-only file system\n")
    );
    assert_eq!(exec(&node, "task", "echo $FROM", &["FROM=own"]).await, "own\n");
    let check = node.runtime().health_check("task").await.unwrap().unwrap();
    assert!(node.runtime().probe("task", &check).await.unwrap().output.starts_with(OF_VARIABLE));

    assert!(!format!("{:?}", node.runtime().inventory.list_details().await.unwrap()).contains("FROM="));
    assert_eq!(leaks(&node.place.root), Vec::<PathBuf>::new());
    let tmpfs = node.config.exec_root.join("mounts/task/secrets");
    assert_eq!(leaks(&tmpfs).len(), 3, "the search finds the file, the variables and the specification");
    let table = fs::read_to_string("/proc/self/mounts").unwrap();
    let line = table.lines().find(|line| line.contains(tmpfs.to_str().unwrap())).unwrap();
    assert!(line.contains(" tmpfs rw,nosuid,nodev"), "{line}");

    node.runtime().stop("task", Some(Signal::KILL), Duration::from_secs(60)).await.unwrap();
    assert_eq!((tmpfs_count(&node), leaks(&node.place.root)), (0, Vec::new()));
    node.runtime().remove("task").await.unwrap();
    assert!(!node.config.exec_root.join("mounts/task").exists());
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_unmounts_the_secrets_that_no_task_needs() {
    let mut node = Node::start().await;
    node.start_container(&with_secrets(&node, "ended", "true")).await;
    let ended = ProcessId { container: "ended", exec: "" };
    assert_eq!(within_limit(node.runtime().control.exit_code(ended)).await, 0);
    for id in ["created", "rebooted", "lost"] {
        node.runtime().create(&with_secrets(&node, id, "test -n \"$FROM\" -a -s /big")).await.unwrap();
    }
    // This is the state after a crash between the mount and the creation in containerd.
    let mounts = node.config.exec_root.join("mounts");
    fs::rename(mounts.join("lost"), mounts.join("unknown")).unwrap();
    nix::mount::umount(&mounts.join("rebooted/secrets")).unwrap();
    assert_eq!(tmpfs_count(&node), 3);
    node.restart().await;
    assert_eq!(tmpfs_count(&node), 1);
    let error = node.runtime().start("rebooted").await.unwrap_err().to_string();
    assert!(error.starts_with("cannot pass the secret variables to runc"), "{error}");
    node.runtime().start("created").await.unwrap();
    assert_eq!(within_limit(node.runtime().wait("created")).await.unwrap().code, 0);
    assert_eq!(tmpfs_count(&node), 0);
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_reach_into_a_task_with_secrets() {
    let node = Node::start().await;
    let config = with_secrets(&node, "task", "read line; echo got $line");
    node.start_container(&ContainerConfig { open_stdin: true, attachable: true, ..config }).await;
    assert!(node.runtime().inventory.find_details("task").await.unwrap()[0].config.open_stdin);
    let (processes, target) = processes(&node, "task");
    assert_eq!(processes.top(&target, "").await.unwrap().rows.len(), 1);
    assert!(processes.usage("task").await.unwrap().is_some());
    let copied = async |path: &str| {
        let (mut parts, mut archive) = (processes.download(&target, path).await.unwrap().1, Vec::new());
        while let Some(part) = within_limit(parts.recv()).await {
            archive.extend(part.unwrap());
        }
        archive
    };
    assert!(has_a_value(&copied("/run").await));

    let options = AttachOptions { logs: false, stream: true, stdin: true, stdout: true, stderr: true };
    let streams = processes.attach(&target, options, async {}).await.unwrap();
    streams.input.as_ref().unwrap().send(b"it\n".to_vec()).await.unwrap();
    assert_eq!(text(streams).await, "got it\n");
    within_limit(node.runtime().wait("task")).await.unwrap();
    assert!(!has_a_value(&copied("/run").await));
    node.runtime().shutdown().await;
}
