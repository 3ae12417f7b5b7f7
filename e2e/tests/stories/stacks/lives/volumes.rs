//! The life of a project with named volumes, unnamed volumes and a path of the host.

use super::differences::{DATA_IS_GUARDED, RENAME_NEEDS_PRUNE, UNNAMED_VOLUME_RETURNS};
use super::life::Action::{Crash, Edit, EditAndPrune, RemoveAndDeploy, Write};
use super::life::{Folders, Life, step};
use super::view::{ABSENT, ASKS_FOR_PRUNE, KEPT_RUNNING, RESTARTED, STARTED, SUCCEEDS};

/// No host has `/srv/files` yet.
const COMPOSE: &str = "
volumes: {data: , uploads: }
x-word: &word {WORD: $WORD}
services:
  db: {<<: *quick, environment: *word, volumes: ['data:/mnt/data']}
  app:
    <<: *quick
    environment: *word
    volumes: [/mnt/own]
    deploy: {replicas: 2, update_config: {monitor: 1s}}
  files: {<<: *quick, environment: *word, volumes: ['/srv/files:/mnt/files', 'uploads:/mnt/uploads']}";

const WRITE_ROWS: &str = "
    cd /mnt/data
    mkdir -m 700 base
    echo first >base/rows
    ln -s base/rows latest
    chmod 640 base/rows
    chown -R 999:999 base .";

const WRITE_FILES: &str = "echo report >/mnt/files/report; echo photo >/mnt/uploads/photo";

const ADD_BACKUP: &str = "
    echo \"  backup: {<<: *quick, volumes: ['data:/mnt/data:ro', '/srv/files:/mnt/files']}\" >>compose.yaml";

const ADD_VOLUME: &str = "
    sed -i -e 's/{data: ,/{data: , wal: ,/' -e \"/ db:/s|]|, 'wal:/mnt/wal']|\" compose.yaml";

pub fn life() -> Life {
    let steps = vec![
        step("deploy", Edit("echo WORD=one >.env")),
        step("write to a named volume", Write { service: "db", script: WRITE_ROWS }),
        step("write to unnamed volumes", Write { service: "app", script: "echo $CONTAINER >/mnt/own/name" }),
        step("write to a host path", Write { service: "files", script: WRITE_FILES }),
        step("change a variable", Edit("echo WORD=two >.env")),
        step("crash with an unnamed volume", Crash("app.2")),
        step("crash with a host path", Crash("files.1")),
        step("add a service that shares the data of two others", Edit(ADD_BACKUP)),
        step("write to the shared volume", Write { service: "db", script: "echo second >>/mnt/data/latest" }),
        step("add a volume", Edit(ADD_VOLUME)),
        step("rename a volume", Edit("sed -i s/uploads:/media:/g compose.yaml"))
            .differs(&DATA_IS_GUARDED, "deploy", SUCCEEDS, "fails")
            .differs(&DATA_IS_GUARDED, "files.1", RESTARTED, KEPT_RUNNING)
            .differs(&DATA_IS_GUARDED, "files.1 /mnt/uploads/photo", ABSENT, "-rw-r--r-- 0:0 rw photo"),
        step("rename it back", Edit("sed -i s/media:/uploads:/g compose.yaml")).differs(
            &DATA_IS_GUARDED,
            "files.1",
            RESTARTED,
            KEPT_RUNNING,
        ),
        step("remove a volume", Edit("sed -i -e 's/ wal: ,//' -e \"s|, 'wal:/mnt/wal'||\" compose.yaml")),
        step("rename a service", Edit("sed -i 's/ db:/ postgres:/' compose.yaml"))
            .differs(&RENAME_NEEDS_PRUNE, "deploy", SUCCEEDS, ASKS_FOR_PRUNE)
            .differs(&RENAME_NEEDS_PRUNE, "postgres.1", STARTED, ABSENT),
        step("prune its predecessor", EditAndPrune("true")).differs(
            &RENAME_NEEDS_PRUNE,
            "postgres.1",
            KEPT_RUNNING,
            STARTED,
        ),
        step("remove and deploy again", RemoveAndDeploy)
            .differs(&UNNAMED_VOLUME_RETURNS, "app.1 /mnt/own/name", ABSENT, "-rw-r--r-- 0:0 rw app.1")
            .differs(&UNNAMED_VOLUME_RETURNS, "app.2 /mnt/own/name", ABSENT, "-rw-r--r-- 0:0 rw app.2"),
    ];

    Life { name: "life of volumes", folders: Folders::Copied, compose: COMPOSE, steps }
}
