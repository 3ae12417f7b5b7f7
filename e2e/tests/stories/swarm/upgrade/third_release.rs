//! The stacks that 0.3 has brought, with their data, routes, policy and tokens, before and after an upgrade.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use e2e::{Host, Lab, Output, TIMEOUT, TaskProcess, wait};

const PRELUDE: &str = "
x-quick: &quick
  image: $IMG
  environment: {WORD: $WORD}
  stop_grace_period: 0s
  deploy: {update_config: {monitor: 1s}}";

/// An admin deploys this stack on a manager.
const SHOP: &str = "
services:
  web:
    <<: *quick
    volumes: ['./pages:/pages:ro', './site.conf:/site.conf']
    deploy: {update_config: {monitor: 1s}, labels: {swarmd.routes: 'shop.internal:80'}}
  db:
    <<: *quick
    volumes: ['data:/data']
    deploy: {update_config: {monitor: 1s}, labels: {swarmd.allow-from: 'web:80'}}
  cache: {<<: *quick, volumes: [/data, './site.conf:/site.conf']}
  wiki: {<<: *quick, volumes: ['./wiki:/data']}
  files: {<<: *quick, volumes: ['/srv/files:/data']}
volumes: {data: }";

/// A CI job deploys this stack with a token, from a machine outside the swarm.
const BLOG: &str = "
services:
  app: {<<: *quick, volumes: ['posts:/data', '/drafts', './theme:/theme']}
volumes: {posts: }";

/// The folders to which tasks write, each with its service.
const DATA: [(&str, &str); 7] = [
    ("shop_db", "/data"),
    ("shop_cache", "/data"),
    ("shop_wiki", "/data"),
    ("shop_files", "/data"),
    ("blog_app", "/data"),
    ("blog_app", "/drafts"),
    ("blog_app", "/theme"),
];

/// The owner of each volume, and the start of its name.
const VOLUMES: [&str; 6] = [
    "shop shop_data",
    "shop shop_cache.1-data-",
    "shop shop_wiki-",
    "blog blog_posts",
    "blog blog_app.1-drafts-",
    "blog blog_theme-",
];

pub struct Stacks<'a> {
    lab: &'a Lab,
    shop: Checkout<'a>,
    blog: Checkout<'a>,
    /// The processes of the tasks before the upgrade, by the tasks' ids.
    processes: BTreeMap<String, TaskProcess>,
}

/// A project's directory on a machine.
struct Checkout<'a> {
    host: &'a Host,
    name: &'static str,
    /// The variables with which `swarmctl` reaches the managers.
    login: String,
}

impl<'a> Checkout<'a> {
    fn create(host: &'a Host, name: &'static str, compose: &str, login: String) -> Self {
        let directory = host.srv().join(name);
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("compose.yaml"), format!("{PRELUDE}{compose}")).unwrap();
        fs::write(directory.join(".env"), "WORD=before").unwrap();
        Self { host, name, login }
    }

    fn sh(&self, script: &str) -> Output {
        self.host.sh(&format!("cd /srv/{}; {}\n{script}", self.name, self.login))
    }
}

impl<'a> Stacks<'a> {
    /// Deploys the stacks, and lets their tasks write. `runner` is the machine of the CI job.
    pub fn create(lab: &'a Lab, runner: &'a Host) -> Self {
        let manager = lab.host(1);
        for host in lab.hosts() {
            host.sh("mkdir /srv/files").ok();
        }

        let shop = Checkout::create(manager, "shop", SHOP, String::new());
        shop.sh("mkdir pages wiki; echo original | tee pages/index site.conf wiki/start").ok();
        shop.sh("swarmctl stack deploy; swarmctl route ca >/srv/root.pem").ok();

        let token = manager.sh("swarmctl token create --role operator --stack blog ci").ok();
        let login = format!("export SWARMCTL_HOST=https://{} SWARMCTL_TOKEN={token}", manager.addr());
        let blog = Checkout::create(runner, "blog", BLOG, login);
        blog.sh("mkdir theme; echo original >theme/style; swarmctl stack deploy").ok();

        let stacks = Self { lab, shop, blog, processes: processes(lab) };
        for (service, folder) in DATA {
            stacks.enter(service).sh(&format!("echo {service} >{folder}/written")).ok();
        }
        stacks.assert_intact();
        stacks
    }

