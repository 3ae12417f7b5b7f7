//! Measures the time from a webhook to the running task beside a deploy by hand, and the cost of idle sources.

use std::time::Duration;
use std::{fs, thread};

use e2e::bench::{Table, median, seconds};
use e2e::git::{Gitea, Repository};
use e2e::{Host, Lab, TIMEOUT, cpu_ticks_with_children, quoted, wait_precisely};
use serde_json::json;

const METRICS: &str = "127.0.0.1:9323";
const TURNS: usize = 9;
const IDLE_STACKS: usize = 200;
/// A whole number of intervals, so that each stack is checked equally often.
const IDLE_TIME: Duration = Duration::from_mins(1);

fn main() {
    let lab = Lab::new("bench delivery", 1);
    let manager = lab.host(1);
    manager.launch_with_defaults_and(&["--metrics-addr", METRICS, "--insecure-registry", "0.0.0.0/0"]);
    lab.form(1, "");

    let gitea = Gitea::start(&lab);
    let repository = Repository::create(&lab, "shop");
    let url = gitea.host(&repository);

    manager
        .sh(&format!(
            "echo {} | swarmctl secret create token -; echo signed | swarmctl secret create hook -
             ssh-keygen -q -t ed25519 -N '' -f key; swarmctl secret create key key
             swarmctl dashboard --listen 0.0.0.0:8443",
            gitea.token("swarm")
        ))
        .ok();
    gitea.call(
        "POST",
        "repos/tester/shop/keys",
        &json!({ "title": "swarm", "key": manager.sh("cat key.pub").ok() }),
    );

    let https = format!("--git {url} --secret token --ca-file {}", gitea.ca().display());
    let ssh = format!(
        "--git {} --secret key --host-key {}",
        gitea.ssh_url(&repository),
        quoted(&gitea.host_keys())
    );
    let git = format!("--git {} --secret '' --host-key ''", repository.url());

    let table = Table::with_columns("a followed stack", &["swarmd"]);
    webhooks(&lab, &repository, &table, &https);
    idle(&lab, &repository, &table, &[("HTTPS", https), ("SSH", ssh), ("`git://`", git)]);
}

fn push(lab: &Lab, repository: &Repository<'_>, replicas: usize, version: usize) {
    let deploy = format!("{{replicas: {replicas}, endpoint_mode: dnsrr, update_config: {{monitor: 1s}}}}");
    let service = format!("image: {}, stop_grace_period: 0s, labels: [version={version}]", lab.web_image());

    let project = format!("services: {{web: {{{service}, deploy: {deploy}}}}}");
    fs::write(repository.folder().join("compose.yaml"), project).expect("the lab's folder is writable");
    repository.push();
}

fn webhooks(lab: &Lab, repository: &Repository<'_>, table: &Table, source: &str) {
    let manager = lab.host(1);
    push(lab, repository, 1, 0);
    manager.sh(&format!("swarmctl stack follow pushed {source} --every 24h --webhook-secret hook")).ok();
    manager.sh("cd shop; swarmctl stack deploy typed").ok();

    let webhook =
        "curl -fsk --noproxy '*' -H 'X-Gitlab-Token: signed' -d {} https://127.0.0.1:8443/hooks/pushed";
    let ways = [("pushed", webhook), ("typed", "cd shop; swarmctl stack deploy --atomic --detach typed")];

    let mut times = [vec![], vec![]];
    for version in 1..=TURNS {
        push(lab, repository, 1, version);
        for ((stack, command), times) in ways.iter().zip(&mut times) {
            times.push(seconds(|| {
                manager.sh(command).ok();
                wait_version(manager, stack, version);
            }));
            manager.wait_output(&format!("swarmctl stack history {stack} | tail -1"), "Deployed");
        }
    }

    let [pushed, typed] = times.map(median);
    table.single("from a webhook to the running task", "s", pushed);
    table.single("the same from `stack deploy`", "s", typed);
    manager.sh("swarmctl stack rm pushed typed").ok();
}

fn wait_version(manager: &Host, stack: &str, version: usize) {
    let list = format!("swarmctl ps -q --filter label=version={version} --filter name={stack}_web");
    wait_precisely("the new task", TIMEOUT, || {
        (!manager.sh(&list).ok().is_empty()).then_some(()).ok_or("none")
    });
}

/// The stacks have no tasks, and all use one repository. No check shares its answer with another.
fn idle(lab: &Lab, repository: &Repository<'_>, table: &Table, sources: &[(&str, String)]) {
    let manager = lab.host(1);
    push(lab, repository, 0, 0);

    for (name, source) in sources {
        let follow = format!("seq {IDLE_STACKS} | xargs -P2 -I@@ swarmctl stack follow -d idle-@@ {source}");
        manager.sh_within(20 * TIMEOUT, &follow).ok();
        manager.wait_output("swarmctl stack follow ls | grep -c deployed", &IDLE_STACKS.to_string());
        thread::sleep(IDLE_TIME / 2);

        let sample =
            || (cpu_ticks_with_children(manager.pid()).expect("the manager runs"), raft_index(manager));
        let before = sample();
        thread::sleep(IDLE_TIME);
        let after = sample();

        // A tick in each second is one percent.
        let percent = (after.0 - before.0) as f64 / IDLE_TIME.as_secs_f64();
        let cost = format!("{percent:.1} % of a core, {} writes", after.1 - before.1);
        table.row(&format!("{IDLE_STACKS} idle stacks over {name}"), &[cost]);
        manager.sh("swarmctl stack follow ls | grep -c deployed").prints(&IDLE_STACKS.to_string());
    }
}

fn raft_index(manager: &Host) -> u64 {
    let index =
        manager.sh(&format!("curl -s http://{METRICS}/metrics | sed -n 's/^swarm_raft_applied_index //p'"));
    index.ok().parse().expect("the metric is a number")
}
