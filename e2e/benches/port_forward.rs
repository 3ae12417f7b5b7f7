//! Measures one TCP stream from a laptop to a task on a worker, through a manager: with `swarmctl port-forward`, and with
//! `ssh -L` to a port that the service publishes.

use std::net::{Ipv4Addr, SocketAddr};

use e2e::bench::Table;
use e2e::bench::iperf::{PORT, Stream, TURNS, gigabits_in_turns};
use e2e::{Lab, program};

const THROUGH_SSH: u16 = 15001;
const WITH_TOKEN: u16 = 15002;
const WITH_SSH_CONTEXT: u16 = 15003;

fn main() {
    let lab = Lab::with_own_folders("bench port forward", 3);
    let [manager, worker, laptop] = [1, 2, 3].map(|number| lab.host(number));
    let _sshd = manager.serve_ssh();
    for node in [manager, worker] {
        node.start();
    }
    manager.init("");
    worker.join(&manager.token("worker"), manager).ok();

    let swarmctl = program("swarmctl");
    manager
        .sh(&format!(
            r#"ln -s {swarmctl} /usr/bin/; swarmctl token create --role admin ada >ada.token
               mkdir bin; printf '#!/bin/sh\nexec /usr/bin/ssh -F none -i id -o UserKnownHostsFile=known_hosts "$@"' >bin/ssh
               chmod +x bin/ssh
               swarmctl service create -d --name sink --constraint node.role==worker -p {PORT}:{PORT} $IMG"#
        ))
        .ok();
    let task = lab.enter(&manager.wait_running("sink", 1)[0]).netns();

    let address = manager.addr();
    let socket = manager.socket().replace("unix://", "");
    let forward = |host: &str, port| format!("{swarmctl} -H {host} port-forward sink {port}:{PORT}");
    let ways = [
        (
            "**`ssh -L`**",
            THROUGH_SSH,
            format!("ssh -N -L {THROUGH_SSH}:{}:{PORT} root@{address}", worker.addr()),
        ),
        (
            "`port-forward` with a token",
            WITH_TOKEN,
            forward(&format!("https://{address} --token-file ada.token"), WITH_TOKEN),
        ),
        (
            "`port-forward` over SSH",
            WITH_SSH_CONTEXT,
            forward(&format!("ssh://root@{address}{socket}"), WITH_SSH_CONTEXT),
        ),
    ];

    let _forwards = ways.each_ref().map(|(_, port, command)| {
        let script = format!("cd {}; PATH=$PWD/bin:$PATH; exec {command} >/dev/null", lab.folder().display());
        let running = laptop.start_program("sh", &["-c", &script]);
        laptop.wait_output("ss -Hltn", &format!(":{port}"));
        running
    });

    let client = laptop.netns();
    let stream =
        |port| Stream { client: &client, server: &task, to: SocketAddr::from((Ipv4Addr::LOCALHOST, port)) };
    let rates = gigabits_in_turns(&ways.each_ref().map(|(_, port, _)| stream(*port)), TURNS);

    let table = Table::with_columns("through", &["Gbit/s"]);
    for ((name, ..), rate) in ways.iter().zip(&rates) {
        table.row(name, &[format!("{rate:.2} ({:.2})", rate / rates[0])]);
    }
}
