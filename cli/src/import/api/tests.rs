use docker_json::answer::to_value;
use serde_json::{Value, from_value, json};

use super::engine::VolumeList;
use super::service::ServiceSpec;
use crate::import::fixtures;

#[test]
fn a_spec_is_sent_back_as_it_was_read() {
    let mut services: Vec<Value> = fixtures::recorded("services");
    services.push(fixtures::service_of_newer_docker());

    for mut service in services {
        // An empty map is not sent, which makes no difference to Docker.
        service["Spec"]["Labels"]["empty"] = json!("");

        let spec: ServiceSpec = from_value(service["Spec"].clone()).unwrap();
        assert_eq!(to_value(spec), service["Spec"]);
    }
}

#[test]
fn null_is_the_same_as_an_absent_field() {
    let spec = json!({ "Labels": null, "Mode": null, "TaskTemplate": { "ContainerSpec": { "Env": null } } });
    assert_eq!(from_value::<ServiceSpec>(spec).unwrap(), ServiceSpec::default());

    let list: VolumeList = from_value(json!({ "Volumes": null, "Warnings": null })).unwrap();
    assert!(list.volumes.is_empty());
}

#[test]
fn an_error_names_the_field() {
    let spec = json!({ "TaskTemplate": { "ContainerSpec": { "Mounts": "/data" } } });

    let error = from_value::<ServiceSpec>(spec).unwrap_err().to_string();
    assert!(error.starts_with("TaskTemplate: ContainerSpec: Mounts: invalid type"), "{error}");
}
