//! The life of a project that mounts its own files and folders.

use super::differences::{EDIT_RESTARTS, OWNER_IS_NO_CHANGE, WRITES_STAY_IN_THE_COPY};
use super::life::Action::{Crash, Edit, RemoveAndDeploy, Write};
use super::life::{Folders, Life, Step, step};
use super::view::{ABSENT, KEPT_RUNNING, RESTARTED};

const COMPOSE: &str = "
x-word: &word {WORD: $WORD}
services:
  app:
    <<: *quick
    environment: *word
    volumes: ['./config:/mnt/config', './notes:/mnt/notes', './key:/mnt/key:ro']
  web: {<<: *quick, volumes: ['./pages:/mnt/pages:ro', './site.conf:/mnt/site.conf:ro']}
  db: {<<: *quick, environment: *word, volumes: ['./data/db:/mnt/db']}";

const CREATE_FILES: &str = "
    umask 022
    mkdir -p config/private config/spool pages data/db
    for file in config/app.conf config/old.conf config/private/token notes key pages/index site.conf data/readme; do
        echo original >$file
    done
    ln -s app.conf config/current

    chown -R 1000:1000 config/private key
    chown 999:999 data/db
    chmod 700 config/private data/db
    chmod 640 config/private/token
    chmod 600 key
    chmod 1777 config/spool
    echo WORD=one >.env";

const WRITE_LOG: &str = "echo started >/mnt/config/log; echo written >/mnt/notes";

const REARRANGE: &str = "
    echo added >config/new.conf
    chmod 604 config/new.conf
    rm config/old.conf
    chmod 600 config/private/token";

const ADD_BACKUP: &str = "echo \"  backup: {<<: *quick, volumes: ['./data:/mnt/data:ro']}\" >>compose.yaml";

const ORIGINAL: &str = "-rw-r--r-- 0:0 rw original";

pub fn life(folders: Folders) -> Life {
    let steps = vec![
        step("deploy", Edit(CREATE_FILES)),
        step("write beside the project's files", Write { service: "app", script: WRITE_LOG })
            .differs(&WRITES_STAY_IN_THE_COPY, "project ./config/log", "-rw-r--r-- 0:0 rw started", ABSENT)
            .differs(&WRITES_STAY_IN_THE_COPY, "project ./notes", "-rw-r--r-- 0:0 rw written", ORIGINAL),
        edit("edit a file in the written folder", "echo edited >config/app.conf", "app.1"),
        edit("add and remove files, and change a mode", REARRANGE, "app.1"),
        edit("edit read-only files", "echo edited | tee pages/index site.conf", "web.1"),
        edit("change the owner of a private file", "chown 1001:1001 key", "app.1"),
        step("write to an empty folder", Write { service: "db", script: "echo first >/mnt/db/rows" })
            .differs(&WRITES_STAY_IN_THE_COPY, "project ./data/db/rows", "-rw-r--r-- 0:0 rw first", ABSENT),
        step("change a variable", Edit("echo WORD=two >.env")),
        step("crash", Crash("db.1")),
        step("add a service that mounts the parent folder", Edit(ADD_BACKUP)),
        step("write below the parent folder", Write { service: "db", script: "echo second >/mnt/db/more" })
            .differs(&WRITES_STAY_IN_THE_COPY, "project ./data/db/more", "-rw-r--r-- 0:0 rw second", ABSENT),
        step("remove and deploy again", RemoveAndDeploy),
        step("change the owner of a public file", Edit("chown 1000:1000 pages/index")).differs(
            &OWNER_IS_NO_CHANGE,
            "web.1 /mnt/pages/index",
            "-rw-r--r-- 1000:1000 ro edited",
            "-rw-r--r-- 0:0 ro edited",
        ),
    ];

    let name = match folders {
        Folders::Copied => "life of copied folders",
        Folders::InPlace => "life of folders in place",
    };
    Life { name, folders, compose: COMPOSE, steps }
}

/// Returns a step that changes files which only `container` mounts.
fn edit(name: &'static str, script: &'static str, container: &'static str) -> Step {
    step(name, Edit(script)).differs(&EDIT_RESTARTS, container, KEPT_RUNNING, RESTARTED)
}
