use expect_test::expect;

use super::*;
use crate::import::swarm::disks::Disks;
use crate::import::swarm::{fixtures, machines, plan};

struct Swarms {
    docker: Snapshot,
    ours: Snapshot,
    disks: Disks,
}

impl Swarms {
    fn recorded() -> Self {
        Self { docker: fixtures::docker(), ours: fixtures::ours(), disks: fixtures::disks() }
    }

    /// The plan, with the checks that need no manager.
    fn steps(&self) -> Vec<Step> {
        let machines = machines::pair(&self.docker, &self.ours, &[]).unwrap();
        let mut steps = plan::plan(&self.docker, &self.ours, &machines, &self.disks);

        for planned in steps.iter_mut().flatten() {
            check_secrets(&self.docker, &self.ours, &machines, planned);
            if let Err(error) = read_spec(planned) {
                planned.obstacles.push(in_dockers_terms(&error));
            }
        }
        steps
    }

    fn planned(&self, name: &str) -> Planned {
        self.steps().into_iter().flatten().find(|planned| planned.name == name).unwrap()
    }

    fn dry_run(&self, name: &str) -> DeployStackRequest {
        let planned = self.planned(name);
        dry_run(&self.docker, &self.ours, &planned, read_spec(&planned).unwrap()).unwrap()
    }
}

#[test]
fn the_report_gives_each_service_its_verdict() {
    let expected = expect![[r#"
        lone: can move
          no node has volume archive, so it starts empty
          on network shared, it reaches shop only when both have moved
        migrate: stays in Docker, since creating a job would run it
        shop_agent: can move
          its constraint on engine.labels.zone needs "swarmd --label" on the nodes
          /var/run/docker.sock stays Docker's until Docker is removed from the node
        shop_db: can move
          volume shop_data is copied on h1
          the unnamed volume at /var/lib/postgresql/data is copied on h1, to shop_db.1-data-b9979e13
        shop_web: can move
          on network shared, it reaches lone only when both have moved
        windows: cannot move
          invalid TaskTemplate.ContainerSpec.Privileges.CredentialSpec: this version of swarmd does not support it"#]];
    expected.assert_eq(&report(&Swarms::recorded().steps()).join("\n"));
}

#[test]
fn a_service_cannot_move_before_its_node_has_joined() {
    let swarms = Swarms { docker: fixtures::docker(), ours: Snapshot::default(), disks: Disks::default() };

    assert_eq!(
        swarms.planned("shop_db").obstacles,
        [
            "it must run on vm, which has not joined this swarm",
            "volume shop_data is on vm, which has not joined this swarm",
            "stopping it may delete unnamed volumes on vm, which has not joined this swarm",
        ]
    );
}

#[test]
fn a_service_moves_only_once() {
    let mut swarms = Swarms::recorded();
    swarms.ours.services.clone_from(&swarms.docker.services);
    assert_eq!(swarms.planned("lone").obstacles, ["this swarm has a service of that name"]);

    for service in &mut swarms.docker.services {
        service.previous_spec = Some(service.spec.clone());
        service.spec.labels.insert("swarmd.imported".into(), String::new());
    }
    assert_eq!(swarms.planned("lone").fate, Fate::HasMoved);

    swarms.ours.services.clear();
    assert_eq!(
        swarms.planned("lone").obstacles,
        ["an earlier import has stopped it: start it again with --undo"]
    );
}

#[test]
fn with_a_drained_manager_a_missing_secret_needs_a_running_task() {
    let obstacle = format!("secret password: {}", resources::UNREADABLE);
    let mut swarms = Swarms::recorded();

    swarms.docker.nodes[0].spec.availability = "drain".into();
    assert!(!swarms.planned("shop_db").obstacles.contains(&obstacle));

    swarms.docker.tasks.clear();
    assert!(swarms.planned("shop_db").obstacles.contains(&obstacle));

    swarms.ours.secrets.clone_from(&swarms.docker.secrets);
    assert!(!swarms.planned("shop_db").obstacles.contains(&obstacle));
}

#[test]
fn the_managers_get_names_that_hold_in_this_swarm() {
    let spec = read_spec(&Swarms::recorded().planned("shop_db")).unwrap();
    let mut task = spec.task.unwrap();

    assert_eq!(spec.volume_group, ["shop_data"]);
    assert_eq!(task.networks[0].target, "shop_default");
    assert_eq!(task.container_mut().secrets[0].secret_id, "");
    assert_eq!(task.placement.unwrap().constraints, ["node.hostname==h1"]);
}

#[test]
fn a_dry_run_brings_only_the_objects_that_the_service_uses() {
    let db = Swarms::recorded().dry_run("shop_db");
    assert!(db.dry_run);
    assert_eq!(db.secrets.len(), 1);
    assert!(db.configs.is_empty());
    assert_eq!(db.spec.unwrap().networks.len(), 1);

    let web = Swarms::recorded().dry_run("shop_web");
    assert!(web.secrets.is_empty());
    assert_eq!(web.configs[0].data, b"title=$Shop\n");
}

#[test]
fn a_network_keeps_its_subnet_but_not_its_vxlan_identifier() {
    let network = Swarms::recorded().dry_run("shop_db").spec.unwrap().networks.remove(0);

    assert!(network.attachable);
    assert_eq!(network.ipam.unwrap().configs[0].subnet, "10.7.0.0/24");
    assert!(network.driver_config.unwrap().options.is_empty());
}

#[test]
fn a_service_gets_the_platforms_that_a_deploy_would_list() {
    let platforms = |names: &[&str]| {
        Vec::from_iter(names.iter().map(|name| Platform { architecture: (*name).into(), os: "linux".into() }))
    };
    for (in_docker, expected) in [
        (&[][..], &["amd64", "arm64"][..]),
        (&["arm64", "unknown", "amd64"], &["amd64", "arm64"]),
        (&["arm64"], &["arm64"]),
    ] {
        let mut listed = platforms(in_docker);
        align_platforms(&mut listed, platforms(&["amd64", "arm64"]));
        assert_eq!(listed, platforms(expected));
    }
}
