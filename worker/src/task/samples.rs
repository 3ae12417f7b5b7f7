//! Tasks for unit tests, as a manager would send them.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::model::{DataKind, DataSpec, Sensitive};
use proto::wire;

use super::assigned::AssignedTask;
use super::data::DataChange;
use crate::description::{NodeInfo, describe};

pub(crate) fn node() -> NodeInfo {
    NodeInfo::new("n1".into(), describe("h1", BTreeMap::new(), None, String::new()))
}

/// Slot 2 of the service `web`, on one network with the address 10.0.9.3.
pub(crate) fn wire_task(id: &str) -> wire::Task {
    let container = wire::ContainerSpec { image: "nginx".into(), ..Default::default() };
    let labels = BTreeMap::from([("tier".to_owned(), "front".to_owned())]);
    wire::Task {
        id: id.into(),
        service_id: "s1".into(),
        slot: 2,
        node_id: "n1".into(),
        annotations: Some(wire::Annotations { name: format!("web.2.{id}"), ..Default::default() }),
        service_annotations: Some(wire::Annotations { name: "web".into(), labels }),
        spec: Some(wire::TaskSpec {
            runtime: Some(wire::task_spec::Runtime::Container(Box::new(container))),
            ..Default::default()
        }),
        status: Some(wire::TaskStatus { state: wire::TaskState::Assigned.into(), ..Default::default() }),
        desired_state: wire::TaskState::Running.into(),
        networks: vec![wire::NetworkAttachment {
            network: Some(network("net1")),
            addresses: vec!["10.0.9.3/24".into()],
            ..Default::default()
        }],
        ..Default::default()
    }
}

pub(super) fn assigned(change: impl FnOnce(&mut wire::ContainerSpec)) -> AssignedTask {
    let mut task = wire_task("t1234567890abcdef");
    let spec = task.spec.as_mut().unwrap().runtime.as_mut().unwrap();
    let wire::task_spec::Runtime::Container(container) = spec;
    change(container);
    task.try_into().unwrap()
}

/// A reference to the secret with the id `id-<name>`.
pub(super) fn secret(name: &str, target: &str) -> wire::SecretReference {
    let file = wire::FileTarget { name: target.into(), mode: 0o400, ..Default::default() };
    let target = Some(wire::secret_reference::Target::File(file));
    wire::SecretReference { secret_id: format!("id-{name}"), secret_name: name.into(), target, pinned: false }
}

/// The arrival of the object with the id `id-<name>`.
pub(super) fn data(kind: DataKind, name: &str, data: &[u8], is_template: bool) -> DataChange {
    let data = Arc::new(Sensitive::new(data.to_vec()));
    let spec = DataSpec { kind, annotations: Default::default(), data, is_template };
    DataChange { kind, id: format!("id-{name}").into(), data: Some(Ok(spec)) }
}

fn network(id: &str) -> wire::Network {
    let vni = ("com.docker.network.driver.overlay.vxlanid_list".to_owned(), "4097".to_owned());
    let config =
        wire::IpamConfig { subnet: "10.0.9.0/24".into(), gateway: "10.0.9.1".into(), ..Default::default() };
    wire::Network {
        id: id.into(),
        spec: Some(wire::NetworkSpec::default()),
        driver_state: Some(wire::Driver { name: "overlay".into(), options: BTreeMap::from([vni]) }),
        ipam: Some(wire::IpamOptions { driver: None, configs: vec![config] }),
        ..Default::default()
    }
}
