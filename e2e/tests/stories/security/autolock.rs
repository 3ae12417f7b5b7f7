//! Autolock: the files of a locked manager are useless without the unlock key.

use std::fs;
use std::path::Path;

use e2e::{Host, Lab, TIMEOUT, wait};

use crate::services::start_service;

const LOCKED: &str = "Swarm is encrypted and needs to be unlocked";

fn state(host: &Host) -> String {
    let info = host.sh("swarmctl info --format json").objects().remove(0);
    info["Swarm"]["LocalNodeState"].as_str().unwrap().to_owned()
}

fn key_file(host: &Host) -> String {
    fs::read_to_string(host.data_root().join("certificates/swarm-node.key")).unwrap()
}

/// Returns the contents of all files of the swarm, without images and the containers' own files.
fn on_disk(folder: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = entry.file_name();
        match entry.file_type().unwrap() {
            kind if kind.is_file() => bytes.extend(fs::read(entry.path()).unwrap_or_default()),
            kind if kind.is_dir() && !["containerd", "containers"].iter().any(|other| name == *other) => {
                bytes.extend(on_disk(&entry.path()));
            }
            _ => {}
        }
    }
    bytes
}

/// The files have many megabytes, which a plain loop without optimisation would search for seconds.
fn holds(disk: &[u8], secret: &[u8]) -> bool {
    let escaped = String::from_iter(secret.iter().map(|byte| format!(r"\x{byte:02x}")));
    regex::bytes::Regex::new(&format!("(?-u){escaped}")).unwrap().is_match(disk)
}

/// Waits until the host's keys are sealed, or not, and no change of the data key is pending.
fn wait_sealed(host: &Host, sealed: bool) {
    wait(&format!("the keys of {} to be sealed: {sealed}", host.name()), TIMEOUT, || {
        let (key, data) = (key_file(host), fs::read(host.data_root().join("raft/data-key")).unwrap());
        // The file has one data key, sealed or in cleartext: see raft-store/src/key/file.rs.
        let length = if sealed { 16 + 5 + 24 + 32 + 16 } else { 32 };
        let settled = key.contains("SEALED") == sealed && data.len() == length;
        if settled { Ok(()) } else { Err(format!("{} bytes of data key, {key}", data.len())) }
    });
}

fn restart_locked(host: &Host) {
    host.terminate();
    host.start();
    assert_eq!(state(host), "locked");
}

fn unlock(host: &Host, key: &str) {
    host.sh(&format!("echo {key} | swarmctl swarm unlock")).ok();
    assert_eq!(state(host), "active");
    wait(&format!("{} to serve", host.name()), TIMEOUT, || {
        let answer = host.sh("swarmctl node ls");
        if answer.succeeded() { Ok(()) } else { Err(answer) }
    });
}

fn unlock_key(host: &Host) -> String {
    host.sh("swarmctl swarm unlock-key -q").ok()
}

/// Asserts that a locked manager says that it is locked, does nothing else, and refuses wrong keys.
fn assert_serves_nothing(locked: &Host) {
    for refused in
        ["swarmctl node ls", "swarmctl service ls", "swarmctl swarm unlock-key", "swarmctl network audit"]
    {
        assert!(locked.sh(refused).refused().contains(LOCKED), "{refused:?}");
    }
    assert!(locked.sh("swarmctl swarm leave").refused().contains(LOCKED));
    assert!(!locked.sh("nc -z -w 1 127.0.0.1 2377").succeeded(), "a locked manager listens");
    let wrong = "SWMKEY-1-7c37Cc8654o6p38HnroywCi19pllOnGtbdZEgtKxZu8";
    let refused = locked.sh(&format!("echo {wrong} | swarmctl swarm unlock")).refused();
    assert!(refused.contains("sealed with another unlock key"), "{refused}");
    let refused = locked.sh("echo sesame | swarmctl swarm unlock").refused();
    assert!(refused.contains("must look like SWMKEY-1-"), "{refused}");
}

/// Rotates the unlock key while h3 is down, which therefore needs the old key once more. Returns the new key.
fn rotate_unlock_key([h1, h2, h3]: [&Host; 3], first: &str) -> String {
    h3.kill();
    h2.sh("swarmctl swarm unlock-key --rotate").ok();
    let second = unlock_key(h1);
    assert_ne!(first, second);
    h3.start();
    assert!(
        h3.sh(&format!("echo {second} | swarmctl swarm unlock")).refused().contains("another unlock key")
    );
    unlock(h3, first);
    wait("h3 to seal with the new key", TIMEOUT, || {
        let version = |host| key_file(host).lines().next().unwrap().to_owned();
        if version(h3) == version(h1) { Ok(()) } else { Err(format!("{} {}", version(h3), version(h1))) }
    });
    [h1, h2, h3].iter().for_each(|host| wait_sealed(host, true));
    restart_locked(h3);
    assert!(h3.sh(&format!("echo {first} | swarmctl swarm unlock")).refused().contains("another unlock key"));
    unlock(h3, &second);
    second
}

