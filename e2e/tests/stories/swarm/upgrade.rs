//! An upgrade from an earlier version, node by node.

mod fourth_release;
mod plain_volumes;
mod route_options;
mod second_release;
mod third_release;

use std::path::{Path, PathBuf};

use e2e::{Host, Lab, Load, TIMEOUT, TaskProcess, run, wait};
use serde_json::Value;

use self::fourth_release::Data;
use self::plain_volumes::PlainVolumes;
use self::third_release::Stacks;

/// The variable with the folder of this version's programs. The earlier ones are where this program is.
const UPGRADE_TO: &str = "SWARMD_UPGRADE_TO";
/// The variable with a folder that keeps the earlier programs.
const UPGRADE_FROM: &str = "SWARMD_UPGRADE_FROM";
const PROGRAMS: [&str; 3] = ["swarmd", "swarmctl", "swarm-logger"];

/// The releases from which a swarm is upgraded, oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Release {
    First,
    Second,
    Third,
    FourthOrLater,
}

impl Release {
    fn of(version: &str) -> Self {
        match version.split('.').take(2).collect::<Vec<_>>()[..] {
            ["0", "1"] => Self::First,
            ["0", "2"] => Self::Second,
            ["0", "3"] => Self::Third,
            _ => Self::FourthOrLater,
        }
    }
}

#[test]
#[ignore = "needs the programs of an earlier version: see scripts/try-upgrade"]
fn nodes_are_upgraded_one_by_one_while_tasks_serve_requests() {
    let upgrade_to = PathBuf::from(std::env::var_os(UPGRADE_TO).expect(UPGRADE_TO));
    let mut lab = Lab::swarm_with_own_folders("an upgrade", 3, 1);
    // This host keeps the earlier daemon running, outside the swarm.
    lab.add_host();
    let members = &lab.hosts()[..4];
    let late = lab.host(5);
    late.start();

    let h1 = lab.host(1);
    let (version, _) = software(h1, "h1");
    let release = Release::of(&version);

    h1.create_network("net", "10.0.9.0/24");
    let image = lab.graceful_image();
    h1.sh(&format!("swarmctl service create --replicas 4 --network net --name web {image}:1 /bin/graceful"))
        .ok();
    let described = (release >= Release::Second).then(|| second_release::create(&lab));
    let stacks = (release >= Release::Third).then(|| Stacks::create(&lab, late));
    let data = (release >= Release::FourthOrLater).then(|| Data::create(&lab));
    let volumes = (release >= Release::Second).then(|| PlainVolumes::create(&lab));

    let web = web_processes(&lab);
    let ids = h1.object_ids();
    let snapshot = h1.folder().join("earlier.snapshot").display().to_string();
    h1.sh(&format!("swarmctl swarm snapshot save {snapshot}")).ok();
    let address = web[0].lookup("web").records[0].parse().unwrap();
    let load = Load::start(&web, address);

    replace_programs(&upgrade_to);
    let has_basic_routes = release == Release::Third;
    if has_basic_routes {
        route_options::earlier_managers_refuse_them(&lab);
    }

    // Workers first, and the leader last.
    for host in members.iter().rev() {
        upgrade(&lab, host);
        assert_eq!(web_processes(&lab), web, "the upgrade of {} has restarted a task", host.name());
        volumes.as_ref().inspect(|volumes| volumes.assert_undisturbed());
    }

    assert_eq!(h1.object_ids(), ids);
    let services = format!("Services: {}", h1.services().len());
    assert!(h1.sh(&format!("swarmctl swarm snapshot inspect {snapshot}")).ok().contains(&services));
    let tally = load.finish();
    println!("{} requests were answered during the upgrade", tally.answered);
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);

    described.inspect(|before| second_release::check(&lab, before));
    stacks.inspect(|stacks| stacks.check(&earlier_client()));
    data.inspect(Data::check);
    volumes.inspect(PlainVolumes::check);
    everything_can_be_changed(&lab, members);
    the_earlier_client_works(&lab);

    if has_basic_routes {
        route_options::an_earlier_proxy_stays_closed(&lab, late, &earlier_client());
    }
    if release == Release::First {
        let refused = late.join(&h1.token("manager"), h1);
        assert!(refused.stderr.contains("runs a version without"), "{refused}");
        h1.wait_nodes(members.len());
    }
}

fn web_processes(lab: &Lab) -> Vec<TaskProcess> {
    lab.host(1).wait_running("web", 4).iter().map(|task| lab.enter(task)).collect()
}

/// Restarts the daemon of a host with the new program, and checks that the swarm accepts changes afterwards.
fn upgrade(lab: &Lab, host: &Host) {
    let h1 = lab.host(1);
    let earlier = software(h1, host.name());
    assert!(host.terminate().success());
    host.start();

    h1.wait_status(host.name(), "Ready", TIMEOUT);
    wait(&format!("{} to report its new version", host.name()), TIMEOUT, || {
        let present = software(h1, host.name());
        if present == earlier { Err(present.0) } else { Ok(()) }
    });

    let manager = if host.name() == "h4" { h1 } else { host };
    let name = format!("created-after-{}", host.name());
    manager.sh(&format!("swarmctl network create --driver overlay {name}")).ok();
    manager.sh(&format!("swarmctl network rm {name}")).ok();
}

fn earlier_client() -> String {
    std::env::var(UPGRADE_FROM).expect(UPGRADE_FROM) + "/swarmctl"
}

fn everything_can_be_changed(lab: &Lab, members: &[Host]) {
    let h1 = lab.host(1);
    h1.sh("swarmctl service update --publish-add 8080:80 web").ok();
    h1.sh("swarmctl service scale web=5").ok();
    h1.wait_running("web", 5);
    for host in members {
        host.sh("busybox wget -qO- 127.0.0.1:8080").ok();
    }
}

/// The swarm has a published port and a job by now, which 0.1 does not know.
fn the_earlier_client_works(lab: &Lab) {
    let client = earlier_client();
    let image = lab.web_image();
    lab.host(1).sh("swarmctl service create --name job --mode global-job $IMG true").ok();
    let earlier = |line: &str| {
        let line = format!("-H {} {line}", lab.host(1).socket());
        run(&client, &Vec::from_iter(line.split(' '))).ok()
    };
    earlier(&format!("service create --detach --name classic --network net --stop-grace-period 0s {image}"));
    earlier("service scale classic=2");
    for (list, has) in
        [("service ls", "classic"), ("task ls", "classic.2"), ("network ls", "net"), ("node ls", "h4")]
    {
        let listed = earlier(list);
        assert!(listed.contains(has), "{list}: {listed}");
    }
    for line in
        ["info", "service ps classic", "service logs classic", "network inspect net", "service rm classic"]
    {
        earlier(line);
    }
}

/// Returns a node's version and capabilities. The first commits after a release differ from it only in the latter.
fn software(manager: &Host, node: &str) -> (String, Value) {
    let engine = &manager.inspect("node", node)["Description"]["Engine"];
    (engine["EngineVersion"].as_str().unwrap().to_owned(), engine["Labels"]["swarm.capabilities"].clone())
}

/// Replaces the programs from which the hosts start, as a package manager does: running ones keep their file.
fn replace_programs(upgrade_to: &Path) {
    let own = std::env::current_exe().unwrap();
    let folder = own.ancestors().nth(2).unwrap();
    for program in PROGRAMS {
        let new = folder.join(format!("{program}.new"));
        std::fs::copy(upgrade_to.join(program), &new).unwrap();
        std::fs::rename(new, folder.join(program)).unwrap();
    }
}
