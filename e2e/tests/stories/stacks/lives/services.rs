//! The life of a project whose services, variables, profiles and images change.

use super::differences::{
    REMOVAL_FORGETS_VERSIONS, RESTART_IS_A_NEW_CONTAINER, SCALE_IS_KEPT, TAG_IS_FOLLOWED,
};
use super::life::Action::{
    Crash, Edit, EditAndPrune, EditWithoutEffect, MoveTags, RemoveAndDeploy, Scale, Write,
};
use super::life::{Folders, Life, step};
use super::view::{ABSENT, KEPT_RUNNING, RESTARTED, STARTED};

const COMPOSE: &str = "
services:
  web:
    <<: *quick
    environment: {WORD: $WORD}
    depends_on: [api]
    deploy: {replicas: 2, update_config: {monitor: 1s}}
  api: {<<: *quick, env_file: api.env, image: $REGISTRY/api, pull_policy: always}
  db: {<<: *quick, image: $REGISTRY/db, pull_policy: missing}
  proxy: {<<: *quick, image: $REGISTRY/proxy}
  debug: {<<: *quick, profiles: [debug]}";

pub fn life() -> Life {
    let steps = vec![
        step("deploy", Edit("echo WORD=one >.env; echo LEVEL=info >api.env")),
        step("deploy again", EditWithoutEffect("true")),
        step("set a variable that nothing uses", EditWithoutEffect("echo UNUSED=1 >>.env")),
        step("change a variable", Edit("sed -i s/one/two/ .env")),
        step("edit the env_file of a dependency", Edit("echo LEVEL=debug >api.env")),
        step("move the tags", MoveTags)
            .differs(&TAG_IS_FOLLOWED, "proxy.1", KEPT_RUNNING, RESTARTED)
            .differs(&TAG_IS_FOLLOWED, "proxy.1 $VERSION", "1", "2"),
        step("remove a service", EditAndPrune("sed -i /proxy:/d compose.yaml")),
        step(
            "write outside of any mount",
            Write { service: "web", script: "mkdir /mnt; echo hot >/mnt/cache" },
        ),
        step("crash", Crash("web.2")).differs(
            &RESTART_IS_A_NEW_CONTAINER,
            "web.2 /mnt/cache",
            "-rw-r--r-- 0:0 rw hot",
            ABSENT,
        ),
        step("add a replica", Edit("sed -i 's/replicas: 2/replicas: 3/' compose.yaml")),
        step("remove replicas", Edit("sed -i 's/replicas: 3/replicas: 1/' compose.yaml")),
        step("switch a profile on", Edit("echo COMPOSE_PROFILES=debug >>.env")),
        step("switch the profile off", EditWithoutEffect("sed -i /PROFILES/d .env")),
        step("add a service", Edit("echo '  cache: {<<: *quick}' >>compose.yaml")),
        step("rename a service", EditAndPrune("sed -i s/cache:/queue:/ compose.yaml")),
        step("remove a service from the file", EditWithoutEffect("sed -i /queue:/d compose.yaml")),
        step("prune it", EditAndPrune("sed -i /debug:/d compose.yaml")),
        step("remove and deploy again", RemoveAndDeploy).differs(
            &REMOVAL_FORGETS_VERSIONS,
            "db.1 $VERSION",
            "1",
            "2",
        ),
        step("scale by hand", Scale("web=0")),
        step("deploy after scaling", Edit("true")).differs(&SCALE_IS_KEPT, "web.1", STARTED, ABSENT),
    ];

    Life { name: "life of services", folders: Folders::Copied, compose: COMPOSE, steps }
}
