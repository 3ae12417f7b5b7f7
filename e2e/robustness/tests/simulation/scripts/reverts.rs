//! A volume returns to an earlier moment, or to a copy.

use super::*;
use crate::session::{NOTICING_TIME, simulate};

#[test]
fn a_wiped_volume_returns_to_the_moment_before_and_back_again() {
    simulate(|session| {
        let whole = deploy_shop(session);
        add_standby(session, "30s");
        session.wait(NOTICING_TIME);
        let before = humantime::format_rfc3339_seconds(session.swarm.now());

        let wiped = wipe(session);
        session.wait(NOTICING_TIME);
        session.fails("volume revert --force --to 1h shop_db", "its oldest copy is from");

        let revert = format!("volume revert --to {before} shop_db");
        session.fails(&revert, "from the standby copy on h3");
        session.assert_has(DB, &wiped);
        session.ok(&format!("{revert} --force"));
        session.assert_has(DB, &whole);

        // The data that the revert has replaced is the only ordinary copy.
        session.ok("volume revert --force shop_db");
        session.assert_has(DB, &wiped);
        session.ok(&format!("{revert} --force"));
        session.assert_has(DB, &whole);
    });
}

#[test]
fn an_earlier_moment_of_a_group_opens_beside_the_live_data() {
    simulate(|session| {
        let whole = deploy_shop(session);
        add_standby(session, "30s");
        session.wait(NOTICING_TIME);
        let before = humantime::format_rfc3339_seconds(session.swarm.now());
        let wiped = wipe(session);
        session.wait(NOTICING_TIME);

        session.fails(&format!("volume revert --to {before} --into shop_db shop_db"), "already exists");
        let opened = session.run(&format!("volume revert --to {before} --into old-db shop_db")).text();
        let advice = opened.split('"').find_map(|it| it.strip_prefix("swarmctl volume revert --into NAME "));
        session
            .ok(&format!("volume revert --into old-wal {}", advice.expect("a command for the other volume")));

        let mounts = "--mount source=old-db,target=/data --mount source=old-wal,target=/wal";
        session.ok(&format!("service create --detach --name old {mounts} {}", session.swarm.image()));
        assert_eq!(session.assert_has("old", &whole), H3);
        assert_eq!(session.assert_has(DB, &wiped), H2);

        session.ok("service rm old");
        session.wait(NOTICING_TIME);
        session.prints("volume ls --all-nodes", "old-wal");
        session.ok("volume rm --node h3 old-db old-wal");
        assert!(!session.ok("volume ls --all-nodes").contains("old-"));
    });
}

#[test]
fn a_moved_volume_returns_to_the_data_that_it_has_left_behind() {
    simulate(|session| {
        let earlier = deploy_shop(session);
        session.ok("volume move shop_db h4");
        let later = session.write(DB);

        let replaced = copy_id(session, DB, "replaced");
        session.fails(&format!("volume revert shop_db {replaced}"), "--force");
        session.ok(&format!("volume revert --force shop_db {replaced}"));
        assert_eq!(session.assert_has(DB, &earlier), H2);
        assert!(disks::traces(&session.swarm).is_superset(&later));

        wipe(session);
        session.ok(&format!("volume revert --force shop_db {replaced}"));
        session.assert_has(DB, &earlier);
    });
}

#[test]
fn a_task_that_runs_with_a_released_volume_follows_its_revert() {
    simulate(|session| {
        let earlier = deploy_shop(session);
        session.ok("volume move shop_db h4");
        session.write(DB);
        let replaced = copy_id(session, DB, "replaced");

        session.ok("volume release shop_db");
        session.ok(&format!("volume revert --force shop_db {replaced}"));
        assert_eq!(session.assert_has(DB, &earlier), H2);
    });
}

#[test]
fn a_removed_volume_comes_back_from_its_last_copy() {
    simulate(|session| {
        let written = deploy_shop(session);
        add_standby(session, "30s");
        session.ok("stack rm shop");
        session.wait(NOTICING_TIME);

        session.fails("volume rm --node h2 shop_db", "in use by a standby");
        session.ok("volume rm --node h2 --discard shop_db");
        session.wait_output("status", "volume shop_db: last copy");
        let plan = session.run(&format!("stack {}", shop_command(session, "diff")));
        assert!(plan.text().contains("swarmctl volume revert shop_db"));

        session.fails("volume revert shop_db", "replaces the data of shop_db");
        session.ok("volume revert --force shop_db");
        session.ok(&format!("stack {}", shop_command(session, "deploy")));
        session.assert_has(DB, &written);
    });
}
