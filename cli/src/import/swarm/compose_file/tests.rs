use expect_test::expect_file;

use super::*;
use crate::import::fixtures::service_of_newer_docker;
use crate::import::swarm::fixtures::docker;

mod golden {
    use super::*;

    #[test]
    fn each_stack_and_each_lone_service_gets_its_file() {
        for unit in ["shop", "lone", "migrate", "windows"] {
            expect_file![format!("golden/{unit}.yaml")].assert_eq(&write(&docker(), unit).unwrap().yaml);
        }
    }
}

#[test]
fn the_settings_that_a_file_lacks_are_reported() {
    let left_over = |unit| write(&docker(), unit).unwrap().left_over;

    assert_eq!(left_over("shop"), [""; 0]);
    assert_eq!(left_over("lone"), [""; 0]);
    assert_eq!(left_over("migrate"), ["migrate.Mode.ReplicatedJob.MaxConcurrent"]);
    assert_eq!(
        left_over("windows"),
        [
            "windows.TaskTemplate.ContainerSpec.Mounts.BindOptions.NonRecursive",
            "windows.TaskTemplate.ContainerSpec.Privileges.CredentialSpec.File",
            "windows.TaskTemplate.Resources.Reservations.GenericResources.DiscreteResourceSpec.Kind",
            "windows.TaskTemplate.Resources.Reservations.GenericResources.DiscreteResourceSpec.Value",
        ]
    );
}

#[test]
fn the_settings_of_a_newer_docker_are_written_or_reported() {
    let mut docker = docker();
    docker.services = vec![serde_json::from_value(service_of_newer_docker()).unwrap()];

    let ComposeFile { yaml, left_over } = write(&docker, "shop").unwrap();

    for line in [
        "oom_score_adj: -500",
        "- no-new-privileges",
        "start_interval: 2s",
        "create_host_path: true",
        "subpath: photos",
    ] {
        assert!(yaml.contains(line), "{line} is not in {yaml}");
    }
    assert_eq!(
        left_over,
        ["shop_web.TaskTemplate.ContainerSpec.Mounts.VolumeOptions.Unknown", "shop_web.Unknown.Text"]
    );
}

#[test]
fn the_networks_of_an_older_client_give_the_same_file() {
    let mut older = docker();
    for service in &mut older.services {
        service.spec.legacy_networks = take(&mut service.spec.task.networks);
    }

    let file = write(&older, "shop").unwrap();

    assert_eq!(file.yaml, write(&docker(), "shop").unwrap().yaml);
    assert_eq!(file.left_over, [""; 0]);
}

#[test]
fn a_binary_config_is_external() {
    let mut docker = docker();
    docker.configs[0].spec.data = "/w==".into();

    let yaml = write(&docker, "shop").unwrap().yaml;
    assert!(yaml.contains("site:\n    external: true\n"), "{yaml}");
}
