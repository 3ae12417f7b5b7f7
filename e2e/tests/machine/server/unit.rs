//! The daemon as a service of systemd.

use std::time::Instant;

use e2e::machine::TIMEOUT;
use e2e::{quoted, wait};

use super::{ADDRESS, Server, swarm};
use crate::requests;

const ONE_RECORD_EACH: &str = "0001\n0001";

/// Checks that the guest keeps its nginx, and answers every request to the published port, while `work` runs.
pub fn without_interruption(server: &Server, work: impl FnOnce()) {
    wait_for_port(server, 8080);
    let before = server.sh("pgrep --oldest nginx");
    requests::all_succeed_during(&server.lab, &[requests::to_port(ADDRESS)], work);
    assert_eq!(server.sh("pgrep --oldest nginx"), before);
}

pub fn a_restart_or_a_stop_interrupts_nothing(server: &Server) {
    without_interruption(server, || {
        server.sh("systemctl restart swarmd && swarmctl info");
        server.sh("systemctl stop swarmd");
        let answers = server.guest.sh(&ask_for_own_name("true"));
        server.sh("systemctl start swarmd && docker ps");
        assert_eq!(answers.ok(), ONE_RECORD_EACH);
    });
    let journal = server.sh("journalctl -u swarmd -o cat");
    assert!(!journal.contains("left-over") && !journal.contains("remains running"), "{journal}");
    assert!(journal.lines().any(|line| line.starts_with("swarmd is ready")), "{journal}");
    let cgroup = server.sh("cat /proc/$(pgrep --oldest nginx)/cgroup");
    assert!(cgroup.starts_with("0::/system.slice/swarmd-containers.service/"), "{cgroup}");
}

/// A script in which nginx's sandbox sends one query over UDP and one over TCP, runs `meanwhile`, and prints the number of
/// records in each answer.
fn ask_for_own_name(meanwhile: &str) -> String {
    let client = format!(
        r#"query='\0\7\1\0\0\1\0\0\0\0\0\0\6my-web\0\0\1\0\1'
        exec 3<>/dev/udp/127.0.0.11/53 4<>/dev/tcp/127.0.0.11/53
        printf "$query" >&3
        printf "\0\30$query" >&4
        {meanwhile}
        timeout 120 head -c 8 <&3 | tail -c 2 | od -An -tx1 | tr -d ' '
        timeout 120 head -c 10 <&4 | tail -c 2 | od -An -tx1 | tr -d ' '"#
    );
    format!("nsenter --net --target $(pgrep --oldest nginx) bash -ec {}", quoted(&client))
}

/// Runs a command that restarts the daemon. A drop-in holds the new daemon back until nginx's sandbox has sent its queries.
pub fn queries_outlast(server: &Server, restart: &str) {
    let answers = server.sh(&format!(
        r#"mkdir -p /run/systemd/system/swarmd.service.d
        gate=/run/systemd/system/swarmd.service.d/gate.conf
        printf '[Service]\nExecStartPre=/bin/sh -c "until rm /run/asked 2>/dev/null; do sleep 0.2; done"\n' >$gate
        trap 'touch /run/asked; systemctl start swarmd; rm -f $gate /run/asked; systemctl daemon-reload' EXIT
        systemctl daemon-reload
        {restart} >&2 &
        until systemctl show --property SubState swarmd | grep -q start-pre; do sleep 0.2; done
        {}
        wait $!"#,
        ask_for_own_name("touch /run/asked")
    ));

    assert_eq!(answers, ONE_RECORD_EACH);
    assert_eq!(server.sh("systemctl show --value --property NFileDescriptorStore swarmd"), "0");
}

pub fn a_start_reports_the_truth(server: &Server) {
    // The first is what remains of a truncated file.
    for wrong in ["--docker-ho", "--no-such-flag", "--group no-such-group"] {
        let script = format!(
            r#"cp /etc/default/swarmd /root/options
            trap 'mv /root/options /etc/default/swarmd' EXIT
            echo 'SWARMD_OPTIONS="{wrong}"' >/etc/default/swarmd
            systemctl restart swarmd"#
        );
        let started = server.guest.sh(&script);
        assert!(started.stderr.contains("Job for swarmd.service failed"), "{started}");
    }
    let errors = server.sh("journalctl -u swarmd -o cat --priority err");
    assert!(errors.contains("--group no-such-group: there is no such group"), "{errors}");

    server.sh(r"printf '#!/bin/sh\nsleep 35\nexec /usr/bin/containerd %s\n' '$@' >/usr/local/bin/containerd
        trap 'rm /usr/local/bin/containerd' EXIT
        chmod +x /usr/local/bin/containerd
        systemctl restart swarmd && swarmctl info
        journalctl -u swarmd -o cat | grep 'waits for containerd'");
}

pub fn ports_come_back_after_the_firewall_and_the_network_restart(server: &Server) {
    server.sh("docker run -d --name published -p 9090:80 $IMG");
    wait_for_port(server, 9090);
    server.sh("systemctl restart nftables systemd-networkd");
    let start = Instant::now();
    for port in [9090, 8080] {
        wait_for_port(server, port);
        println!("port {port} answers {:.1?} after the restart", start.elapsed());
    }
    swarm::wait_for_route(server);
    server.sh("docker rm -f published");
}

pub fn wait_for_port(server: &Server, port: u16) {
    wait(&format!("port {port} of the guest"), TIMEOUT, || {
        let answer = server.lab.bridge_sh(&format!("curl -sSf -m 1 {ADDRESS}:{port}"));
        if answer.succeeded() { Ok(()) } else { Err(answer) }
    });
}
