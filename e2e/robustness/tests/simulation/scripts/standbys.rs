//! A standby follows its volume, and takes over from a node that has died or lost its data.

use robustness::Event;

use super::*;
use crate::session::{NOTICING_TIME, simulate};

#[test]
fn a_standby_takes_over_and_the_old_node_keeps_its_later_writes_aside() {
    simulate(|session| {
        let copied = deploy_shop(session);
        add_standby(session, "1h");
        let latest = session.write(DB);

        session.disturb(Event::PowerOff(H2));
        assert_eq!(session.tasks(DB), []);
        session.prints("service ps --no-trunc shop_db", "swarmctl volume promote");
        session.fails("volume promote shop_db", "all later writes");
        session.ok("volume promote --force shop_db");
        assert_eq!(session.assert_has(DB, &copied), H3);
        session.fails("status", "later writes are only on h2, which is down");

        session.disturb(Event::PowerOn(H2));
        assert_eq!(session.assert_has(DB, &copied), H3);
        session.wait_output("status", "swarmctl volume revert shop_db");

        let diverged = copy_id(session, DB, "diverged");
        session.ok(&format!("volume revert --force shop_db {diverged}"));
        assert_eq!(session.assert_has(DB, &latest), H2);
        session.prints("volume copy ls", &diverged);
        assert!(!session.run("status").text().contains(&diverged));
    });
}

#[test]
fn a_released_volume_starts_empty_on_a_node_that_returns_with_older_data() {
    simulate(|session| {
        deploy_shop(session);
        add_standby(session, "1h");
        session.disturb(Event::PowerOff(H2));
        session.ok("volume promote --force shop_db");
        session.write(DB);

        session.schedule_on(&[H2, H3]);
        session.disturb(Event::PowerOff(H3));
        let volumes = session.ok("volume standby ls --format {{.Volumes}}").replace(',', " ");
        session.ok(&format!("volume release {volumes}"));
        session.disturb(Event::PowerOn(H2));

        assert_eq!(session.assert_has(DB, &Writes::new()), H2);
        assert!(session.task(DB).mounts.iter().all(|mount| mount.exists()));
        copy_id(session, DB, "diverged");
    });
}

#[test]
fn data_remains_a_problem_when_its_node_is_removed_during_the_restart_delay() {
    simulate(|session| {
        deploy_shop(session);
        session.ok("service update --restart-delay 10m --detach shop_db");
        session.wait(NOTICING_TIME);
        session.disturb(Event::PowerOff(H2));
        session.prints("service ps --format {{.DesiredState}} shop_db", "Ready");

        session.ok("node rm --force h2");
        session.fails("status", "swarmctl volume release");
    });
}

#[test]
fn a_standby_on_a_paused_node_is_offered_too() {
    simulate(|session| {
        let copied = deploy_shop(session);
        add_standby(session, "1h");
        session.ok("node update --availability pause h3");

        session.disturb(Event::PowerOff(H2));
        session.fails("status", "and start on its standby");
        session.ok("node update --availability active h3");
        session.ok("volume promote --force shop_db");
        assert_eq!(session.assert_has(DB, &copied), H3);
    });
}

#[test]
fn a_promotion_beside_a_living_node_loses_nothing_and_makes_a_new_standby() {
    simulate(|session| {
        deploy_shop(session);
        add_standby(session, "1h");
        let latest = session.write(DB);

        session.ok("volume promote shop_db");
        assert_eq!(session.assert_has(DB, &latest), H3);
        wait_for_standby(session, "h3,h2,fresh");
    });
}

#[test]
fn a_standby_follows_the_writes_and_says_when_it_cannot() {
    simulate(|session| {
        deploy_shop(session);
        add_standby(session, "30s");

        session.disturb(Event::Isolate(H3));
        let latest = session.write(DB);
        wait_for_standby(session, "h2,h3,stale");
        session.fails("status", "standby");

        session.disturb(Event::Reconnect(H3));
        wait_for_standby(session, "h2,h3,fresh");
        session.wait(NOTICING_TIME);
        session.disturb(Event::PowerOff(H2));
        session.ok("volume promote --force shop_db");
        assert_eq!(session.assert_has(DB, &latest), H3);
    });
}

#[test]
fn a_promotion_undoes_a_wipe_that_the_standby_has_not_seen() {
    simulate(|session| {
        let copied = deploy_shop(session);
        fs::write(session.task(DB).mounts[0].join("table"), vec![1; 4_000_000]).unwrap();
        add_standby(session, "1h");

        wipe(session);
        session.fails("volume promote shop_db", "has lost the data of shop_db");
        session.ok("volume promote --force shop_db");
        assert_eq!(session.assert_has(DB, &copied), H3);
    });
}

#[test]
fn a_stack_owns_its_new_volumes_while_a_standby_of_the_removed_ones_is_out_of_reach() {
    simulate(|session| {
        deploy_shop(session);
        add_standby(session, "30s");
        session.disturb(Event::PowerOff(H3));
        session.ok("stack rm --volumes shop");

        deploy_shop(session);
        let mounts = session.task(DB).mounts;
        session.ok("stack rm --volumes shop");
        assert!(mounts.iter().all(|mount| !mount.exists()), "{mounts:?}");
    });
}
