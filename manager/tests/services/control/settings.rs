//! Jobs, volumes, the policy for tasks, and what has to wait for the upgrade of a manager.

use proto::model::{Node, Service, Task, TaskState, Volume, VolumeCopy, VolumeKind};
use proto::wire::job_status::State;
use proto::wire::mount::{Type, VolumeOptions};

use super::*;
use crate::fixtures::{in_state, manager, node, node_id, put, task};

type Change = fn(&mut wire::ServiceSpec);

fn job(spec: &mut wire::ServiceSpec) {
    let job = wire::ReplicatedJob { max_concurrent: 0, total_completions: 2 };
    spec.mode = Some(service_spec::Mode::ReplicatedJob(job));
}

fn scheduled(spec: &mut wire::ServiceSpec, cron: &str) {
    job(spec);
    spec.schedule = Some(wire::Schedule { cron: cron.into(), ..Default::default() });
}

fn volume<'a>(spec: &'a mut wire::ServiceSpec, source: &str) -> &'a mut VolumeOptions {
    let mounts = &mut container(spec).mounts;
    *mounts = vec![mount(Type::Volume, source, "/d")];
    mounts[0].volume_options.insert(VolumeOptions::default())
}

fn share(spec: &mut wire::ServiceSpec, source: &str, o: &str) {
    let options =
        [("type", "cifs"), ("device", "//nas/a"), ("o", o)].map(|(key, value)| (key.into(), value.into()));
    volume(spec, source).driver_config = Some(wire::Driver { name: String::new(), options: options.into() });
}

fn on(spec: &mut wire::ServiceSpec, network: &str, port: Option<(wire::port_config::PublishMode, u32)>) {
    *spec = service_spec("web", &[network]);
    let ports = port.map(|(mode, published_port)| wire::PortConfig {
        target_port: 80,
        published_port,
        publish_mode: mode.into(),
        ..Default::default()
    });
    spec.endpoint = Some(wire::EndpointSpec { ports: Vec::from_iter(ports), ..Default::default() });
}

fn changed(change: impl FnOnce(&mut wire::ServiceSpec)) -> wire::ServiceSpec {
    let mut spec = service_spec("web", &[]);
    change(&mut spec);
    spec
}

fn stored(swarm: &Swarm) -> Service {
    Service::clone(swarm.store.view().services().by_name("web").unwrap())
}

const BAD_SETTINGS: &[(Change, &str)] = {
    use wire::port_config::PublishMode::{Host, Ingress};
    &[
        (|s| s.schedule = changed(|s| scheduled(s, "@daily")).schedule, "only a job has a schedule"),
        (|s| scheduled(s, "61 * * * *"), "spec.schedule.cron has the value \"61 * * * *\""),
        (|s| *s = wire::ServiceSpec { rebalance_on_join: true, ..changed(job) }, "only a replicated service"),
        (|s| *s = wire::ServiceSpec { at_most_one: true, ..changed(job) }, "a job always waits"),
        (
            |s| *s = wire::ServiceSpec { at_most_one: true, rebalance_on_join: true, ..s.clone() },
            "a rebalance runs two tasks at once",
        ),
        (|s| _ = volume(s, "./data"), "the name of a volume"),
        (|s| volume(s, "v").subpath = "../a".into(), "a relative path without .."),
        (
            |s| _ = volume(s, "v").labels.insert("swarmd.affinity".into(), "yes".into()),
            "required, preferred or none",
        ),
        (|s| container(s).devices.push("fuse".into()), "devices[0] has the value \"fuse\""),
        (
            |s| {
                let seccomp = wire::privileges::SeccompOpts { mode: 2, profile: b"{".into() };
                container(s).privileges.get_or_insert_default().seccomp = Some(seccomp);
            },
            "seccomp.profile: it is not valid JSON",
        ),
        (
            |s| s.task.as_mut().unwrap().resources.get_or_insert_default().swap_bytes = Some(0),
            "--limit-memory",
        ),
        (
            |s| s.task.as_mut().unwrap().log_driver.get_or_insert_default().name = "nope".into(),
            "log_driver.name",
        ),
        (|s| on(s, "host", Some((Ingress, 80))), "mode=host,published=80,target=80"),
        (|s| on(s, "host", Some((Host, 8080))), "mode=host,published=80,target=80"),
        (|s| on(s, "none", Some((Host, 80))), "--network none has no ports"),
        (
            |s| {
                on(s, "host", None);
                container(s).sysctls.insert("net.core.somaxconn".into(), "1".into());
            },
            "set it on the nodes",
        ),
    ]
};

