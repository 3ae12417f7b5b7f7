//! `swarmctl` works as Docker's users expect: names, ids and prefixes, tables, `-q`, JSON.

use std::process::Command;

use e2e::{Host, Lab, TIMEOUT, wait};

pub fn objects_are_found_by_name_id_or_unique_prefix(lab: &Lab) {
    let h1 = lab.host(1);
    let network = h1.create_network("named-net", "10.1.1.0/24");
    h1.sh("swarmctl service create --detach --name named-web --replicas 0 $IMG").ok();
    let service = h1.inspect("service", "named-web")["ID"].as_str().unwrap().to_owned();
    assert!(h1.sh("swarmctl service ls -q").ok().lines().any(|id| id == service));

    for name in ["named-net", &network, &network[..8]] {
        assert_eq!(h1.inspect("network", name)["Id"], serde_json::json!(network));
    }
    for name in ["named-web", &service, &service[..8]] {
        assert_eq!(h1.inspect("service", name)["Spec"]["Name"], serde_json::json!("named-web"));
    }
    let node = h1.inspect("node", "self");
    assert_eq!(node["Description"]["Hostname"], serde_json::json!("h1"));
    assert_eq!(node["Spec"]["Role"], serde_json::json!("manager"));
}

pub fn tables_have_dockers_columns(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("table-net", "10.1.2.0/24");
    h1.sh("swarmctl service create --detach --name table-web $IMG").ok();
    h1.wait_running("table-web", 1);
    for (arguments, columns) in [
        ("swarmctl node ls", "ID HOSTNAME STATUS AVAILABILITY MANAGER STATUS LAG ENGINE VERSION"),
        ("swarmctl service ls", "ID NAME MODE REPLICAS IMAGE PORTS"),
        ("swarmctl service ps table-web", "ID NAME IMAGE NODE DESIRED STATE CURRENT STATE ERROR PORTS"),
        ("swarmctl network ls", "NETWORK ID NAME DRIVER SCOPE"),
    ] {
        let table = h1.sh(arguments).ok();
        let header: Vec<&str> = table.lines().next().unwrap().split_whitespace().collect();
        // Further columns may follow Docker's.
        assert!(header.join(" ").starts_with(columns), "{header:?}");
    }
    let names = h1.sh("swarmctl service ls -q --format {{.Name}}").ok();
    assert!(names.lines().any(|name| name == "table-web"), "the template wins over -q: {names}");
    assert_eq!(h1.sh("swarmctl node ls --format {{.TLSStatus}}").ok(), "Ready");
}

