//! Backups bring back a volume whose node is lost, and a swarm whose manager is.

use robustness::Event;

use super::*;
use crate::session::{NOTICING_TIME, simulate};

/// Returns the storage and its recovery key.
fn add_target(session: &mut Session) -> (String, String) {
    let storage = session.swarm.shared_folder().join("backups").display().to_string();
    fs::create_dir(&storage).unwrap();
    let key = session.ok(&format!("backup target add offsite {storage}"));
    (storage, key)
}

#[test]
fn a_backup_replaces_the_data_of_a_lost_node() {
    simulate(|session| {
        add_target(session);
        let saved = deploy_shop(session);
        session.prints("backup create --stack shop", "complete");
        session.write(DB);

        session.disturb(Event::PowerOff(H2));
        session.ok("node rm --force h2");
        session.wait(NOTICING_TIME);
        assert_eq!(session.tasks(DB), []);

        session.ok("backup restore --stack shop --node h4 --force");
        assert_eq!(session.assert_has(DB, &saved), H4);
    });
}

#[test]
fn the_remedy_for_a_volume_that_has_disappeared_is_its_backup() {
    simulate(|session| {
        add_target(session);
        let saved = deploy_shop(session);
        session.ok("backup create --stack shop");

        let mounts = session.task(DB).mounts;
        session.ok("stack stop --stack shop");
        fs::remove_dir_all(mounts[0].parent().unwrap()).unwrap();
        session.run("stack start --stack shop");
        session.wait(NOTICING_TIME);

        let status = session.run("status").text();
        let restore = status.split('"').find_map(|it| it.strip_prefix("swarmctl backup restore "));
        session.ok(&format!("backup restore --force {}", restore.expect("a command that restores it")));
        session.assert_has(DB, &saved);
    });
}

#[test]
fn a_recovery_restores_what_is_lost_and_leaves_a_survivor_its_newer_data() {
    simulate(|session| {
        let (storage, key) = add_target(session);
        let saved = deploy_shop(session);
        let flags = "--name notes --constraint node.hostname==h3 --mount src=notes,dst=/data";
        session.ok(&format!("service create {flags} {}", session.swarm.image()));
        session.write("notes");
        session.prints("backup create", "complete");
        session.write(DB);
        let newer = session.write("notes");

        session.note("# empty machines take the places of h1 and h2");
        session.swarm.recover(&storage, &key, H2);
        session.wait(NOTICING_TIME);
        session.fails("status", "recovery unfinished");
        assert_eq!(session.tasks(DB), []);

        let key_file = session.file("key", &key);
        let recover =
            format!("backup recover {storage} --recovery-key-file {} --wait 0s", key_file.display());
        session.prints(&recover, "The swarm is recovered");
        session.assert_has(DB, &saved);
        assert_eq!(session.assert_has("notes", &newer), H3);
    });
}

#[test]
fn a_restored_swarm_asks_about_the_data_that_a_replica_has_written_after_a_release() {
    simulate(|session| {
        session.schedule_on(&[H2]);
        session.ok(&format!(
            "service create --name notes --mount src=notes,dst=/data {}",
            session.swarm.image()
        ));
        session.write("notes");
        session.disturb(Event::SaveState);

        session.disturb(Event::PowerOff(H2));
        session.schedule_on(&[H3]);
        session.wait(NOTICING_TIME);
        session.ok("volume release notes");
        let newer = session.write("notes");

        session.disturb(Event::RestoreState);
        session.disturb(Event::PowerOn(H2));
        session.wait(NOTICING_TIME);
        session.fails("status", "volume place notes h3");
        assert_eq!(session.tasks("notes"), []);

        session.schedule_on(&[H3]);
        session.ok("volume place notes h3");
        assert_eq!(session.assert_has("notes", &newer), H3);
    });
}

#[test]
fn a_service_that_the_snapshot_lacks_finds_its_data_when_it_is_created_again() {
    simulate(|session| {
        let services = [("named", "src=notes,"), ("slot", "src=db-{{.Task.Slot}},"), ("unnamed", "")];
        let create = |session: &mut Session, name: &str, source: &str| {
            let image = session.swarm.image();
            session.ok(&format!("service create --name {name} --mount {source}dst=/data {image}"));
        };
        session.disturb(Event::SaveState);
        session.schedule_on(&[H2]);
        let written = services.map(|(name, source)| {
            create(session, name, source);
            session.write(name)
        });

        session.disturb(Event::RestoreState);
        for ((name, source), writes) in services.into_iter().zip(&written) {
            create(session, name, source);
            assert_eq!(session.assert_has(name, writes), H2);
        }
    });
}
