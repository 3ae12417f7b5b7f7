//! The data of a stack outlive updates, renames and rejoins. Each host has its own `/srv`.

mod second_day;

use e2e::{Lab, Output, TIMEOUT, TaskRow, quoted};

use super::PRELUDE;
use crate::services::assert_has;

/// The project in `/srv/shop` on the first host.
struct Shop<'a>(&'a Lab);

impl Shop<'_> {
    fn sh(&self, script: &str) -> Output {
        self.0.host(1).sh(&format!("mkdir -p /srv/shop; cd /srv/shop; {script}"))
    }

    /// Each of `lines` is a service, or begins with `volumes:`.
    fn set(&self, lines: &[&str]) {
        let indent = |line: &&str| {
            if line.starts_with("volumes:") { format!("{line}\n") } else { format!("  {line}\n") }
        };
        let text = format!("{PRELUDE}services:\n{}", String::from_iter(lines.iter().map(indent)));
        self.sh(&format!("printf %s {} >compose.yaml", quoted(&text))).ok();
    }

    #[track_caller]
    fn deploy(&self, flags: &str) -> String {
        self.sh(&format!("swarmctl stack deploy {flags} 2>&1")).ok()
    }

    #[track_caller]
    fn task(&self, service: &str) -> TaskRow {
        self.0.host(1).wait_running(&format!("shop_{service}"), 1).remove(0)
    }

    #[track_caller]
    fn exec(&self, service: &str, script: &str) -> String {
        self.sh(&format!("swarmctl task exec {} sh -ec {}", self.task(service).id, quoted(script))).ok()
    }
}

#[test]
fn volumes_outlive_crashes_renames_and_the_node_that_has_them() {
    let lab = Lab::swarm_with_own_folders("stack-volumes", 1, 2);
    let manager = lab.host(1);
    let shop = Shop(&lab);
    let on_worker = "deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 1s}}";
    let cache = format!(
        "cache: {{<<: *quick, restart: always, volumes: [/cache], environment: [V=$V], {on_worker}}}"
    );
    let db =
        |name: &str, volume: &str| format!("{name}: {{<<: *quick, volumes: ['{volume}:/db'], {on_worker}}}");
    let volumes = "volumes: {data: , other: }";
    shop.set(&[&cache, &db("db", "data"), volumes]);
    shop.sh("echo V=1 >.env").ok();
    assert_has(
        &shop.deploy(""),
        &["volume shop_data: new and empty", "the unnamed volume of cache at /cache: new"],
    );
    shop.exec("db", "echo row >/db/table");
    shop.exec("cache", "echo entry >/cache/file");

    let crashing = shop.task("cache");
    lab.host_named(&crashing.node).sh(&format!("swarmctl kill {}", crashing.id)).ok();
    manager.wait_running_without(&crashing, "shop_cache", 1);
    shop.sh("echo V=2 >.env").ok();
    let home = lab.host_named(&shop.task("db").node);
    assert_has(&shop.deploy(""), &[&format!("volume shop_data: found on {}, 4 B", home.name())]);
    assert_eq!(shop.exec("cache", "cat /cache/file"), "entry");

    shop.set(&[&cache, &db("postgres", "data"), volumes]);
    shop.sh("swarmctl stack deploy").fails("second writer, since service shop_db still has it");
    shop.deploy("--prune");
    shop.set(&[&cache, &db("postgres", "other"), volumes]);
    assert_has(
        &shop.sh("swarmctl stack diff").ok(),
        &["shop_other: new and empty", "shop_data: left behind on"],
    );
    shop.set(&[&cache, &db("postgres", "data"), volumes]);

    let earlier = manager.node(home.name()).id;
    home.sh("swarmctl swarm leave").ok();
    manager.wait_status(home.name(), "Down", TIMEOUT);
    manager.sh(&format!("swarmctl node rm {earlier}")).ok();
    home.join(&manager.token("worker"), manager).ok();
    assert_eq!(shop.exec("postgres", "cat /db/table"), "row");

    let row = format!("shop_data {} shop 4 B shop_postgres", home.name());
    shop.sh("swarmctl volume ls --all-nodes --format '{{.Name}} {{.Node}} {{.Owner}} {{.Size}} {{.Users}}'")
        .prints(&row);
    shop.sh("swarmctl volume inspect --format '{{.Swarm.Owner}}' shop_data").prints("shop");
    shop.sh("swarmctl stack rm --volumes").ok();
    assert_eq!(shop.sh("swarmctl volume ls --all-nodes -q; swarmctl volume ls --stack shop -q").ok(), "");
}

