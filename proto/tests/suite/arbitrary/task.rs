use proptest::option;
use proptest::prelude::*;
use proto::model::*;
use proto::wire;

use super::part::{annotations, driver, few, generic_resource, id, map, meta, net, text, time, value};
use super::service::{endpoint, task_spec};

prop_compose! {
    pub fn task()(
        id in id(),
        meta in meta(),
        spec in task_spec().boxed(),
        spec_version: u64,
        (service, slot, healthy_dependencies) in (id(), any::<u64>().prop_map(Slot), few(id())),
        (node, namespace_owner, swarm_image) in (option::of(id()), option::of(id()), option::of(id())),
        (annotations, service_annotations) in (annotations(), annotations()),
        status in status(),
        desired in value::<wire::TaskState, _>(),
        attachments in few(attachment()),
        (endpoint, log_driver) in (option::of(endpoint()), option::of(driver())),
        (job_iteration, generic_resources) in (any::<u64>(), few(generic_resource())),
    ) -> Task {
        Task {
            id,
            meta,
            spec,
            spec_version,
            service,
            slot,
            node,
            annotations,
            service_annotations,
            status,
            desired,
            attachments,
            endpoint,
            log_driver,
            job_iteration,
            generic_resources,
            namespace_owner,
            swarm_image,
            healthy_dependencies,
        }
    }
}

prop_compose! {
    fn status()(
        timestamp in time(),
        state in value::<wire::TaskState, _>(),
        message in text(),
        err in text(),
        (cause, is_given_up) in (value::<wire::task_status::Cause, _>(), any::<bool>()),
        container in option::of(container()),
        applied_by in text(),
        applied_at in option::of(time()),
    ) -> TaskStatus {
        TaskStatus { timestamp, state, message, err, cause, is_given_up, container, applied_by, applied_at }
    }
}

prop_compose! {
    fn container()(
        container_id in text(),
        pid: i32,
        exit_code: i32,
        health in option::of(health()),
        kept_data in few(prop_oneof![text().prop_map(KeptData::UnnamedVolume), text().prop_map(KeptData::HostPath)]),
        mounts in (few(text()), few(text())).prop_map(|(blank, shared)| MountFacts::new(blank, shared)),
        restarts in any::<u32>(),
    ) -> ContainerStatus {
        ContainerStatus { container_id, pid, exit_code, health, kept_data, mounts, restarts }
    }
}

prop_compose! {
    fn health()(
        state in value::<proto::health::health::State, _>(),
        failing_streak: u32,
        succeeded: bool,
        probes in few(probe()),
    ) -> Health {
        Health { state, failing_streak, succeeded, probes }
    }
}

prop_compose! {
    fn probe()(started in time(), ended in time(), exit_code: i32, output in text()) -> Probe {
        Probe { started, ended, exit_code, output }
    }
}

prop_compose! {
    pub fn attachment()(
        network in id(),
        addresses in few(net()),
        aliases in few(text()),
        options in map(text()),
    ) -> Attachment {
        Attachment { network, addresses, aliases, options }
    }
}
