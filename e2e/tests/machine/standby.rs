//! A volume with a standby, under systemd and cgroup v2. The guest is the worker with the volume, and two hosts of
//! the lab are the manager and the standby's node.

use std::net::Ipv4Addr;

use e2e::machine::{Guest, TIMEOUT};
use e2e::{Host, Lab, quoted, registry};

use crate::built;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 168, 77, 10);

/// Each refresh must read the whole table during its freeze. Only a clean stop writes the farewell.
const DATABASE: &str = "trap 'echo goodbye >/data/farewell; exit' TERM
    [ -e /data/table ] || yes | head -c 30000000 >/data/table
    while sleep 0.3; do echo row >>/data/table; done";

#[test]
#[ignore = "run by `make machine`"]
fn a_volume_survives_a_killed_unit_and_a_shutdown() {
    let lab = Lab::swarm_with("a machine with a standby", 1, 1, "--dispatcher-heartbeat 10s");
    let manager = lab.host(1);
    let guest = Guest::new(&lab, &built("server"), "machine", ADDRESS);
    join(&guest, manager);

    let script = format!(
        "swarmctl node update --availability pause h1; swarmctl node update --availability pause h2
        swarmctl service create --name db --mount src=data,dst=/data --stop-grace-period 60s $IMG sh -c {}
        swarmctl node update --availability active h2
        swarmctl volume update --standby 1 --every 5s --max-pause 60s data",
        quoted(DATABASE)
    );
    manager.sh_within(TIMEOUT, &script).ok();

    the_task_is_thawed_when_the_whole_unit_is_killed(&guest);
    a_shutdown_hands_over_the_last_write(&guest, manager);
}

fn join(guest: &Guest, manager: &Host) {
    guest.power_on("");
    guest.upload(&built("swarmd.deb"));

    let script = format!(
        r#"DEBIAN_FRONTEND=noninteractive dpkg --install swarmd.deb
        echo 'SWARMD_OPTIONS="--insecure-registry {}"' >/etc/default/swarmd
        systemctl restart swarmd
        swarmctl swarm join --token {} {}:2377"#,
        registry::ADDRESS,
        manager.token("worker"),
        manager.addr()
    );
    guest.sh(&script).ok();
}

/// Shipped binaries have no failpoints, so the script stops swarmd as soon as it sees a freeze.
fn the_task_is_thawed_when_the_whole_unit_is_killed(guest: &Guest) {
    let script = r#"mkdir -p /run/systemd/system/swarmd.service.d
        printf '[Service]\nRestart=no\n' >/run/systemd/system/swarmd.service.d/stay-down.conf
        systemctl daemon-reload
        daemon=$(systemctl show --property MainPID --value swarmd)
        task=$(swarmctl inspect --format '{{.State.Pid}}' $(swarmctl ps --quiet))
        freezer=/sys/fs/cgroup$(cut -d: -f3 /proc/$task/cgroup)/cgroup.freeze
        is_frozen() { read state <$freezer; [ "$state" = 1 ]; }

        until is_frozen && kill -STOP $daemon && sleep 1 && is_frozen; do kill -CONT $daemon; done
        echo 1 >/sys/fs/cgroup/system.slice/swarmd.service/cgroup.kill
        while is_frozen; do sleep 0.2; done
        while systemctl is-active --quiet swarmd; do sleep 0.2; done

        systemctl start swarmd
        kill -0 $task"#;
    guest.sh(script).ok();
}

fn a_shutdown_hands_over_the_last_write(guest: &Guest, manager: &Host) {
    let arm = "swarmctl volume update --every 1h --failover auto --max-age 3h --lease 10s data
        until swarmctl volume standby ls | grep -w armed; do sleep 0.5; done";
    manager.sh_within(TIMEOUT, arm).ok();

    guest.shut_down();

    let read = "until swarmctl task exec db.1 cat /data/farewell; do sleep 0.5; done";
    manager.sh_within(TIMEOUT, read).prints("goodbye");
    assert_eq!(manager.running("db")[0].node, "h2");
}