#[tokio::test]
async fn settings_that_no_node_can_run_are_refused() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let view = swarm.store.view();
    for (change, says) in BAD_SETTINGS {
        refused(
            &swarm,
            &view,
            create_service(&mut control, changed(change)).await,
            Code::InvalidArgument,
            says,
        );
    }
    let host = create_network(&mut control, network_spec("host", "")).await;
    refused(&swarm, &view, host, Code::InvalidArgument, "choose another name");
    swarm.stop().await;
}

#[tokio::test]
async fn a_task_on_the_network_of_its_node_needs_no_address() {
    let swarm = Swarm::lead().await;
    let mut watch = swarm.store.watch();
    let spec = changed(|s| on(s, "host", Some((wire::port_config::PublishMode::Host, 80))));
    create_service(&mut control(&swarm), spec).await.unwrap();
    let allocated =
        || swarm.store.view().tasks().iter().find(|task| task.status.state == TaskState::Pending).cloned();
    while allocated().is_none() {
        crate::swarm::soon("a pending task", watch.next()).await.unwrap();
    }
    assert!(allocated().unwrap().attachments.is_empty() && stored(&swarm).endpoint.virtual_ips.is_empty());
    swarm.stop().await;
}

#[tokio::test]
async fn the_status_of_a_job_counts_its_present_run() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let mut created = create_service(&mut control, changed(|s| scheduled(s, "@daily"))).await.unwrap();
    assert_eq!(created.job_status.as_ref().unwrap().state(), State::Waiting);
    for force_update in [1, 2] {
        let mut spec = created.spec.clone().unwrap();
        spec.task.as_mut().unwrap().force_update = force_update;
        created = update_service(&mut control, &created, spec).await.unwrap();
    }
    roll_back(&swarm, "web").await.unwrap();
    let job = stored(&swarm);
    assert_eq!(job.job_status.as_ref().unwrap().iteration, 2);
    put(&swarm.store, [node(1)]).await;
    let ended = |run: u8| Task {
        job_iteration: run.into(),
        ..in_state(task(run, &job, 1, &[]), TaskState::Complete)
    };
    put(&swarm.store, [ended(1), ended(2)]).await;
    let request = wire::ListServiceStatusesRequest { services: vec![created.id] };
    assert_eq!(
        control.list_service_statuses(request).await.unwrap().into_inner().statuses[0].completed_tasks,
        1
    );
    swarm.stop().await;
}

#[tokio::test]
async fn other_options_are_refused_while_a_task_has_the_volume() {
    const SOURCE: &str = "{{.Service.Name}}-{{.Task.Slot}}";
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let web = create_service(&mut control, changed(|s| share(s, SOURCE, "password=pw-17"))).await.unwrap();
    put(&swarm.store, [node(1)]).await;
    let running = in_state(task(1, &stored(&swarm), 1, &[]), TaskState::Running);
    put(&swarm.store, [running.clone()]).await;
    let other = changed(|s| share(s, SOURCE, "password=pw-18"));
    let refusal = update_service(&mut control, &web, other.clone()).await.unwrap_err();
    assert_eq!(
        refusal.message(),
        "spec.task.container.mounts[0]: volume \"web-1\" exists on node host1 with another value of the option \"o\", \
         and the options of a volume cannot change: use another name, or delete the volume with its data by \
         \"swarmctl volume rm --discard\""
    );
    create_service(&mut control, wire::ServiceSpec { annotations: named("own"), ..other.clone() })
        .await
        .unwrap();
    put(&swarm.store, [in_state(running, TaskState::Shutdown)]).await;
    update_service(&mut control, &web, other).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_placement_is_dropped_only_on_its_own_node() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let copy = VolumeCopy {
        node: node_id(1),
        hostname: "host1".into(),
        disk: None,
        has_data: true,
        is_blank: false,
    };
    let placement = Volume { current: Some(copy), ..Volume::new("db-1".into(), VolumeKind::Named) };
    put(&swarm.store, [placement]).await;
    for (node, is_removed) in [("node2", false), ("node1", true)] {
        let request = wire::RemoveVolumePlacementRequest { volume: "db-1".into(), node_id: node.into() };
        assert_eq!(control.remove_volume_placement(request).await.is_ok(), is_removed);
        let listed = control.list_volume_placements(wire::ListVolumePlacementsRequest {}).await.unwrap();
        assert_eq!(listed.into_inner().placements.is_empty(), is_removed);
    }
    swarm.stop().await;
}

