use std::sync::Arc;

use proptest::collection::btree_map;
use proptest::option;
use proptest::prelude::*;
use proto::model::*;
use proto::wire;

use super::container::container;
use super::node::platform;
use super::part::{amount, annotations, boxed, driver, duration, few, id, map, meta, net, text, time, value};

prop_compose! {
    pub fn service()(
        id in id(),
        meta in meta(),
        spec in spec().boxed(),
        (spec_version, spec_written_after) in any::<(u64, u64)>(),
        previous_spec in option::of(spec().boxed()),
        endpoint in endpoint(),
        update_status in boxed(update_status()),
        job_status in boxed(job_status()),
        rebalance_status in boxed(rebalance_status()),
        scalings in few(scaling()),
        (stopped_at, one_off) in (option::of(time()), boxed(one_off())),
        kept_attachments in few((any::<u64>().prop_map(Slot), super::task::attachment())),
    ) -> Service {
        Service { id, meta, spec, spec_version, spec_written_after, previous_spec, endpoint, update_status, job_status, rebalance_status, scalings, stopped_at, one_off, kept_attachments }
    }
}

prop_compose! {
    fn one_off()(origin in text(), renewed_at in time(), released_task in option::of(id())) -> OneOff {
        OneOff { origin, renewed_at, released_task, token: Some("token".into()) }
    }
}

prop_compose! {
    pub fn spec()(
        annotations in annotations(),
        task in task_spec().boxed(),
        mode in mode(),
        update in update_config(),
        rollback in boxed(update_config()),
        endpoint in value::<wire::endpoint_spec::ResolutionMode, _>(),
        ports in few(port()),
        (schedule, timeout) in (boxed(schedule()), option::of(duration())),
        (rebalance_on_join, autoscale, routes, inbound) in (any::<bool>(), boxed(autoscale()), few(route()), policy()),
        (dependencies, volume_group) in (few(dependency()), few(id())),
        (at_most_one, prefer_local, has_empty_limits) in any::<(bool, bool, bool)>(),
    ) -> Arc<ServiceSpec> {
        Arc::new(ServiceSpec {
            annotations, task, mode, update, rollback, endpoint, ports, schedule, rebalance_on_join, dependencies,
            volume_group, autoscale, routes, inbound, at_most_one, prefer_local, timeout, has_empty_limits,
        })
    }
}

prop_compose! {
    fn autoscale()(min: u64, max: u64, targets in few(scale_target()), down_delay in duration()) -> Autoscale {
        Autoscale { replicas: ReplicaRange { min, max }, targets, down_delay }
    }
}

prop_compose! {
    fn scale_target()(metric in value::<wire::autoscale::Metric, _>(), value: u64) -> ScaleTarget {
        ScaleTarget { metric, value }
    }
}

prop_compose! {
    fn scaling()(at in time(), from: u64, to: u64, reason in text()) -> Scaling {
        Scaling { at, from, to, reason }
    }
}

prop_compose! {
    fn dependency()(service in id(), condition in value::<wire::dependency::Condition, _>(), is_optional: bool) -> Dependency {
        Dependency { service, condition, is_optional }
    }
}

fn mode() -> impl Strategy<Value = Mode> {
    prop_oneof![
        Just(Mode::Global),
        any::<u64>().prop_map(|replicas| Mode::Replicated { replicas }),
        Just(Mode::GlobalJob),
        any::<(u64, u64)>()
            .prop_map(|(max_concurrent, completions)| Mode::ReplicatedJob { max_concurrent, completions }),
    ]
}

prop_compose! {
    fn schedule()(
        (cron, timezone) in (text(), text()),
        overlap in value::<wire::schedule::Overlap, _>(),
        missed in value::<wire::schedule::Missed, _>(),
    ) -> Schedule {
        Schedule { cron, timezone, overlap, missed }
    }
}

prop_compose! {
    fn job_status()(
        (iteration, has_completed) in any::<(u64, bool)>(),
        (started_at, scheduled_until) in (option::of(time()), option::of(time())),
        state in value::<wire::job_status::State, _>(),
        message in text(),
        (completed_at, last_failure) in (option::of(time()), text()),
        failed_task in option::of(id()),
    ) -> JobStatus {
        JobStatus {
            iteration, started_at, state, message, scheduled_until, has_completed, completed_at, last_failure, failed_task,
        }
    }
}

prop_compose! {
    fn rebalance_status()(
        started_at in time(),
        completed_at in option::of(time()),
        error in text(),
        failed_task in option::of(id()),
    ) -> RebalanceStatus {
        RebalanceStatus { started_at, completed_at, error, failed_task }
    }
}

