//! `node add` from a laptop, with the real ssh, sudo, dpkg and install script.

use std::collections::BTreeSet;
use std::time::Duration;

use e2e::{Host, Lab, Output, quoted};

use crate::networks::wireguard::block;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
const RELEASE_URL: &str = "http://127.0.0.1:8000";
const SUDO_PASSWORD: (&str, &str) = ("sudo password for pi@", "raspberry\n");

/// The chapters share their servers, because each installation takes seconds of CPU time.
#[test]
fn bare_servers_become_a_swarm_and_are_upgraded() {
    let lab = Lab::with_own_folders("node add", 3);
    let [first, second] = [1, 2].map(|number| lab.host(number));
    let _servers = [first, second].map(Host::serve_ssh);
    let laptop = Laptop::new(lab.host(3));
    laptop.add("--init second").fails("found no release");
    lab.release(VERSION);

    unfit_machines_stay_untouched(&laptop, second);
    a_user_with_sudo_creates_the_swarm(&laptop, first);
    a_strangers_release_is_refused(&lab, &laptop);
    an_interrupted_installation_finishes(&laptop, second);
    another_swarm_keeps_its_node(&laptop, second);
    closed_ports_are_named(&laptop, first, second);
    a_machine_that_has_left_replaces_its_entry(&laptop, first, second);
    a_removed_machine_returns(&laptop, second);

    let newer = lab.release("99.0.0").display().to_string();
    let _downloads = laptop.0.start_program("busybox", &["httpd", "-fp", "127.0.0.1:8000", "-h", &newer]);
    laptop.0.wait_output(&format!("curl {RELEASE_URL}/SHA256SUMS"), "install.sh");
    members_are_upgraded_in_place(&laptop, first);
    dockers_client_works_through_ssh(&laptop, first);
    one_command_forms_a_swarm(&laptop, [first, second]);
}

