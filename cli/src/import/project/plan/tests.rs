use serde_json::{Value, from_value, json};

use super::*;
use crate::import::fixtures::recorded;

const GENERATED: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// The service `db`, with one replica.
fn db(mounts: &[(MountType, &str, &str)]) -> Service {
    let mount = |&(kind, source, target): &(MountType, &str, &str)| Mount {
        kind,
        source: source.into(),
        target: target.into(),
        ..Mount::default()
    };
    let container = ContainerSpec { mounts: mounts.iter().map(mount).collect(), ..ContainerSpec::default() };
    Service {
        key: "db".into(),
        name: "shop_db".into(),
        mode: Mode::Replicated { replicas: 1 },
        container,
        depth: 0,
    }
}

/// A running container with `mounts` as `SOURCE:TARGET`.
fn container(project: &str, service: &str, number: u64, mounts: &[&str]) -> Container {
    let mount = |mount: &&str| match mount.split_once(':').unwrap() {
        (path, target) if path.starts_with('/') => {
            json!({ "Type": "bind", "Source": path, "Destination": target, "RW": true })
        }
        (name, target) => json!({ "Type": "volume", "Name": name, "Destination": target, "RW": true }),
    };
    let labels = json!({
        PROJECT_LABEL: project,
        "com.docker.compose.service": service,
        "com.docker.compose.container-number": number.to_string(),
    });

    let inspected = json!({
        "Name": format!("/{project}-{service}-{number}"),
        "State": { "Running": true },
        "Config": { "Labels": labels },
        "Mounts": Value::from_iter(mounts.iter().map(mount)),
    });
    Container(from_value(inspected).unwrap())
}

/// Docker has the project's volumes `shop_data` and `shop_debug`, and the volume `nas` on a file server.
fn plan_of(service: Service, containers: &[Container]) -> Plan {
    let own = json!({ "Driver": "local", "Labels": { PROJECT_LABEL: "shop" } });
    let nas = json!({ "Driver": "local", "Options": { "device": ":/export" } });
    let volumes = from_value(json!({ "shop_data": own, "shop_debug": own, "nas": nas })).unwrap();
    plan_with("shop", service, containers, &volumes)
}

/// Docker runs the recorded project `blog`.
fn recorded_plan(project: &str, service: Service) -> Plan {
    let containers = Vec::from_iter(recorded("containers").into_iter().map(Container));
    let volumes = recorded::<Volume>("volumes").into_iter().map(|volume| (volume.name.clone(), volume));
    plan_with(project, service, &containers, &volumes.collect())
}

fn plan_with(
    project: &str,
    service: Service,
    containers: &[Container],
    volumes: &BTreeMap<String, Volume>,
) -> Plan {
    let machine =
        Machine { name: "a".into(), node: "1".into(), docker_node: String::new(), docker_root: "/d".into() };

    let real_path = |path: &str| (path != "/missing").then(|| PathBuf::from(path.replace("/link", "/srv")));
    let folders = [PathBuf::from("/srv/shop")];
    plan(&View {
        project,
        machine: &machine,
        services: &[service],
        folders: &folders,
        containers,
        volumes,
        real_path: &real_path,
    })
}

fn slot_mount(path: &str) -> SlotMount {
    SlotMount { service: "shop_db".into(), slot: Slot(1), path: path.into() }
}

#[test]
fn the_report_names_the_copies_and_the_changed_variables() {
    let mut service = db(&[(MountType::Volume, "blog_data", "/data"), (MountType::Volume, "", "/cache")]);
    service.container.env = vec!["A=2".into()];

    let plan = recorded_plan("blog", service);

    assert_eq!(plan.obstacles, [""; 0]);
    assert_eq!(
        plan.notes,
        [
            "volume blog_data is copied",
            "the unnamed volume of blog-db-1 at /cache is copied",
            "db gets other values than it has in Docker for A"
        ]
    );
}

