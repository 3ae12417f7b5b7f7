//! Failovers on real hosts, in sequences of faults.

use super::*;

#[test]
#[ignore = "see make robustness"]
fn a_power_cut_of_all_nodes_loses_nothing_and_one_of_the_writer_fails_over() {
    let lab = armed(Lab::swarm("failover after power cuts", 1, 2));
    let writer = lab.host(2);
    wait_write(&lab, 2, "recent");

    lab.hosts().iter().for_each(Host::power_off);
    // The standby comes last, so that a slow start of the writer causes no failover.
    for host in [writer, lab.host(1)] {
        host.power_on();
        host.start();
    }
    assert!(wait_write(&lab, 2, "rebooted").contains("recent"));
    lab.host(1).wait_output("swarmctl volume standby ls", "disarmed");
    lab.host(3).power_on();
    lab.host(3).start();
    wait_armed(&lab);

    writer.power_off();
    assert_fenced_failover(&lab);

    writer.power_on();
    writer.start();
    assert_old_node_steps_back(&lab);
}

#[test]
#[ignore = "see make robustness"]
fn a_standby_that_stops_as_the_last_grantor_waives_the_fence() {
    let lab = armed(Lab::swarm("the last grantor stops", 1, 2));
    let [manager, writer, standby] = [1, 2, 3].map(|number| lab.host(number));

    manager.kill();
    standby.terminate();
    wait_lifted(writer);

    wait_write(&lab, 2, "alone");
    standby.start();
    manager.launch_with_more(&METRICS);
    wait_armed(&lab);
    manager.wait_output(SCRAPE, r#"swarm_volume_failover_armed{volume="rows"} 1"#);
}

#[test]
#[ignore = "see make robustness"]
fn a_database_outlives_all_managers_and_the_restarts_of_both_daemons() {
    let lab = armed(Lab::swarm("leases without managers", 1, 2));
    let [manager, writer, standby] = [1, 2, 3].map(|number| lab.host(number));

    // Without either grantor the lease expires, but the task lives on.
    manager.kill();
    standby.kill();
    writer.wait_log("the lease has expired");
    assert!(write(&lab, 2, "refused").is_err());

    writer.kill();
    writer.start();
    standby.start();
    wait_write(&lab, 2, "renewed");

    wait_lifted(writer);
    standby.kill();
    writer.kill();
    wait_write(&lab, 2, "alone");

    [writer, standby, manager].into_iter().for_each(Host::start);
    wait_armed(&lab);
}

#[test]
#[ignore = "see make robustness"]
fn a_stopped_daemon_or_a_blocked_path_disarms_the_failover() {
    let lab = armed(Lab::swarm("disarmed failover", 1, 2));
    let [manager, writer, standby] = [1, 2, 3].map(|number| lab.host(number));

    writer.terminate();
    assert!(!has_fence(writer));
    writer.launch_with_more(&METRICS);
    wait_armed(&lab);
    writer.wait_output(SCRAPE, r#"swarm_lease_requests_total{grantor="standby",result="answered"}"#);

    block(standby, &format!("ip saddr {}", writer.addr()));
    manager.wait_output("swarmctl status", "h2 does not reach the standby on h3 directly");
    wait_lifted(writer);
    unblock(standby);
    wait_armed(&lab);

    manager.sh("swarmctl volume update --failover manual rows").ok();
    wait_lifted(writer);
    wait_write(&lab, 2, "unfenced");
    assert_eq!(manager.tasks("db").len(), 1);
}