/// Runs `swarmctl` with its standard output in a pipe without a reader, and its standard error too if `both`.
fn ctl_unread(host: &Host, both: bool, arguments: &[&str]) -> (Option<i32>, String) {
    let own = std::env::current_exe().unwrap();
    let program = own.parent().unwrap().parent().unwrap().join("swarmctl");
    let (_, unread) = std::io::pipe().unwrap();
    let mut command = Command::new(program);
    command.args(["-H", &host.socket()]).args(arguments).stdout(unread.try_clone().unwrap());
    if both {
        command.stderr(unread);
    }
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn a_closed_pipe_ends_swarmctl_quietly() {
    let lab = Lab::swarm("a closed pipe", 1, 0);
    let h1 = lab.host(1);
    let (web, quiet) = (lab.web_image(), (Some(128 + 13), String::new()));
    for arguments in [
        &["--help"][..],
        &["completion", "bash"],
        &["info"],
        &["node", "ls"],
        &["node", "ls", "-q"],
        &["node", "inspect", "self"],
        &["swarm", "ca"],
        &["swarm", "join-token", "worker"],
        &["swarm", "update", "--autolock"],
        &["swarm", "unlock-key"],
        &["service", "create", "--name", "web", &web],
        &["service", "scale", "web=2"],
    ] {
        assert_eq!(ctl_unread(h1, false, arguments), quiet, "{arguments:?}");
    }
    // This command shows its progress on standard error, where an error would be reported too.
    assert_eq!(ctl_unread(h1, true, &["swarm", "ca", "--rotate"]), quiet);
    assert_eq!(ctl_unread(h1, true, &["service", "inspect", "nobody"]).0, Some(1));
    // The commands have done their work.
    h1.wait_running("web", 2);
}

#[test]
fn info_shows_the_state_of_the_node() {
    let lab = Lab::new("info shows the state", 1);
    let h1 = lab.host(1);
    h1.start();
    let info = |pointer: &str| {
        h1.sh("swarmctl info --format json").objects()[0].pointer(pointer).cloned().unwrap_or_default()
    };
    assert_eq!(info("/Swarm/LocalNodeState"), serde_json::json!("inactive"));
    h1.init("");
    assert_eq!(info("/Swarm/LocalNodeState"), serde_json::json!("active"));
    assert_eq!(info("/Swarm/ControlAvailable"), serde_json::json!(true));
    assert_eq!(info("/Swarm/NodeAddr"), serde_json::json!("192.168.77.11"));
    assert_eq!(info("/Name"), serde_json::json!("h1"));
}

#[test]
fn snapshot_settings_of_the_swarm_apply_to_managers() {
    let lab = Lab::new("snapshot settings", 1);
    let h1 = lab.host(1);
    h1.start();
    h1.init("--max-snapshots 1");
    let raft = || {
        h1.sh("swarmctl info --format json").objects()[0]
            .pointer("/Swarm/Cluster/Spec/Raft")
            .cloned()
            .unwrap()
    };
    let settings = |interval: u64, older: u64, entries: u64| {
        serde_json::json!({
            "SnapshotInterval": interval,
            "KeepOldSnapshots": older,
            "LogEntriesForSlowFollowers": entries,
            "ElectionTick": 10,
            "HeartbeatTick": 1,
        })
    };
    assert_eq!(raft(), settings(10_000, 1, 500));
    let none = h1.sh("swarmctl swarm update --snapshot-interval 0").refused();
    assert!(none.contains("--snapshot-interval") && none.contains("1 to 1000000"), "{none}");
    let update = "swarmctl swarm update --snapshot-interval 5 --log-entries-for-slow-followers 3";
    h1.sh(update).ok();
    assert_eq!(raft(), settings(5, 1, 3));
    assert!(h1.sh("swarmctl info").ok().contains("Snapshot interval: 5"));
    for number in 0..12 {
        h1.sh(&format!("swarmctl node update --label-add attempt={number} h1")).ok();
    }
    wait("two snapshots", TIMEOUT, || {
        let names = h1.sh(&format!("ls {}", h1.data_root().join("raft").display())).stdout;
        let count = names.lines().filter(|name| name.starts_with("snapshot-")).count();
        if count == 2 { Ok(()) } else { Err(names) }
    });
}

#[test]
fn settings_come_from_flags_or_from_a_file() {
    let lab = Lab::new("settings come from a file", 1);
    let h1 = lab.host(1);
    let file = lab.folder().join("swarmd.toml");
    let folder = h1.folder().display();
    let text = format!(
        "data-root = '{folder}/data'\nexec-root = '{folder}/run'\nhost = '{}'\nhostname = 'from-file'\n\
         cgroup-parent = '/{}/h1'\nlog-format = 'json'\n",
        h1.socket(),
        lab.name(),
    );
    std::fs::write(&file, text).unwrap();
    h1.launch_with(&["--config", &file.display().to_string()]);
    h1.wait_ready();
    assert_eq!(h1.sh("swarmctl info --format json").objects()[0]["Name"], serde_json::json!("from-file"));
    assert!(h1.terminate().success());

    std::fs::write(&file, "hostnam = 'typo'\n").unwrap();
    h1.launch_with(&["--config", &file.display().to_string()]);
    assert_eq!(h1.wait_exit().code(), Some(1), "a setting that does not exist is refused");
}

pub fn completions_exist_for_bash_zsh_and_fish(lab: &Lab) {
    for shell in ["bash", "zsh", "fish"] {
        assert!(lab.host(1).sh(&format!("swarmctl completion {shell}")).ok().contains("swarmctl"));
    }
}