#[test]
fn a_container_is_saved_with_its_restart_policy() {
    let plan = recorded_plan("blog", db(&[(MountType::Volume, "blog_data", "/data")]));

    let [saved] = &plan.containers[..] else { panic!("expected one container") };
    assert_eq!(saved.name, "blog-db-1");
    assert!(saved.was_running);
    assert_eq!(saved.restart_policy, json!({ "Name": "on-failure", "MaximumRetryCount": 3 }));
}

#[test]
fn a_project_that_docker_lacks_cannot_move() {
    let plan = recorded_plan("other", db(&[(MountType::Volume, "other_data", "/data")]));

    assert!(plan.obstacles[0].starts_with("Docker has no containers and no volumes of a project other"));
}

#[test]
fn volumes_are_copied_and_paths_keep_the_machine() {
    let service = db(&[(MountType::Volume, "shop_data", "/data"), (MountType::Bind, "/srv/in", "/in")]);
    let unnamed = format!("{GENERATED}:/of-image");
    let plan =
        plan_of(service, &[container("shop", "db", 3, &["shop_data:/data", "/link/in:/in", &unnamed])]);

    assert_eq!(plan.obstacles, [""; 0]);
    let copied = Vec::from_iter(plan.transfers.iter().map(|it| it.docker_name.as_str()));
    assert_eq!(copied, [GENERATED, "shop_data", "shop_debug"]);
    assert!(plan.placed.contains(&Placed::Unnamed(slot_mount("/of-image"))));
    assert!(plan.placed.contains(&Placed::HostPath(slot_mount("/srv/in"))));
}

#[test]
fn an_unnamed_volume_that_the_stack_shares_too_is_copied_once() {
    let name = slot_mount("/shared").volume_name();
    let service = Service {
        mode: Mode::Replicated { replicas: 2 },
        ..db(&[(MountType::Volume, name.as_str(), "/shared")])
    };
    let unnamed = format!("{GENERATED}:/shared");

    let plan = plan_of(service, &[1, 2].map(|number| container("shop", "db", number, &[&unnamed])));

    assert_eq!(plan.obstacles, [""; 0]);
    assert_eq!(plan.transfers.iter().filter(|it| it.name == name.as_str()).count(), 1);
}

#[test]
fn paths_that_need_no_placement_get_none() {
    for path in ["/srv/shop/uploads", "/missing", "/etc/localtime", "/var/run/docker.sock", "/"] {
        let plan = plan_of(db(&[(MountType::Bind, path, "/in")]), &[]);
        assert!(!plan.placed.iter().any(|it| matches!(it, Placed::HostPath(_))), "{path}");
    }
}

#[test]
fn a_project_that_is_down_still_has_its_named_volumes() {
    let plan =
        plan_of(db(&[(MountType::Volume, "shop_data", "/data"), (MountType::Volume, "nas", "/nas")]), &[]);

    assert_eq!(plan.obstacles, [""; 0]);
    assert!(plan.placed.contains(&Placed::Named("shop_data".into())));
    assert_eq!(Vec::from_iter(plan.external), ["nas"]);
}

#[test]
fn data_that_would_be_missed_or_get_two_writers_are_an_obstacle() {
    let unnamed = format!("{GENERATED}:/cache");
    let unnamed_at_data = format!("{GENERATED}:/data");

    for (containers, obstacle) in [
        (
            vec![container("shop", "db", 1, &["older:/data"])],
            "mounts older at /data, but the project does not",
        ),
        (vec![container("shop", "db", 1, &[&unnamed_at_data])], "at /data, but the project does not"),
        (vec![container("shop", "db", 1, &["/srv/other:/in"])], "mounts /srv/other at /in"),
        (vec![container("shop", "debug", 1, &[])], "add its --profile"),
        (vec![container("backup", "job", 1, &["shop_data:/src"])], "backup-job-1 writes to volume shop_data"),
        (vec![container("shop", "db", 1, &[&unnamed]), container("shop", "db", 2, &[&unnamed])], "is shared"),
    ] {
        let plan = plan_of(db(&[(MountType::Volume, "shop_data", "/data")]), &containers);
        assert!(plan.obstacles.iter().any(|it| it.contains(obstacle)), "{obstacle}: {:?}", plan.obstacles);
    }
}
