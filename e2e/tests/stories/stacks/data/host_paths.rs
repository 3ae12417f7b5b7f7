//! Tasks use a node's own folders: absolute paths, and projects that are used in place.

use e2e::Lab;

use super::LocalProject;
use crate::services::assert_has;

pub fn host_paths_hold_the_services_that_share_them(lab: &Lab) {
    let project = LocalProject::new(lab, "paths");
    lab.hosts().iter().for_each(|host| drop(host.sh("mkdir /srv/data").ok()));
    lab.host(2).sh("echo old >/srv/data/file").ok();
    let services = [
        "writer: {<<: *quick, volumes: ['/srv/data:/data'], environment: [V=$V]}",
        "reader: {<<: *quick, volumes: ['/srv/data:/data:ro']}",
        "fresh: {<<: *quick, volumes: ['/srv/appdata/a:/config'], environment: [V=$V]}",
    ];
    project.set(&services);
    project.sh("echo V=1 >.env").ok();

    assert_has(
        &project.deploy(""),
        &["path /srv/data: found on h2, 4 B", "path /srv/appdata/a: new and empty"],
    );
    project.exec("writer", "echo new >>/data/file");
    project.exec("fresh", "echo setting >/config/file");
    assert_has(&project.deploy(""), &["up to date"]);
    project.sh("echo V=2 >.env; swarmctl stack rm").ok();
    project.deploy("");
    assert_eq!(project.exec("reader", "cat /data/file"), "old\nnew");
    assert_eq!(project.exec("fresh", "cat /config/file"), "setting");

    lab.host_named(&project.task("fresh").node).sh("mv /srv/appdata /srv/unmounted").ok();
    project.sh("swarmctl stack deploy").fails("path /srv/appdata/a has disappeared from node");
}

pub fn a_tool_writes_into_a_project_that_is_used_in_place(lab: &Lab) {
    let project = LocalProject::new(lab, "tools");
    project.set(&[
        "app: *on-manager",
        "backup: {<<: *on-manager, profiles: [tools], volumes: ['./backups:/backups']}",
    ]);

    project.deploy("--in-place");
    project.sh("swarmctl stack run backup sh -c 'echo dump >/backups/dump'").ok();

    assert_eq!(project.sh("cat backups/dump").ok(), "dump");
}

pub fn folders_in_place_are_those_of_the_project_itself(lab: &Lab) {
    let project = LocalProject::new(lab, "archive");
    let db = "db: {<<: *quick, volumes: ['./db:/db']}";
    project.set(&[db]);
    project.sh("mkdir db; head -c 2M /dev/urandom >db/table").ok();
    assert_has(&project.deploy(""), &["./db: is used in place", "path /srv/archive/db: found on h1, 2 MiB"]);
    project.exec("db", "echo row >/db/table");
    assert_has(&project.deploy(""), &["up to date"]);

    let inbox = "inbox: {<<: *quick, volumes: ['./consume:/consume']}";
    project.set(&[db, inbox]);
    project.deploy("--in-place");
    project.set(&[db, inbox, "export: {<<: *quick, volumes: ['./export:/export']}"]);
    project.deploy("");

    project.sh("echo scan >consume/file").ok();
    project.exec("export", "echo archive >/export/file");
    assert_eq!(project.exec("inbox", "cat /consume/file"), "scan");
    assert_eq!(project.sh("cat db/table export/file").ok(), "row\narchive");

    the_project_is_moved(lab);
}

fn the_project_is_moved(lab: &Lab) {
    lab.host(1).sh("mv /srv/archive /srv/moved").ok();
    let moved = |script: &str| {
        lab.host(1).sh(&format!("cd /srv/moved; export COMPOSE_PROJECT_NAME=archive; {script}"))
    };

    moved("swarmctl stack deploy").fails("if you have moved the project");
    moved("swarmctl stack deploy --in-place").fails("tasks do not see this directory");
    moved("swarmctl volume release archive:/srv/archive; swarmctl volume release archive:/srv/archive/db")
        .ok();
    moved("swarmctl stack restart inbox").fails("/srv/archive has disappeared from this node");
    moved("swarmctl stack deploy --in-place").ok();
    assert_eq!(moved("swarmctl stack exec inbox cat /consume/file").ok(), "scan");
    moved("swarmctl stack rollback").fails("which is no longer on node h1");

    moved("swarmctl volume release archive:/srv/moved; rm db/table; swarmctl stack deploy").ok();
    assert_has(&moved("swarmctl stack rollback").ok(), &["path /srv/moved: found on h1"]);
    assert_eq!(moved("swarmctl stack exec inbox cat /consume/file").ok(), "scan");
    assert_has(&moved("swarmctl stack deploy 2>&1").ok(), &["up to date"]);
}