fn unfit_machines_stay_untouched(laptop: &Laptop<'_>, second: &Host) {
    laptop.add("second").fails("create one with --init");
    laptop.add("--init stranger").fails("Host key verification failed");
    laptop.add("--init impostor").fails("has changed");
    laptop.add("--init pi@192.168.77.11 second").fails("a password is required");

    second.sh("mkdir /var/lib/docker/swarm; touch /var/lib/docker/swarm/docker-state.json").ok();
    laptop.add("--init second").fails("it is in a Docker swarm");
    second.sh("rm -r /var/lib/docker/swarm; test ! -e /usr/bin/swarmd").ok();

    second.sh("mount -t tmpfs -o size=1m small /var/cache").ok();
    laptop.add("--init second").fails("No space left on device");
    // The remote shell may still be removing its upload when the client has ended.
    second.wait_output(r#"[ -z "$(ls /var/cache)" ] && umount /var/cache && echo emptied"#, "emptied");
}

fn a_user_with_sudo_creates_the_swarm(laptop: &Laptop<'_>, first: &Host) {
    first.sh("ip address add 192.168.88.11/24 dev eth0").ok();
    laptop
        .sh(r#"mkdir swarmctl; echo '{"contexts":{"h1":{"host":"ssh://old"}}}' >swarmctl/contexts.json"#)
        .ok();
    let arguments = "pi@192.168.77.11 --init --autolock --dispatcher-heartbeat 30s";

    let dialogue = [(SUDO_PASSWORD.0, "blueberry\n"), ("was not accepted", SUDO_PASSWORD.1)];
    let screen = laptop.add_on_terminal(arguments, &dialogue).ok();
    assert!(
        screen.contains("The context h1-2 ") && screen.contains("SWMKEY-1-") && !screen.contains("berry"),
        "{screen}"
    );
    laptop.sh("swarmctl info").prints("Node Address: 192.168.77.11");

    laptop.add_on_terminal(arguments, &[SUDO_PASSWORD]).prints("already installed");
    laptop.add("--init root@192.168.77.11").fails("already in your swarm: omit --init");
}

fn an_interrupted_installation_finishes(laptop: &Laptop<'_>, second: &Host) {
    let hold = "exec 9>/run/swarmd-install.lock; flock 9; touch /run/held; exec sleep 600";
    let other_installation = second.start_program("sh", &["-c", hold]);
    second.wait_output("ls /run", "held");

    let dialogue = [("continue connecting", "yes\n"), ("waiting for another install.sh", "\x03")];
    let interrupted = laptop.add_on_terminal("stranger", &dialogue);
    assert!(interrupted.code == 130 && interrupted.stdout.contains("same command again"), "{interrupted}");

    drop(other_installation);
    second
        .sh_within(COMMAND_TIMEOUT, "flock /run/swarmd-node-add.lock test -e /var/cache/swarmd/installed.deb")
        .ok();
}

fn another_swarm_keeps_its_node(laptop: &Laptop<'_>, second: &Host) {
    second.init("");
    laptop.add("--init second").fails("it is in another swarm");

    second.sh("systemctl stop swarmd").ok();
    laptop.add("second").fails("it is in another swarm");
    second.sh("systemctl start swarmd; swarmctl swarm leave --force").ok();
}

fn a_strangers_release_is_refused(lab: &Lab, laptop: &Laptop<'_>) {
    laptop.sh(&format!("cp -r swarmd-{VERSION} forged; echo 'touch /run/forged' >>forged/install.sh")).ok();
    laptop.add("--release forged second").fails("is damaged or was changed");

    laptop.sh("cd forged; sha256sum install.sh *.deb >SHA256SUMS").ok();
    lab.sign(&lab.folder().join("forged"), "stranger");
    laptop.add("--release forged second").fails("which is not trusted");
    lab.host(2).sh("test ! -e /run/forged").ok();
}

fn closed_ports_are_named(laptop: &Laptop<'_>, first: &Host, second: &Host) {
    block(first, "tcp dport 2377 iifname eth0");
    follow_advice(first, &laptop.add("second"), "drops incoming 2377/tcp");

    block(second, "tcp dport 2377");
    follow_advice(second, &laptop.add("--manager second"), "drops incoming 2377/tcp");
    laptop.sh("swarmctl node update --label-add has=quorum h1").ok();

    block(second, "udp dport 4789");
    follow_advice(second, &laptop.add("second"), "4789/udp is closed from h1 to h2");

    let output = laptop.add("--label rack=7 root@192.168.77.11:1 second root@192.168.77.12");
    assert_eq!(output.stdout, "h2 is a worker of the swarm.\n", "{output}");
    assert!(output.stderr.contains("second: overlay traffic passes to and from h1"), "{output}");
    output.fails("Error: root@192.168.77.11:1: cannot log in");
    assert_eq!(first.inspect("node", "h2")["Spec"]["Labels"]["rack"], "7");
}

/// Runs the command with which an error ends.
#[track_caller]
fn follow_advice(host: &Host, output: &Output, problem: &str) {
    assert!(!output.succeeded() && output.stderr.contains(problem), "{output}");
    host.sh(output.stderr.rsplit(": ").next().unwrap()).ok();
}

fn a_machine_that_has_left_replaces_its_entry(laptop: &Laptop<'_>, first: &Host, second: &Host) {
    second.sh("swarmctl swarm leave").ok();
    first.wait_output("swarmctl node ls", "Down");

    laptop.add("second").ok();
    assert_eq!(first.nodes().len(), 2);
    assert_eq!(first.inspect("node", "h2")["Spec"]["Labels"]["rack"], "7");
}

fn a_removed_machine_returns(laptop: &Laptop<'_>, second: &Host) {
    laptop.sh("swarmctl node rm --force h2").ok();
    second.wait_output("swarmctl info", "was removed from its swarm");

    let added = laptop.add_on_terminal("--manager pi@192.168.77.12", &[SUDO_PASSWORD]);
    added.prints("h2 is a manager of the swarm.");
    let log = second.sh("cat /var/log/sudo.log").ok();
    assert!(log.contains("COMMAND=") && !log.contains("SWMTKN"), "{log}");
}

fn members_are_upgraded_in_place(laptop: &Laptop<'_>, first: &Host) {
    first.sh("swarmctl service create --detach --name web --mode global $IMG").ok();
    let tasks = task_ids(first);

    // A manager has kept the release that it was installed from.
    let on_manager =
        first.sh("export PATH=$PWD/bin:$PATH; cd /; setsid --wait /usr/bin/swarmctl node add second");
    on_manager.prints("h2 is a manager");

    let output = laptop.add(&format!("--release {RELEASE_URL} root@192.168.77.11 second"));
    assert!(output.succeeded() && output.stderr.contains("these machines get 99.0.0"), "{output}");
    assert_eq!(output.stderr.matches("swarmd 99.0.0 is installed").count(), 2, "{output}");
    assert_eq!(task_ids(first), tasks);
}

fn dockers_client_works_through_ssh(laptop: &Laptop<'_>, first: &Host) {
    let forward = format!(
        "ssh -N -o StreamLocalBindUnlink=yes -L /run/node1.sock:{}.docker root@192.168.77.11 &
         trap 'kill $!' EXIT; until [ -S /run/node1.sock ]; do sleep 0.1; done
         export DOCKER_HOST=unix:///run/node1.sock",
        first.socket().trim_start_matches("unix://")
    );
    laptop
        .sh(&format!("{forward}; echo piped | docker exec -i $(docker ps -q --filter name=web) cat"))
        .prints("piped");
}

fn task_ids(manager: &Host) -> BTreeSet<String> {
    manager.wait_running("web", 2).into_iter().map(|task| task.id).collect()
}

fn one_command_forms_a_swarm(laptop: &Laptop<'_>, servers: [&Host; 2]) {
    for server in servers {
        server.sh("swarmctl swarm leave --force").ok();
    }

    let options = "--release swarmd-99.0.0 --data-path-port 7789 --availability pause";
    let added = laptop.add(&format!("--init {options} second root@192.168.77.11"));
    added.prints("h2 is a manager of the swarm.\nh1 is a worker of the swarm.");
    laptop.sh("swarmctl info").prints("Data path port: 7789");
    assert_eq!(laptop.sh("swarmctl node ls --format '{{.Availability}}'").ok(), "Pause\nPause");
}

#[test]
#[ignore = "needs the programs of an earlier version: see scripts/try-upgrade"]
fn nodes_of_an_earlier_release_are_upgraded() {
    let lab = Lab::with_own_folders("node add upgrades", 3);
    let [manager, worker] = [1, 2].map(|number| lab.host(number));
    let _servers = [manager, worker].map(Host::serve_ssh);
    let laptop = Laptop::new(lab.host(3));
    lab.release(VERSION);

    for host in [manager, worker] {
        host.sh(r#"install "${SWARMD_UPGRADE_FROM:?}"/swarm* /usr/bin; systemctl start swarmd"#).ok();
    }
    manager.init("--autolock");
    worker.join(&manager.token("worker"), manager).ok();
    manager.sh("/usr/bin/swarmctl service create --detach --name web --replicas 2 $IMG").ok();
    let before = task_ids(manager);

    let output = laptop.sh(&format!("setsid --wait {} node add 192.168.77.11 second", manager.ctl_line()));
    assert!(output.stderr.contains("overlay traffic passes"), "{output}");
    assert_eq!(output.ok(), "h2 is a worker of the swarm.\nh1 is a manager of the swarm.");
    assert_eq!(task_ids(manager), before);
}

/// A host without a daemon, whose configuration is in the lab's folder.
struct Laptop<'a>(&'a Host);

impl<'a> Laptop<'a> {
    /// Gives the second server three aliases: one behind a jump host, one whose key is unknown, and one whose key
    /// has changed. `ssh` has no variable for its configuration, so a script in `bin` names the file.
    fn new(host: &'a Host) -> Self {
        host.own_system();
        host.sh(r#"printf '%s\n' "IdentityFile $PWD/id" "UserKnownHostsFile $PWD/known_hosts" 'User root' \
                'Host second stranger impostor' 'HostName 192.168.77.12' \
                'Host second' 'ProxyJump 192.168.77.11' 'RemoteCommand tmux' \
                'Host stranger' 'HostKeyAlias stranger' \
                'Host impostor' 'HostKeyAlias 192.168.77.11' >ssh_config
            mkdir bin
            printf '#!/bin/sh\nexec /usr/bin/ssh -F %s/ssh_config "$@"' "$PWD" >bin/ssh
            chmod +x bin/ssh"#)
            .ok();
        Self(host)
    }

    fn sh(&self, script: &str) -> Output {
        let environment = "unset SWARMCTL_HOST SSH_ASKPASS SSH_AUTH_SOCK
            export PATH=$PWD/bin:$PATH XDG_CONFIG_HOME=$PWD SHELL=/bin/sh";
        self.0.sh_within(COMMAND_TIMEOUT, &format!("{environment}\n{script}"))
    }

    /// Runs `node add` without a terminal, even if the tests have one.
    fn add(&self, arguments: &str) -> Output {
        self.sh(&format!("setsid --wait swarmctl node add {arguments}"))
    }

    /// Waits for each prompt of `dialogue`, and types its answer. Standard output is the whole screen.
    fn add_on_terminal(&self, arguments: &str, dialogue: &[(&str, &str)]) -> Output {
        let wait_for =
            |text| format!("until grep -qe {} -e '^Script done' screen; do sleep 0.1; done", quoted(text));
        let steps =
            dialogue.iter().map(|(prompt, keys)| format!("{}; printf {}; ", wait_for(prompt), quoted(keys)));
        let typist = String::from_iter(steps);

        self.sh(&format!(
            ": >screen; {{ {typist} }} | script -qefc 'exec swarmctl node add {arguments}' screen"
        ))
    }
}
