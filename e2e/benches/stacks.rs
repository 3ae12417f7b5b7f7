//! Measures deploys beside `docker stack deploy`, the planning of large projects, and images without a registry.

use std::fmt::Write as _;

use e2e::bench::{RUNS, Table, is_study, median, seconds};
use e2e::docker::DockerSwarm;
use e2e::registry::Options;
use e2e::{Lab, Orchestrator, Swarmd, TIMEOUT, wait, wait_precisely};

const IMAGE_BYTES: usize = 200_000_000;

fn main() {
    deploys();
    if is_study() {
        large_projects();
        images();
    }
}

/// Writes a project, and returns its path. `more` gives further keys to the service of each number.
fn project(lab: &Lab, services: usize, more: impl Fn(usize) -> String) -> String {
    let mut text = "version: '3.8'\nservices:\n".to_owned();
    for number in 0..services {
        let (image, more) = (lab.web_image(), more(number));
        let _ = writeln!(text, "  s{number}: {{image: '{image}', environment: {{N: '{number}'}}, {more}}}");
    }
    let path = lab.folder().join(format!("{services}.yml"));
    std::fs::write(&path, text).unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
    path.display().to_string()
}

fn deploys() {
    let (our_lab, their_lab) = (Lab::swarm("bench stacks", 1, 2), Lab::new("bench stacks, docker", 3));
    let (ours, theirs) = (Swarmd(&our_lab), DockerSwarm::form(&their_lab, 1));
    let (mut first, mut again) = ([vec![], vec![]], [vec![], vec![]]);
    // The first run pulls the image, so it is not measured.
    for run in 0..=RUNS {
        for (at, side) in [&ours as &dyn Orchestrator, &theirs].into_iter().enumerate() {
            let file = project(side.lab(), 10, |_| "deploy: {endpoint_mode: dnsrr}".into());
            let name = format!("shop{run}");
            let deploy =
                || drop(side.command(&["stack", "deploy", "--detach=true", "-c", &file, &name]).ok());
            let took = seconds(|| {
                deploy();
                wait_precisely("ten services to run", 2 * TIMEOUT, || {
                    let listed = side.command(&["service", "ls", "--format", "{{.Replicas}}"]);
                    if listed.stdout.matches("1/1").count() == 10 { Ok(()) } else { Err(listed) }
                });
            });
            first[at].extend((run > 0).then_some(took));
            again[at].push(seconds(deploy));
            side.command(&["stack", "rm", &name]).ok();
            wait("the containers to go", 2 * TIMEOUT, || {
                (side.containers() == 0).then_some(()).ok_or("some are left")
            });
        }
    }

    let [first, again] = [first, again].map(|sides| sides.map(median));
    let table = Table::new("`stack deploy`", theirs.name());
    table.compare("ten services, until all run", "s", first[0], first[1]);
    table.compare("the same file again", "ms", 1e3 * again[0], 1e3 * again[1]);
}

/// Each service depends on the one before it, and pairs of them share a volume.
fn large_projects() {
    let lab = Lab::swarm("bench large projects", 1, 0);
    let [large, small] = [600, 60].map(|services| {
        let file = project(&lab, services, |number| {
            let before = number.checked_sub(1).map(|before| format!("s{before}")).unwrap_or_default();
            format!("deploy: {{replicas: 0, endpoint_mode: dnsrr}}, depends_on: [{before}], volumes: ['./data{}:/data']", number / 2)
        });
        let run = |verb: &str| drop(Swarmd(&lab).command(&["stack", verb, "-c", &file, "large"]).ok());
        let measure = |verb| median((0..RUNS).map(|_| 1000.0 * seconds(|| run(verb))).collect());
        let new = measure("diff");
        run("deploy");
        let unchanged = measure("deploy");
        Swarmd(&lab).command(&["stack", "rm", "large"]).ok();
        [new, unchanged]
    });
    let table = Table::new("load and plan 600 services", "60 services");
    table.compare("stack diff of a new project", "ms", large[0], small[0]);
    table.compare("stack deploy of an unchanged one", "ms", large[1], small[1]);
}

/// The image is in the registry, or on the two managers, before the time starts. All ways use TLS.
fn images() {
    let lab = Lab::swarm("bench images", 2, 3);
    let registry = lab.second_registry(Options { tls: true, password: false });
    lab.hosts().iter().for_each(|host| host.trust(&registry));
    let (swarm, mut times) = (Swarmd(&lab), [vec![], vec![], vec![]]);
    let run_tasks = |image: &str| {
        let create = ["service", "create", "--detach", "--mode=global", "--constraint=node.role==worker"];
        let took = seconds(|| {
            swarm.command(&[&create[..], &["--name=large", image]].concat()).ok();
            swarm.wait_running("large", 3);
        });
        swarm.remove("large");
        lab.host(1).sh("swarmctl image prune --all --force --all-nodes").ok();
        took
    };
    let new_image = |name: String| {
        lab.large_image(&name, IMAGE_BYTES);
        lab.host(1).sh("sync").ok();
        registry.image(&format!("{name}:latest"))
    };
    for run in 0..RUNS {
        let image = new_image(format!("swarm{run}"));
        lab.host(1)
            .sh(&format!("swarmctl image pull {image}; swarmctl image push --swarm {image}; sync"))
            .ok();
        times[0].push(run_tasks(&image));
        times[1].push(run_tasks(&new_image(format!("registry{run}"))));
        let image = new_image(format!("ctr{run}"));
        let pull_and_run =
            format!("ctr images pull -k {image}; ctr run --rm --cgroup=$CGROUP {image} floor-$$ true");
        times[2].push(seconds(|| on_workers(&lab, &pull_and_run)));
        on_workers(&lab, &format!("ctr images rm --sync {image}"));
    }
    let [ours, registry, floor] = times.map(median);
    let title = "an image of 200 MB, 3 workers";
    Table::new(title, "registry").compare("until its tasks run", "s", ours, registry);
    Table::new(title, "ctr").compare("until its containers run", "s", ours, floor);
}

/// Runs a script on the three workers at the same time. Its `ctr` talks to the host's containerd, and `$CGROUP` is
/// one that the lab cleans up.
fn on_workers(lab: &Lab, script: &str) {
    std::thread::scope(|scope| {
        for host in &lab.hosts()[2..] {
            let socket = host.exec_root().join("containerd/containerd.sock");
            let (socket, cgroup) = (socket.display(), host.cgroup());
            let settings = format!(
                "export CONTAINERD_ADDRESS={socket} CONTAINERD_NAMESPACE=floor CGROUP=/{cgroup}/floor"
            );
            scope.spawn(move || host.sh(&format!("{settings}; exec >/dev/null; {script}")).ok());
        }
    });
}