async fn allow_privileged(swarm: &Swarm, allow_privileged: bool) -> Result<(), Status> {
    let mut cluster = wire::Cluster::from(&**swarm.store.view().cluster().unwrap());
    cluster.spec.as_mut().unwrap().task_policy =
        Some(wire::TaskPolicy { allow_privileged, allow_devices: false });
    let request = wire::UpdateClusterRequest {
        cluster_id: cluster.id,
        cluster_version: cluster.meta.unwrap().version,
        spec: cluster.spec,
        rotation: None,
    };
    control(swarm).update_cluster(request).await.map(drop)
}

#[tokio::test]
async fn privileged_tasks_need_the_policy_of_the_swarm() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let view = || swarm.store.view();
    let (code, remedy) = (Code::FailedPrecondition, "swarmctl swarm update --allow-privileged");
    let privileged = changed(|s| container(s).privileged = true);
    refused(&swarm, &view(), create_service(&mut control, privileged.clone()).await, code, remedy);
    allow_privileged(&swarm, true).await.unwrap();
    let device = changed(|s| container(s).devices.push("/dev/fuse".into()));
    refused(&swarm, &view(), create_service(&mut control, device).await, code, "--allow-devices");
    let web = create_service(&mut control, privileged).await.unwrap();
    refused(&swarm, &view(), allow_privileged(&swarm, false).await, code, "service web has privileged tasks");
    update_service(&mut control, &web, changed(|_| {})).await.unwrap();
    allow_privileged(&swarm, false).await.unwrap();
    refused(&swarm, &view(), roll_back(&swarm, "web").await, code, remedy);
    swarm.stop().await;
}

fn of_first_release(mut node: Node) -> Node {
    node.description.as_mut().unwrap().engine.version = "0.1.0".into();
    node
}

#[tokio::test]
async fn nothing_is_written_that_a_manager_of_the_first_release_does_not_know() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    put(&swarm.store, [of_first_release(manager(1, "192.0.2.1:2377")), of_first_release(node(2))]).await;
    let (view, code, says) = (swarm.store.view(), Code::FailedPrecondition, "manager host1 runs a version");
    let changes: [Change; 5] = [
        job,
        |s| s.at_most_one = true,
        |s| s.rebalance_on_join = true,
        |s| _ = volume(s, "db-{{.Task.Slot}}"),
        |s| on(s, "none", None),
    ];
    for change in changes {
        refused(&swarm, &view, create_service(&mut control, changed(change)).await, code, says);
    }
    let spec = Some(wire::ConfigSpec { annotations: named("site"), data: vec![1], templating: None });
    refused(&swarm, &view, control.create_config(wire::CreateConfigRequest { spec }).await, code, says);
    refused(&swarm, &view, allow_privileged(&swarm, true).await, code, says);

    put(&swarm.store, [manager(1, "192.0.2.1:2377")]).await;
    create_service(&mut control, changed(job)).await.unwrap();
    let mut old = wire::Node::from(&**swarm.store.view().node(&node_id(2)).unwrap());
    old.spec.as_mut().unwrap().set_desired_role(wire::NodeRole::Manager);
    let request =
        wire::UpdateNodeRequest { node_id: old.id, node_version: old.meta.unwrap().version, spec: old.spec };
    let view = swarm.store.view();
    refused(
        &swarm,
        &view,
        control.update_node(request).await,
        code,
        "node host2 runs a version without jobs",
    );
    swarm.stop().await;
}