#[test]
fn an_unnamed_volume_fails_over_and_its_old_data_can_be_returned_to() {
    let lab = Lab::swarm_with_own_folders("stack-failover", 1, 1);
    let manager = lab.host(1);
    let shop = Shop(&lab);
    shop.set(&["db: {<<: *quick, volumes: [/db]}"]);
    shop.deploy("");
    shop.exec("db", "echo row >/db/table");
    let first = shop.task("db");

    manager.sh(&format!("swarmctl node update --availability drain {}", first.node)).ok();
    manager.wait_running_without(&first, "shop_db", 1);
    manager.sh(&format!("swarmctl node update --availability active {}", first.node)).ok();

    assert_eq!(shop.exec("db", "ls /db"), "");
    shop.sh("swarmctl stack diff").prints(&format!("other data have stayed on {}", first.node));
    shop.sh("swarmctl volume ls --stack shop --format '{{.Node}} {{.Size}}'")
        .prints(&format!("{} 4 B", first.node));
    let place = format!("swarmctl volume place $(swarmctl volume ls --stack shop -q | uniq) {}", first.node);
    shop.sh(&place).fails("service shop_db runs with volume shop_db.1-db-");
    shop.sh(&format!("swarmctl stack stop; {place}; swarmctl stack start")).ok();
    assert_eq!(shop.exec("db", "cat /db/table"), "row");
}

#[test]
fn host_paths_hold_the_services_that_share_them() {
    let lab = Lab::swarm_with_own_folders("stack-paths", 1, 2);
    let shop = Shop(&lab);
    lab.hosts().iter().for_each(|host| drop(host.sh("mkdir /srv/data").ok()));
    lab.host(3).sh("echo old >/srv/data/file").ok();
    let services = [
        "writer: {<<: *quick, volumes: ['/srv/data:/data'], environment: [V=$V]}",
        "reader: {<<: *quick, volumes: ['/srv/data:/data:ro']}",
        "fresh: {<<: *quick, volumes: ['/srv/appdata/a:/config'], environment: [V=$V]}",
    ];
    shop.set(&services);
    shop.sh("echo V=1 >.env").ok();

    assert_has(&shop.deploy(""), &["path /srv/data: found on h3, 4 B", "path /srv/appdata/a: new and empty"]);
    shop.exec("writer", "echo new >>/data/file");
    shop.exec("fresh", "echo setting >/config/file");
    assert_has(&shop.deploy(""), &["up to date"]);
    shop.sh("echo V=2 >.env; swarmctl stack rm").ok();
    shop.deploy("");
    assert_eq!(shop.exec("reader", "cat /data/file"), "old\nnew");
    assert_eq!(shop.exec("fresh", "cat /config/file"), "setting");

    lab.host_named(&shop.task("fresh").node).sh("mv /srv/appdata /srv/unmounted").ok();
    shop.sh("swarmctl stack deploy").fails("path /srv/appdata/a has disappeared from node");
}

