use serde_json::{Value, from_value, json};

use super::*;
use crate::import::fixtures;

/// The service as Docker shows it after the stop.
fn stopped(answer: &Value, way_back: &WayBack) -> Service {
    let service: Service = from_value(answer.clone()).unwrap();
    Service { spec: stopped_spec(&service, way_back).unwrap(), previous_spec: Some(service.spec), ..service }
}

#[test]
fn a_stop_removes_only_tasks_and_ports_and_a_start_restores_them() {
    let mut answer = fixtures::service_of_newer_docker();
    answer["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(2);

    let service = stopped(&answer, &WayBack::default());

    let mut expected = answer["Spec"].clone();
    expected["Labels"]["swarmd.imported"] = json!("");
    expected["Mode"]["Replicated"]["Replicas"] = json!(0);
    expected["EndpointSpec"] = json!({ "Mode": "vip" });
    assert_eq!(to_value(&service.spec), expected);
    assert_eq!(to_value(restarted_spec(&service).unwrap()), answer["Spec"]);
}

#[test]
fn a_constraint_stops_a_global_service() {
    let spec = stopped(&fixtures::service("shop_agent"), &WayBack::default()).spec;

    assert_eq!(to_value(&spec.mode), json!({ "Global": {} }));
    assert_eq!(spec.constraints(), ["engine.labels.zone==a", "node.labels.swarmd.imported==never"]);
}

#[test]
fn a_service_starts_again_with_its_data() {
    let way_back = WayBack { node: "a".into(), unnamed: [("/cache".into(), "c1".into())].into() };

    let spec = restarted_spec(&stopped(&fixtures::service("lone"), &way_back)).unwrap();

    assert_eq!(spec.constraints(), ["node.id==a"]);
    assert_eq!(spec.mounts()[1].source, "c1");
}

#[test]
fn a_service_without_its_original_spec_is_not_started() {
    let mut service = stopped(&fixtures::service("lone"), &WayBack::default());

    for previous_spec in [Some(service.spec.clone()), None] {
        service.previous_spec = previous_spec;
        let error = restarted_spec(&service).unwrap_err().to_string();
        assert!(error.contains("lone has changed since its import"), "{error}");
    }
}

#[test]
fn only_the_constraint_that_the_way_back_has_added_is_forgotten() {
    for own in ["node.role==worker", "node.id==a"] {
        let mut original = ServiceSpec::default();
        original.add_constraint(own.into());

        let mut spec = original.clone();
        return_to(&mut spec, "a");
        return_to(&mut spec, "a");
        assert!(spec.constraints().contains(&"node.id==a".into()));

        forget_way_back(&mut spec);
        assert_eq!(spec, original);
    }
}

#[test]
fn unnamed_volumes_return_by_name_and_count_as_unnamed_in_the_next_import() {
    let mut spec = ServiceSpec::default();
    spec.task.container.mounts.push(Mount::volume("", "/cache/").read_only());
    let shown = |spec: &ServiceSpec| {
        Vec::from_iter(spec.mounts().iter().map(|mount| format!("{}:{}", mount.source, mount.target)))
    };

    let unnamed = BTreeMap::from([("/cache".into(), "c1".into()), ("/data".into(), "d1".into())]);
    mount_by_name(&mut spec, &unnamed);
    mount_by_name(&mut spec, &unnamed);
    assert_eq!(shown(&spec), ["c1:/cache/", "d1:/data"]);

    forget_names(&mut spec);
    assert_eq!(shown(&spec), [":/cache/"]);
    assert!(spec.mounts()[0].read_only);
}