fn networks() -> impl Strategy<Value = (NetworkMode, Vec<AttachmentConfig>)> {
    prop_oneof![
        few(attachment_config()).prop_map(|networks| (NetworkMode::Attached, networks)),
        Just((NetworkMode::Host, Vec::new())),
        Just((NetworkMode::None, Vec::new())),
    ]
}

prop_compose! {
    pub fn task_spec()(
        container in container(),
        limits in resources(),
        reservations in resources(),
        restart in restart(),
        placement in placement(),
        ((network_mode, networks), network_owner, egress) in (networks(), option::of(id()), policy()),
        generic_resources in btree_map(id(), amount(), 0..3),
        (swap_bytes, swappiness) in (option::of(-1..i64::MAX), option::of(0..=100u8)),
        log_driver in option::of(driver()),
        (force_update, allow_metadata) in any::<(u64, bool)>(),
    ) -> Arc<TaskSpec> {
        Arc::new(TaskSpec {
            container,
            limits,
            reservations,
            restart,
            placement,
            networks,
            log_driver,
            force_update,
            generic_resources,
            network_mode,
            network_owner,
            egress,
            allow_metadata,
            swap_bytes,
            swappiness,
        })
    }
}

prop_compose! {
    fn resources()(nano_cpus in amount(), memory_bytes in amount()) -> Resources {
        Resources { nano_cpus, memory_bytes }
    }
}

prop_compose! {
    fn restart()(
        condition in value::<wire::restart_policy::RestartCondition, _>(),
        delay in duration(),
        max_attempts: u64,
        window in duration(),
    ) -> RestartPolicy {
        RestartPolicy { condition, delay, max_attempts, window }
    }
}

prop_compose! {
    fn placement()(
        constraints in few(text()),
        preferences in few(text().prop_map(Preference::Spread)),
        platforms in few(platform()),
        max_replicas: u64,
    ) -> Placement {
        Placement { constraints, preferences, platforms, max_replicas }
    }
}

prop_compose! {
    fn attachment_config()(
        network in id(),
        aliases in few(text()),
        addresses in few(text()),
        options in map(text()),
    ) -> AttachmentConfig {
        AttachmentConfig { network, aliases, addresses, options }
    }
}

prop_compose! {
    fn update_config()(
        parallelism: u64,
        delay in duration(),
        failure_action in value::<wire::update_config::FailureAction, _>(),
        monitor in duration(),
        max_failure_ratio in 0.0..=1.0f32,
        order in value::<wire::update_config::UpdateOrder, _>(),
    ) -> UpdateConfig {
        UpdateConfig { parallelism, delay, failure_action, monitor, max_failure_ratio, order }
    }
}

prop_compose! {
    fn update_status()(
        state in value::<wire::update_status::UpdateState, _>(),
        started_at in option::of(time()),
        completed_at in option::of(time()),
        message in text(),
        (failed_task, is_automatic_rollback) in (option::of(id()), any::<bool>()),
    ) -> UpdateStatus {
        UpdateStatus { state, started_at, completed_at, message, failed_task, is_automatic_rollback }
    }
}

prop_compose! {
    pub fn endpoint()(
        mode in value::<wire::endpoint_spec::ResolutionMode, _>(),
        virtual_ips in few((id(), net()).prop_map(|(network, addr)| VirtualIp { network, addr })),
        ports in few(port()),
        ingress in option::of(id()),
    ) -> Endpoint {
        Endpoint { mode, virtual_ips, ports, ingress, has_policy: false }
    }
}

prop_compose! {
    fn port()(
        name in text(),
        protocol in value::<wire::port_config::Protocol, _>(),
        (target, published) in (1..=u16::MAX, option::of(1..=u16::MAX)),
        mode in value::<wire::port_config::PublishMode, _>(),
        (host_ip, allow) in (option::of(subnet()), few(subnet())),
    ) -> PortConfig {
        PortConfig { name, protocol, target, published, mode, host_ip, allow }
    }
}

fn subnet() -> impl Strategy<Value = ipnet::IpNet> {
    net().prop_map(|net| parse_address_or_subnet(&net.to_string()).unwrap())
}

fn route() -> impl Strategy<Value = proto::model::Route> {
    "[a-z]{1,9}(\\.com)?(/[a-z]{1,5})?:[1-9]{1,4}(,sticky)?(,tls=none)?"
        .prop_map(|text| text.parse().unwrap())
}

pub fn policy() -> impl Strategy<Value = proto::model::Policy> {
    let rule = "(stack=)?[a-z]{1,3}(:[1-9]{1,4}(/udp)?)?".prop_map(|text| text.parse().unwrap());
    (few(rule), any::<bool>()).prop_map(|(rules, is_audit)| proto::model::Policy { rules, is_audit })
}