/// Demotes h3, which is then not locked after a restart, and promotes it, which locks it again.
fn assert_only_managers_are_locked(h1: &Host, h3: &Host, unlock_key: &str) {
    h1.sh("swarmctl node demote h3").ok();
    wait("h3 to have unsealed its keys", TIMEOUT, || {
        let key = key_file(h3);
        if key.contains("SEALED") || h3.data_root().join("raft").exists() { Err(key) } else { Ok(()) }
    });
    h3.terminate();
    h3.start();
    assert_eq!(state(h3), "active");
    h1.sh("swarmctl node promote h3").ok();
    wait("h3 to have sealed its keys", TIMEOUT, || {
        let sealed = h3.data_root().join("raft/data-key").exists() && key_file(h3).contains("SEALED");
        if sealed { Ok(()) } else { Err(key_file(h3)) }
    });
    wait_sealed(h3, true);
    restart_locked(h3);
    unlock(h3, unlock_key);
}

#[test]
fn locked_managers_serve_nothing_until_they_are_unlocked() {
    let lab = Lab::swarm("locked managers", 3, 0);
    let (h1, h2, h3) = (lab.host(1), lab.host(2), lab.host(3));
    h1.create_network("net", "10.0.9.0/24");
    let tasks = start_service(&lab, "web", 1, "--network net --constraint node.hostname==h3 $IMG");
    let on_h3 = lab.enter(&tasks[0]).pid;
    let stolen = [key_file(h3).into_bytes(), fs::read(h3.data_root().join("raft/data-key")).unwrap()];
    let tls_key = key_file(h3).lines().nth(1).unwrap().to_owned();
    assert!(
        holds(&on_disk(&h3.data_root()), tls_key.as_bytes()),
        "the search finds a key that is not sealed"
    );

    let said = h1.sh("swarmctl swarm update --autolock").ok();
    let first = unlock_key(h2);
    assert!(first.starts_with("SWMKEY-1-") && said.contains(&first), "{said}");
    [h1, h2, h3].iter().for_each(|host| wait_sealed(host, true));
    let tokens =
        ["worker", "manager"].map(|role| h1.sh(&format!("swarmctl swarm join-token -q {role}")).ok());
    let disk = on_disk(&h3.data_root());
    let secrets = [tls_key.as_bytes(), &stolen[1], first.as_bytes(), b"BEGIN PRIVATE KEY"];
    for secret in secrets.into_iter().chain(tokens.iter().map(|token| token.as_bytes())) {
        assert!(!holds(&disk, secret), "{} is on disk", String::from_utf8_lossy(secret));
    }

    restart_locked(h3);
    assert_serves_nothing(h3);
    h1.create_network("meanwhile", "10.0.10.0/24");
    // Its worker goes on: it runs a new task, which its old one finds by name.
    h1.sh("swarmctl service create --detach --name late --network net \
        --constraint node.hostname==h3 $IMG")
        .ok();
    let old = e2e::TaskProcess { pid: on_h3 };
    old.wait_lookup("a new task on the locked manager", TIMEOUT, "tasks.late.", |answer| {
        answer.records.len() == 1
    });
    assert!(h3.sh("swarmctl info").ok().contains("Tasks running: 2"));
    unlock(h3, &first);
    assert!(h3.networks().iter().any(|network| network.name == "meanwhile"));
    assert!(e2e::resident_kib(on_h3).is_some(), "the task on h3 was touched");
    assert!(h3.sh(&format!("echo {first} | swarmctl swarm unlock")).refused().contains("not locked"));

    let second = rotate_unlock_key([h1, h2, h3], &first);
    assert_only_managers_are_locked(h1, h3, &second);

    h1.sh("swarmctl swarm update --autolock=false").ok();
    assert!(h1.sh("swarmctl swarm unlock-key").refused().contains("no unlock key is set"));
    [h1, h2, h3].iter().for_each(|host| wait_sealed(host, false));
    h3.kill();
    h3.start();
    assert_eq!(state(h3), "active");
    assert!(e2e::resident_kib(on_h3).is_some(), "the task on h3 was touched");
    for host in [h1, h2, h3] {
        let log = host.read_log();
        for secret in [&first, &second, &tls_key].into_iter().chain(&tokens) {
            assert!(!log.contains(secret.as_str()), "{secret} is in the log of {}", host.name());
        }
    }
}

