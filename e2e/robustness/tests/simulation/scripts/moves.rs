//! Volumes move to other nodes, and their services follow.

use robustness::Event;

use super::*;
use crate::session::{NOTICING_TIME, simulate};

#[test]
fn a_stack_leaves_a_drained_node_with_all_its_data() {
    simulate(|session| {
        let written = deploy_shop(session);
        session.prints("node update --availability drain --move-volumes h2", "h2 keeps the previous data");
        assert_ne!(session.assert_has(DB, &written), H2);

        let written = session.write(DB);
        session.fails("volume move shop_db h2", "node h2 is drained");
        session.ok("node update --availability active h2");
        session.prints("volume move shop_db h2", "These volumes move together");
        assert_eq!(session.assert_has(DB, &written), H2);

        session.ok(&format!("stack {}", shop_command(session, "deploy")));
        assert_eq!(session.assert_has(DB, &written), H2);
    });
}

#[test]
fn the_volume_of_a_single_service_is_listed_only_on_its_new_node() {
    simulate(|session| {
        session.schedule_on(&[H2]);
        let image = session.swarm.image();
        session.ok(&format!("service create --detach --name db --mount source=db,target=/data {image}"));
        let written = session.write("db");
        session.wait_output("volume ls --all-nodes --format {{.Placement}}", "h2");
        session.schedule_on(&WORKERS);

        session.ok("volume move db h3");
        assert_eq!(session.assert_has("db", &written), H3);
        session.wait(NOTICING_TIME);
        assert_eq!(session.ok("volume ls --all-nodes --format {{.Node}}"), "h3");
    });
}

#[test]
fn a_released_volume_is_placed_elsewhere_only_after_its_task_has_stopped() {
    simulate(|session| {
        let earlier = deploy_shop(session);
        session.wait(NOTICING_TIME);
        let volumes = session.ok("volume ls --stack shop --quiet");
        session.disturb(Event::PowerOff(H2));
        session.ok(&format!("volume release {volumes}"));
        session.write(DB);
        session.disturb(Event::PowerOn(H2));

        session.ok(&format!("volume release {volumes}"));
        for volume in volumes.lines() {
            session.fails(&format!("volume place {volume} h2"), "swarmctl stack stop --stack shop");
        }

        session.ok("stack stop --stack shop");
        for volume in volumes.lines() {
            session.ok(&format!("volume place {volume} h2"));
        }
        session.ok("stack start --stack shop");
        assert_eq!(session.assert_has(DB, &earlier), H2);
    });
}

#[test]
fn the_removal_of_a_stack_with_its_volumes_leaves_no_copy() {
    simulate(|session| {
        deploy_shop(session);
        add_standby(session, "30s");
        session.ok("volume move shop_db h4");
        copy_id(session, DB, "replaced");

        session.prints("stack rm --volumes shop", "deleted volume shop_db");
        session.wait(NOTICING_TIME);
        assert_eq!(session.ok("volume copy ls --quiet"), "");
        assert_eq!(disks::traces(&session.swarm), Writes::new());
    });
}

#[test]
fn a_move_to_a_silent_node_leaves_the_task_with_its_data() {
    simulate(|session| {
        let written = deploy_shop(session);

        // The managers have not noticed this yet.
        session.swarm.cause(Event::Isolate(H3));
        session.fails("volume move --detach shop_db h3", "h3");
        session.disturb(Event::Reconnect(H3));
        assert_eq!(session.assert_has(DB, &written), H2);

        let written = session.write(DB);
        session.prints("volume move --keep 2h shop_db h3", "h2 keeps the previous data for 2h");
        assert_eq!(session.assert_has(DB, &written), H3);
    });
}

#[test]
fn a_volume_outside_of_stacks_moves_once_the_constraints_allow_it() {
    simulate(|session| {
        let flags = "--name db --constraint node.labels.db==yes --mount src=data,dst=/data";
        session.ok("node update --label-add db=yes h2");
        session.ok(&format!("service create {flags} {}", session.swarm.image()));
        let written = session.write("db");

        session.fails("volume move data h4", "(node.labels.db==yes) rule out node h4");
        session.ok("node update --label-add db=yes h4");
        session.ok("volume move data h4");
        assert_eq!(session.assert_has("db", &written), H4);

        let replaced = copy_id(session, "data", "replaced");
        session.ok(&format!("volume copy rm data {replaced}"));
        session.wait(NOTICING_TIME);
        assert_eq!(session.ok("volume copy ls --quiet"), "");
        assert_eq!(session.assert_has("db", &written), H4);
    });
}
