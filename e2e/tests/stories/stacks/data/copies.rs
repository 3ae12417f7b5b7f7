//! Tasks write to copies of a project's files and folders, and no deploy loses what they have written.

use e2e::Lab;

use super::LocalProject;
use crate::services::assert_has;

/// Pastes the flags that the refusal prints.
const PRUNE_AND_CONFIRM: &str =
    r#"--prune $(swarmctl stack diff --prune 2>&1 | grep -o -- '--leave-data [^" ]*')"#;

pub fn a_copied_folder_is_updated_file_by_file(lab: &Lab) {
    let project = LocalProject::new(lab, "copied");
    let app = "app: {<<: *on-worker, volumes: ['./data/app:/app', './key:/key', './large:/large:ro']}";
    project.set(&[app]);
    project
        .sh("mkdir -p data/app large; echo 1 >data/app/conf; echo 1 >data/app/state; echo secret >key
         head -c 3M /dev/urandom >large/video
         chown 1000:50 key data/app; chmod 640 key; chmod 1770 data/app")
        .ok();
    project.deploy("");
    assert_eq!(project.exec("app", "stat -c '%u %g %a' /key /app"), "1000 50 640\n1000 50 1770");
    assert_eq!(project.exec("app", "md5sum </large/video"), project.sh("md5sum <large/video").ok());
    project.exec("app", "echo line >/app/log; echo task >/app/state; echo more >>/key");

    project.sh("touch large/video key").ok();
    assert_has(&project.deploy(""), &["up to date"]);

    project.sh("echo 2 >data/app/conf").ok();
    project.set(&[app, "backup: {<<: *quick, volumes: ['./data:/src:ro']}"]);
    project.deploy("");
    assert_eq!(project.exec("app", "cat /app/conf /app/log /app/state /key"), "2\nline\ntask\nsecret\nmore");
    assert_eq!(project.exec("backup", "cat /src/app/log"), "line");

    project.sh("echo mine >key; swarmctl stack deploy").fails("both a task and the project have changed");
    project.sh("swarmctl stack exec app tee /key <key").ok();
    project.deploy("");
    assert_eq!(project.exec("app", "cat /key"), "mine");

    assert_has(&project.sh("rm data/app/state; swarmctl stack diff").ok(), &["no longer has state"]);
    project.sh("rm -r data large key").ok();
    assert_has(&project.deploy(""), &["up to date"]);
    project.sh("swarmctl stack rm").ok();
    project.deploy("");
    assert_eq!(project.exec("app", "cat /app/conf /app/log"), "2\nline");

    project.sh("echo mine >key; echo seed >app.db").ok();
    let app = "app: {<<: *quick, volumes: ['./key:/key', './app.db:/app.db']}";
    project.set(&[app]);
    project.sh("swarmctl stack deploy --prune").fails("would start without the data in volume copied_");
    project.deploy(PRUNE_AND_CONFIRM);
    project.exec("app", "echo rotated >>/key; echo row >>/app.db");
    assert_eq!(project.sh("swarmctl stack run app cat /app.db").ok(), "seed\nrow");
    project.sh("swarmctl stack rm --volumes").ok();
    project.deploy("");
    assert_eq!(project.exec("app", "cat /key /app.db"), "mine\nrotated\nseed\nrow");
}

pub fn what_a_task_writes_to_a_file_outlives_a_change_of_its_mounts(lab: &Lab) {
    let project = LocalProject::new(lab, "written");
    let app = "app: {<<: *on-manager, volumes: ['./state:/state']}";
    let tool = "tool: {<<: *on-manager, profiles: [tools], volumes: ['./state:/seen', './own:/own']}";
    project.set(&[app, tool]);
    project.sh("echo 1 >state; echo a >own").ok();
    project.deploy("");

    project.exec("app", "echo 2 >>/state");
    project.sh("swarmctl stack run --entrypoint sh app -c 'echo 3 >>/state'").ok();
    let ran = project.sh("swarmctl stack run tool sh -c 'echo 4 >>/seen; echo b >>/own' 2>&1").ok();
    assert_has(&ran, &["writes to a copy of ./own"]);
    assert_eq!(project.exec("app", "cat /state"), "1\n2\n3\n4");
    assert_eq!(project.sh("swarmctl stack run tool cat /own").ok(), "a\nb");
    assert_has(&project.sh("swarmctl stack diff").ok(), &["no deployed service mounts it", "no changes"]);

    for services in [
        ["app: {<<: *on-manager, volumes: ['./state:/moved']}", tool],
        ["app: {<<: *on-manager, volumes: ['./state:/state:ro']}", tool],
        ["renamed: {<<: *on-manager, volumes: ['./state:/state']}", tool],
        [app, "reader: {<<: *on-manager, volumes: ['./state:/state:ro']}"],
    ] {
        project.set(&services);
        project
            .sh("swarmctl stack deploy --prune")
            .fails("would no longer see what they have written to state");
    }

    project.sh("swarmctl task cp written_app:/state state").ok();
    assert!(!project.deploy("").contains("at /state): left behind"));
    project.exec("app", "echo 5 >>/state");
    assert_eq!(project.exec("reader", "tail -n2 /state"), "4\n5");
    project
        .sh("swarmctl stack rollback")
        .fails("the rollback would replace what a task has written to state");

    project.set(&["app: *on-manager"]);
    project.deploy(PRUNE_AND_CONFIRM);
    let plan = project.sh("swarmctl stack diff").ok();
    assert_has(&plan, &["it is the copy of a project's file"]);
    assert!(!plan.contains("name:"), "a volume by that name would be a folder: {plan}");
}

pub fn a_folder_moves_with_its_data_and_no_rollback_takes_it_back(lab: &Lab) {
    let project = LocalProject::new(lab, "switched");
    project.set(&["app: {<<: *on-manager, volumes: ['./old:/data']}"]);
    project.deploy("");
    project.exec("app", "echo 1 >/data/rows");

    project.set(&["app: {<<: *on-manager, volumes: ['./new:/data']}"]);
    project.sh("swarmctl stack deploy").fails("would no longer see what they have written to rows");
    project.sh("swarmctl task cp switched_app:/data new").ok();
    project.deploy("");
    project.exec("app", "echo 2 >>/data/rows");

    let release = "swarmctl volume release $(swarmctl volume ls -q | grep switched_new)";
    project.sh("swarmctl stack deploy --in-place").fails("would no longer see the data of ./new");
    project.sh(release).fails("still writes to");
    project
        .sh(&format!("swarmctl stack stop && swarmctl task cp switched_app:/data/. new && {release}"))
        .ok();
    project.sh("swarmctl task cp switched_app:/data/. new").fails("which you have released");
    project.deploy("--in-place");
    project.exec("app", "echo 3 >>/data/rows");
    project.sh("swarmctl service rollback switched_app").fails("keeps the data of /data in another place");

    project.sh("swarmctl stack rollback").ok();
    project.exec("app", "echo 4 >>/data/rows");
    assert_eq!(project.sh("cat new/rows").ok(), "1\n2\n3\n4");
}