#[test]
fn init_can_enable_autolock_and_a_locked_manager_can_leave() {
    let lab = Lab::new("init with autolock", 1);
    let h1 = lab.host(1);
    h1.start();
    assert!(h1.sh("swarmctl swarm unlock").refused().contains("not part of a swarm"));
    let said = h1.sh(&format!("swarmctl swarm init --autolock --advertise-addr {}", h1.addr())).ok();
    let key = unlock_key(h1);
    assert!(said.contains(&key), "{said}");
    wait_sealed(h1, true);
    h1.create_network("net", "10.0.9.0/24");
    let inside = lab.enter(&start_service(&lab, "web", 1, "--network net $IMG")[0]);
    let task = inside.pid;
    let is_found = |answer: &e2e::Answer| answer.records.len() == 1;
    inside.wait_lookup("the service", TIMEOUT, "web", is_found);
    restart_locked(h1);
    inside.wait_lookup("the service while the manager is locked", TIMEOUT, "web", is_found);
    unlock(h1, &key);
    assert_eq!(h1.networks().iter().filter(|network| network.name == "net").count(), 1);
    restart_locked(h1);
    assert!(e2e::resident_kib(task).is_some(), "the task was touched");
    h1.sh("swarmctl swarm leave --force").ok();
    assert!(e2e::resident_kib(task).is_none(), "the task outlives its swarm");
    assert_eq!(state(h1), "inactive");
    h1.sh(&format!("swarmctl swarm init --advertise-addr {}", h1.addr())).ok();
    assert!(h1.sh("swarmctl swarm unlock-key --rotate").refused().contains("autolock is not turned on"));
}

/// Whichever file was replaced last when the manager died, one of the two keys opens all of them.
#[test]
fn one_unlock_key_opens_a_manager_that_crashed_while_sealing() {
    // The third manager keeps the quorum, so that no command waits for h2 or for an election.
    let lab = Lab::swarm("a crash while sealing", 3, 0);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let changes = [
        "swarmctl swarm update --autolock",
        "swarmctl swarm unlock-key --rotate",
        "swarmctl swarm update --autolock=false",
    ];
    // Before the first file is replaced nothing has changed, and after the last one everything has.
    for step in 2..=3 {
        for change in changes {
            let output = h1.sh("swarmctl swarm unlock-key -q");
            let before = output.succeeded().then(|| output.ok());
            h2.kill();
            h2.launch_with_failpoint(&format!("seal:@{step}"));
            h2.wait_ready();
            if let Some(key) = &before {
                unlock(h2, key);
            }

            // If h2 leads, it may die after the commit and before the answer.
            h1.sh(change);
            h2.wait_exit();
            let output = h1.sh("swarmctl swarm unlock-key -q");
            let after = output.succeeded().then(|| output.ok());
            assert_ne!(before, after);
            h2.start();
            if state(h2) == "locked" {
                let keys = before.iter().chain(&after);
                let opened = keys
                    .filter(|key| h2.sh(&format!("echo {key} | swarmctl swarm unlock")).succeeded())
                    .count();
                assert_eq!(opened, 1, "{change:?} at step {step}");
            }
            assert_eq!(state(h2), "active", "{change:?} at step {step}");
            wait_sealed(h2, after.is_some());
            wait_sealed(h1, after.is_some());
        }
    }
}

#[test]
fn a_snapshot_of_a_locked_swarm_is_restored_locked() {
    let lab = Lab::new("a locked swarm is restored", 2);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.start();
    h1.init("--autolock");
    let key = unlock_key(h1);
    let file = lab.folder().join("snapshot").display().to_string();
    h1.sh(&format!("swarmctl swarm snapshot save {file}")).ok();
    restart_locked(h1);
    let refused = h1.sh("swarmctl swarm init --force-new-cluster --advertise-addr 192.168.77.11").refused();
    assert!(refused.contains(LOCKED), "{refused}");
    h1.kill();

    h2.start();
    let restore = format!("swarmctl swarm snapshot restore --advertise-addr 192.168.77.12 {file}");
    h2.sh(&restore).fails("--passphrase-file");
    h2.sh(&format!("echo {key} | {restore} --passphrase-file -")).ok();
    assert_eq!(unlock_key(h2), key);
    wait_sealed(h2, true);
    restart_locked(h2);
    unlock(h2, &key);
    // h1 is still locked, and was never part of the restored swarm.
    h1.start();
    h1.sh("swarmctl swarm leave --force").ok();
}
