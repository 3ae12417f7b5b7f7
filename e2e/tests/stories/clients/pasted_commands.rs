//! The `service create` commands that well-known projects tell people to paste work with Docker's client and with
//! `swarmctl` alike.

use std::fs;

use e2e::engine_api::clients;
use e2e::{Host, Lab, TIMEOUT, run, wait};
use serde_json::{Value, json};

const LINES: &str = include_str!("pasted_commands/lines.tsv");
/// The commands whose services exist at the same time. Traefik and the visualizer, which both publish port 8080, are in
/// different rounds.
const ROUND: usize = 8;

const NETWORKS: [&str; 5] =
    ["traefik-net", "portainer_agent_network", "galera-net", "proxy", "mysql_private"];
const SECRETS: [&str; 9] = [
    "domain.crt",
    "domain.key",
    "access_key",
    "secret_key",
    "my_secret_data",
    "site.key",
    "site.crt",
    "mysql_root_password",
    "mysql_password",
];

/// A command without its image, in the words that a shell makes of it.
struct Pasted {
    project: &'static str,
    flags: Vec<String>,
    arguments: Vec<String>,
}

fn commands() -> Vec<Pasted> {
    let words = |text: &str| -> Vec<String> {
        let script = format!("for word in {text}; do printf '%s\\n' \"$word\"; done");
        run("sh", &["-c", &script]).ok().lines().map(str::to_owned).collect()
    };
    let read = |line: &'static str| {
        let columns: Vec<&str> = line.split('\t').collect();
        let arguments = columns.get(3).copied().map(words).unwrap_or_default();
        Pasted { project: columns[0], flags: words(columns[1]), arguments }
    };
    LINES.lines().filter(|line| !line.starts_with('#')).map(read).collect()
}

#[test]
fn the_commands_of_readme_files_work_with_both_clients() {
    let lab = Lab::swarm("readme commands", 1, 0);
    let (h1, image, commands) = (lab.host(1), lab.web_image(), commands());
    for network in NETWORKS {
        h1.sh(&format!("swarmctl network create --driver overlay {network}")).ok();
    }
    for secret in SECRETS {
        h1.sh(&format!("echo 'a secret' | swarmctl secret create {secret} -")).ok();
    }
    h1.sh("echo 'a config' | swarmctl config create site.conf -").ok();

    // The commands mount the root and the sockets of the machine, so no task may start while they are as they were pasted.
    h1.sh("swarmctl node update --label-add registry=true --availability pause h1").ok();
    for round in commands.chunks(ROUND) {
        let ours = specs(h1, round, &image, |line| h1.sh(&format!("swarmctl {line}")).ok());
        for client in clients() {
            let theirs = specs(h1, round, &image, |line| h1.sh_with(&client, &format!("docker {line}")).ok());
            for ((command, ours), theirs) in round.iter().zip(&ours).zip(&theirs) {
                assert_eq!(ours, theirs, "{}, with {client}", command.project);
            }
        }
    }
    wait_until_no_task_is_left(h1);

    h1.sh("swarmctl node update --availability active h1").ok();
    for round in commands.chunks(ROUND) {
        the_tasks_run(&lab, round, &image);
    }
}

fn create(flags: &[String], image: &str, arguments: &[String], client: impl Fn(&str) -> String) -> String {
    let line = |words: &[String]| Vec::from_iter(words.iter().map(|word| e2e::quoted(word))).join(" ");
    client(&format!("service create --detach {} {image} {}", line(flags), line(arguments)))
}

fn inspect(h1: &Host, ids: &[String]) -> Vec<Value> {
    let services = h1.sh(&format!("swarmctl service inspect {}", ids.join(" "))).objects();
    assert_eq!(services.len(), ids.len());
    services
}

fn remove(h1: &Host, ids: &[String]) {
    h1.sh(&format!("swarmctl service rm {}", ids.join(" "))).ok();
}

fn wait_until_no_task_is_left(h1: &Host) {
    wait("the tasks to go", TIMEOUT, || {
        let tasks = h1.sh("swarmctl task ls --quiet").ok();
        if tasks.is_empty() { Ok(()) } else { Err(tasks) }
    });
}

/// Creates the services with one client, and returns their specs after it has removed them again.
fn specs(h1: &Host, round: &[Pasted], image: &str, client: impl Fn(&str) -> String) -> Vec<Value> {
    let ids = Vec::from_iter(
        round.iter().map(|command| create(&command.flags, image, &command.arguments, &client)),
    );
    let services = inspect(h1, &ids);
    remove(h1, &ids);
    services.into_iter().map(|mut service| comparable(service["Spec"].take())).collect()
}

/// Docker's client sends the default of `--init`, and lists secrets in a random order.
fn comparable(mut spec: Value) -> Value {
    let container = spec["TaskTemplate"]["ContainerSpec"].as_object_mut().unwrap();
    container.entry("Init").or_insert(json!(false));
    if let Some(Value::Array(secrets)) = container.get_mut("Secrets") {
        secrets.sort_by_key(|secret| secret["SecretName"].to_string());
    }
    spec
}

/// The arguments are left out, since they are for programs that the test image does not have.
fn the_tasks_run(lab: &Lab, round: &[Pasted], image: &str) {
    let h1 = lab.host(1);
    let create = |command: &Pasted| {
        let flags = Vec::from_iter(command.flags.iter().map(|word| with_source_in_lab(lab, word)));
        create(&flags, image, &[], |line| h1.sh(&format!("swarmctl {line}")).ok())
    };
    let ids = Vec::from_iter(round.iter().map(create));
    for service in inspect(h1, &ids) {
        let replicas = service["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64().unwrap_or(1);
        h1.wait_running(service["Spec"]["Name"].as_str().unwrap(), usize::try_from(replicas).unwrap());
    }
    remove(h1, &ids);
}

/// Moves the source of a bind mount into the folder of the lab, and creates it there. Every host has the kernel's
/// file systems.
fn with_source_in_lab(lab: &Lab, word: &str) -> String {
    if !word.contains("type=bind") {
        return word.to_owned();
    }
    let moved = word.split(',').map(|field| match field.split_once('=') {
        Some(("source" | "src", path)) if !["/proc", "/sys"].contains(&path) => {
            let path = lab.folder().join("paths").join(path.trim_start_matches('/'));
            fs::create_dir_all(&path).unwrap();
            format!("source={}", path.display())
        }
        _ => field.to_owned(),
    });
    Vec::from_iter(moved).join(",")
}