#[test]
fn a_copied_folder_is_updated_file_by_file() {
    let lab = Lab::swarm_with_own_folders("stack-folders", 1, 1);
    let shop = Shop(&lab);
    let on_worker = "deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 1s}}";
    let app = format!(
        "app: {{<<: *quick, volumes: ['./data/app:/app', './key:/key', './large:/large:ro'], {on_worker}}}"
    );
    shop.set(&[&app]);
    shop.sh("mkdir -p data/app large; echo 1 >data/app/conf; echo 1 >data/app/state; echo secret >key
         head -c 3M /dev/urandom >large/video; chown 1000:50 key data/app; chmod 640 key; chmod 1770 data/app")
        .ok();
    shop.deploy("");
    assert_eq!(shop.exec("app", "stat -c '%u %g %a' /key /app"), "1000 50 640\n1000 50 1770");
    assert_eq!(shop.exec("app", "md5sum </large/video"), shop.sh("md5sum <large/video").ok());
    shop.exec("app", "echo line >/app/log; echo task >/app/state; echo more >>/key");

    shop.sh("touch large/video key").ok();
    assert_has(&shop.deploy(""), &["up to date"]);
    shop.sh("echo 2 >data/app/conf; echo 2 >data/app/state").ok();
    shop.sh("swarmctl stack deploy").fails("both a task and the project have changed state in");
    shop.sh("echo 1 >data/app/state").ok();
    shop.set(&[&app, "backup: {<<: *quick, volumes: ['./data:/src:ro']}"]);
    shop.deploy("");
    assert_eq!(shop.exec("app", "cat /app/conf /app/log /app/state /key"), "2\nline\ntask\nsecret\nmore");
    assert_eq!(shop.exec("backup", "cat /src/app/log"), "line");

    shop.sh("echo mine >key; swarmctl stack deploy").fails("both a task and the project have changed");
    shop.sh("swarmctl stack exec app tee /key <key").ok();
    shop.deploy("");
    assert_eq!(shop.exec("app", "cat /key"), "mine");

    assert_has(&shop.sh("rm data/app/state; swarmctl stack diff").ok(), &["no longer has state"]);
    shop.sh("rm -r data large key").ok();
    assert_has(&shop.deploy(""), &["up to date"]);
    shop.sh("swarmctl stack rm").ok();
    shop.deploy("");
    assert_eq!(shop.exec("app", "cat /app/conf /app/log"), "2\nline");

    shop.sh("echo mine >key; echo seed >app.db").ok();
    let app = "app: {<<: *quick, volumes: ['./key:/key', './app.db:/app.db']}";
    shop.set(&[app]);
    shop.deploy("--prune");
    shop.exec("app", "echo rotated >>/key; echo row >>/app.db");
    assert_eq!(shop.sh("swarmctl stack run app cat /app.db").ok(), "seed\nrow");
    shop.sh("swarmctl stack rm --volumes").ok();
    shop.deploy("");
    assert_eq!(shop.exec("app", "cat /key /app.db"), "mine\nrotated\nseed\nrow");
}

#[test]
fn what_a_task_writes_to_a_file_outlives_a_change_of_its_mounts() {
    let lab = Lab::swarm_with_own_folders("stack-files", 1, 0);
    let shop = Shop(&lab);
    let app = "app: {<<: *quick, volumes: ['./state:/state']}";
    let tool = "tool: {<<: *quick, profiles: [tools], volumes: ['./state:/seen', './own:/own']}";
    shop.set(&[app, tool]);
    shop.sh("echo 1 >state; echo a >own").ok();
    shop.deploy("");

    shop.exec("app", "echo 2 >>/state");
    shop.sh("swarmctl stack run --entrypoint sh app -c 'echo 3 >>/state'").ok();
    let ran = shop.sh("swarmctl stack run tool sh -c 'echo 4 >>/seen; echo b >>/own' 2>&1").ok();
    assert_has(&ran, &["writes to a copy of ./own"]);
    assert_eq!(shop.exec("app", "cat /state"), "1\n2\n3\n4");
    assert_eq!(shop.sh("swarmctl stack run tool cat /own").ok(), "a\nb");
    assert_has(&shop.sh("swarmctl stack diff").ok(), &["no deployed service mounts it", "no changes"]);

    for services in [
        ["app: {<<: *quick, volumes: ['./state:/moved']}", tool],
        ["app: {<<: *quick, volumes: ['./state:/state:ro']}", tool],
        ["renamed: {<<: *quick, volumes: ['./state:/state']}", tool],
        [app, "reader: {<<: *quick, volumes: ['./state:/state:ro']}"],
    ] {
        shop.set(&services);
        shop.sh("swarmctl stack deploy --prune").fails("would no longer see what they have written to state");
    }

    shop.sh("swarmctl task cp shop_app:/state state").ok();
    assert!(!shop.deploy("").contains("at /state): left behind"));
    shop.exec("app", "echo 5 >>/state");
    assert_eq!(shop.exec("reader", "tail -n2 /state"), "4\n5");
    shop.sh("swarmctl stack rollback").fails("the rollback would replace what a task has written to state");

    shop.set(&["app: *quick"]);
    shop.deploy("--prune");
    let plan = shop.sh("swarmctl stack diff").ok();
    assert_has(&plan, &["it is the copy of a project's file"]);
    assert!(!plan.contains("name:"), "a volume by that name would be a folder: {plan}");
}

#[test]
fn a_folder_moves_with_its_data_and_no_rollback_takes_it_back() {
    let lab = Lab::swarm_with_own_folders("stack-switches", 1, 0);
    let shop = Shop(&lab);
    shop.set(&["app: {<<: *quick, volumes: ['./old:/data']}"]);
    shop.deploy("");
    shop.exec("app", "echo 1 >/data/rows");

    shop.set(&["app: {<<: *quick, volumes: ['./new:/data']}"]);
    shop.sh("swarmctl stack deploy").fails("would no longer see what they have written to rows");
    shop.sh("swarmctl task cp shop_app:/data new").ok();
    shop.deploy("");
    shop.exec("app", "echo 2 >>/data/rows");

    let release = "swarmctl volume release $(swarmctl volume ls -q | grep new)";
    shop.sh("swarmctl stack deploy --in-place").fails("would no longer see the data of ./new");
    shop.sh(release).fails("still writes to");
    shop.sh(&format!("swarmctl stack stop && swarmctl task cp shop_app:/data/. new && {release}")).ok();
    shop.sh("swarmctl task cp shop_app:/data/. new").fails("which you have released");
    shop.deploy("--in-place");
    shop.exec("app", "echo 3 >>/data/rows");
    shop.sh("swarmctl service rollback shop_app").fails("keeps the data of /data in another place");

    shop.sh("swarmctl stack rollback").ok();
    shop.exec("app", "echo 4 >>/data/rows");
    assert_eq!(shop.sh("cat new/rows").ok(), "1\n2\n3\n4");
}

#[test]
fn a_tool_writes_into_a_project_that_is_used_in_place() {
    let lab = Lab::swarm_with_own_folders("stack-tools", 1, 0);
    let shop = Shop(&lab);
    shop.set(&["app: *quick", "backup: {<<: *quick, profiles: [tools], volumes: ['./backups:/backups']}"]);

    shop.deploy("--in-place");
    shop.sh("swarmctl stack run backup sh -c 'echo dump >/backups/dump'").ok();

    assert_eq!(shop.sh("cat backups/dump").ok(), "dump");
}

#[test]
fn folders_in_place_are_those_of_the_project_itself() {
    let lab = Lab::swarm_with_own_folders("stack-in-place", 1, 1);
    let shop = Shop(&lab);
    let db = "db: {<<: *quick, volumes: ['./db:/db']}";
    shop.set(&[db]);
    shop.sh("mkdir db; head -c 2M /dev/urandom >db/table").ok();
    assert_has(&shop.deploy(""), &["./db: is used in place", "path /srv/shop/db: found on h1, 2 MiB"]);
    shop.exec("db", "echo row >/db/table");
    assert_has(&shop.deploy(""), &["up to date"]);

    let inbox = "inbox: {<<: *quick, volumes: ['./consume:/consume']}";
    shop.set(&[db, inbox]);
    shop.deploy("--in-place");
    shop.set(&[db, inbox, "export: {<<: *quick, volumes: ['./export:/export']}"]);
    shop.deploy("");

    shop.sh("echo scan >consume/file").ok();
    shop.exec("export", "echo archive >/export/file");
    assert_eq!(shop.exec("inbox", "cat /consume/file"), "scan");
    assert_eq!(shop.sh("cat db/table export/file").ok(), "row\narchive");

    shop.sh("mv /srv/shop /srv/moved").ok();
    let moved =
        |script: &str| lab.host(1).sh(&format!("cd /srv/moved; export COMPOSE_PROJECT_NAME=shop; {script}"));
    moved("swarmctl stack deploy").fails("if you have moved the project");
    moved("swarmctl stack deploy --in-place").fails("tasks do not see this directory");
    moved("swarmctl volume release shop:/srv/shop; swarmctl volume release shop:/srv/shop/db").ok();
    moved("swarmctl stack restart inbox").fails("/srv/shop has disappeared from this node");
    moved("swarmctl stack deploy --in-place").ok();
    assert_eq!(moved("swarmctl stack exec inbox cat /consume/file").ok(), "scan");
    moved("swarmctl stack rollback").fails("which is no longer on node h1");

    moved("swarmctl volume release shop:/srv/moved; rm db/table; swarmctl stack deploy").ok();
    assert_has(&moved("swarmctl stack rollback").ok(), &["path /srv/moved: found on h1"]);
    assert_eq!(moved("swarmctl stack exec inbox cat /consume/file").ok(), "scan");
    assert_has(&moved("swarmctl stack deploy 2>&1").ok(), &["up to date"]);
}

#[test]
fn a_deploy_makes_no_second_writer_beside_a_container_and_misses_no_volume() {
    let lab = Lab::swarm_with_own_folders("stack-writers", 1, 0);
    let shop = Shop(&lab);
    shop.set(&[
        "db: {<<: *quick, volumes: ['data:/db', 'shared:/shared']}",
        "volumes: {data: , shared: {external: true}}",
    ]);
    shop.sh("swarmctl stack deploy").fails("no node has the external volume shared");

    shop.sh("swarmctl volume create shared; swarmctl run -d --name old --network none -v shop_data:/db $IMG")
        .ok();
    shop.sh("swarmctl stack deploy").fails("since the container old runs with it on node h1");
    shop.sh("swarmctl rm -f old").ok();
    shop.deploy("");

    shop.sh("swarmctl stack rm -v").ok();
    assert_eq!(shop.sh("swarmctl volume ls -q").ok(), "shared");
}