    /// Checks that the upgrade has disturbed nothing, and that updates keep the data. `earlier_client` is the path of the
    /// earlier `swarmctl`.
    pub fn check(&self, earlier_client: &str) {
        assert_eq!(processes(self.lab), self.processes, "the upgrade has restarted a task");
        self.assert_intact();
        self.wait_owners();

        for client in ["swarmctl", earlier_client, "swarmctl"] {
            for checkout in [&self.shop, &self.blog] {
                checkout.sh(&format!("{client} stack diff --exit-code")).ok();
                checkout.sh(&format!("{client} stack deploy")).prints("up to date");
            }
            assert_eq!(processes(self.lab), self.processes, "a deploy by {client} has restarted a task");
        }

        self.crowd_nodes_of(["shop_cache", "shop_files"]);
        self.update("swarmctl", "after");
        self.update(earlier_client, "later");

        self.shop.sh("echo edited >wiki/start; swarmctl stack deploy").ok();
        assert_eq!(self.enter("shop_wiki").sh("cat /data/start /data/written").ok(), "edited\nshop_wiki");
    }

    fn enter(&self, service: &str) -> TaskProcess {
        self.lab.enter(&self.lab.host(1).wait_running(service, 1)[0])
    }

    /// Asserts that the data, the route, the policy and the limits of the token are as they were created.
    fn assert_intact(&self) {
        for (service, folder) in DATA {
            assert_eq!(self.enter(service).sh(&format!("cat {folder}/written")).ok(), service);
        }
        assert_eq!(self.enter("shop_web").sh("cat /pages/index /site.conf").ok(), "original\noriginal");

        let root = self.lab.host(1).srv().join("root.pem");
        let curl = format!("curl -fsS -m 5 --noproxy '*' --cacert {}", root.display());
        let entry = self.lab.host(2).addr();
        wait_success("the route", || {
            self.lab.bridge_sh(&format!("{curl} --connect-to ::{entry}: https://shop.internal"))
        });

        let web = self.enter("shop_web");
        let cache = self.enter("shop_cache");
        wait_success("web to reach db", || web.get("db"));
        wait_success("cache to reach web", || cache.get("web"));
        assert!(!cache.get("db").succeeded(), "the policy of db admits cache");

        self.blog.sh("swarmctl service rm shop_db").fails("no such service");
    }

    /// The managers adopt a volume when its node has reported it.
    fn wait_owners(&self) {
        wait("the stacks to own their volumes", TIMEOUT, || {
            let listed = self.shop.sh("swarmctl volume ls --all-nodes --format '{{.Owner}} {{.Name}}'");
            let is_listed = |start: &&str| listed.stdout.lines().any(|line| line.starts_with(start));
            if VOLUMES.iter().all(is_listed) { Ok(()) } else { Err(listed) }
        });
    }

    /// Fills the nodes of these services, so that the scheduler would move them if their data did not hold them back.
    fn crowd_nodes_of(&self, services: [&str; 2]) {
        let manager = self.lab.host(1);
        let nodes = BTreeSet::from(services.map(|service| manager.wait_running(service, 1).remove(0).node));
        for node in nodes {
            let place = format!("--replicas 4 --constraint node.hostname=={node}");
            manager.sh(&format!("swarmctl service create --name crowd-{node} {place} $IMG")).ok();
        }
    }

    /// Replaces every task of both stacks.
    fn update(&self, client: &str, word: &str) {
        for checkout in [&self.shop, &self.blog] {
            checkout.sh(&format!("echo WORD={word} >.env; {client} stack deploy")).ok();
        }

        for (service, _) in DATA {
            self.enter(service).sh("cat /proc/1/environ").prints(&format!("WORD={word}"));
        }
        self.assert_intact();
    }
}

fn processes(lab: &Lab) -> BTreeMap<String, TaskProcess> {
    let mut tasks = lab.host(1).all_tasks();
    tasks.retain(|task| {
        task.should_run() && (task.name.starts_with("shop_") || task.name.starts_with("blog_"))
    });
    tasks.iter().map(|task| (task.id.clone(), lab.enter(task))).collect()
}

#[track_caller]
fn wait_success(what: &str, request: impl Fn() -> Output) {
    wait(what, TIMEOUT, || {
        let answer = request();
        if answer.succeeded() { Ok(()) } else { Err(answer) }
    });
}
