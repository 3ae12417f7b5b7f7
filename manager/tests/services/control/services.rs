//! Services and their tasks.

use proto::model::{Availability, Mode, Service, TaskState, UpdateState, UpdateStatus};
use proto::wire::{self, service_spec};
use tonic::Code;

use super::*;
use crate::fixtures::{in_state, manager, node, put, task, task_id};

/// That holds even if another client has removed the created service meanwhile.
#[tokio::test]
async fn a_repeated_request_is_carried_out_once() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let request = |id: &str, name: &str| {
        let mut request =
            tonic::Request::new(wire::CreateServiceRequest { spec: Some(service_spec(name, &[])) });
        request.metadata_mut().insert(proto::consistency::REQUEST_ID, id.parse().unwrap());
        request
    };
    let (one, other) = ("0123456789abcdef0123456789abcdef", "0123456789abcdef0123456789abcdee");
    let first = control.create_service(request(one, "web")).await.unwrap().into_inner().service.unwrap();
    let again = control.create_service(request(one, "web")).await.unwrap().into_inner().service.unwrap();
    assert_eq!(first, again);
    let taken = control.create_service(request(other, "web")).await.unwrap_err();
    assert_eq!(taken.code(), Code::AlreadyExists);
    control.remove_service(wire::RemoveServiceRequest { service_id: first.id }).await.unwrap();
    control.create_service(request(one, "web")).await.unwrap();
    assert_eq!(swarm.store.view().services().len(), 0, "a removed service is not created again");
    let refused = control.create_service(request("77", "web")).await.unwrap_err();
    assert!(refused.message().contains("32 hexadecimal digits are needed"), "{refused}");
    swarm.stop().await;
}

/// A change of a good service, the code with which it is refused, and a part of the reason.
type BadService = (fn(&mut wire::ServiceSpec), Code, &'static str);

const BAD_SERVICES: [BadService; 22] = [
    (
        |s| s.annotations.as_mut().unwrap().name = "web".into(),
        Code::AlreadyExists,
        "service \"web\" already exists",
    ),
    (
        |s| s.annotations.as_mut().unwrap().name = "a.b".into(),
        Code::InvalidArgument,
        "spec.annotations.name has the value \"a.b\"",
    ),
    (|s| *s = service_spec("other", &["nope"]), Code::NotFound, "network \"nope\" was not found"),
    (|s| container(s).image = String::new(), Code::InvalidArgument, "an image is needed"),
    (
        |s| container(s).image = "NGINX".into(),
        Code::InvalidArgument,
        "spec.task.container.image has the value",
    ),
    (|s| placement(s).constraints.push("node.colour==red".into()), Code::InvalidArgument, "\"node.colour\""),
    (|s| limit_memory(s, -1), Code::InvalidArgument, "memory_bytes"),
    (|s| limit_memory(s, 5_000_000), Code::InvalidArgument, "at least 6 MiB"),
    (
        |s| s.mode = Some(service_spec::Mode::Replicated(wire::ReplicatedService { replicas: u64::MAX })),
        Code::InvalidArgument,
        "spec.mode.replicated.replicas",
    ),
    (|s| s.mode = None, Code::InvalidArgument, "spec.mode is missing"),
    (|s| s.task = None, Code::InvalidArgument, "spec.task is missing"),
    (|s| s.task = Some(wire::TaskSpec::default()), Code::InvalidArgument, "container"),
    (|s| s.annotations = None, Code::InvalidArgument, "name"),
    (|s| s.annotations = named(""), Code::InvalidArgument, "a name is needed"),
    (|s| s.endpoint.get_or_insert_default().mode = 77, Code::InvalidArgument, "spec.endpoint.mode"),
    (|s| publish(s, 70_000), Code::InvalidArgument, "spec.endpoint.ports[0].target_port"),
    (|s| publish(s, 0), Code::InvalidArgument, "spec.endpoint.ports[0].target_port has the value \"0\""),
    (
        |s| container(s).secrets.push(wire::SecretReference::default()),
        Code::InvalidArgument,
        "secrets[0]: the name or the id of a secret is needed",
    ),
    (
        |s| container(s).env.push("F=backup-{{ .Extension }}".into()),
        Code::InvalidArgument,
        "env[F]: placeholder {{ .Extension }} is not known",
    ),
    (reserve_nothing, Code::InvalidArgument, "resources.reservations.generic[0]"),
    (
        |s| s.annotations.as_mut().unwrap().labels.extend([("a".into(), "x".repeat(5000))]),
        Code::InvalidArgument,
        "spec.annotations.labels[a]",
    ),
    (|s| container(s).env = vec!["A=x".repeat(1000); 900], Code::InvalidArgument, "at most 1048576 bytes"),
];

fn limit_memory(spec: &mut wire::ServiceSpec, memory_bytes: i64) {
    let limits = Some(wire::Resources { memory_bytes, ..Default::default() });
    spec.task.as_mut().unwrap().resources = Some(wire::ResourceRequirements { limits, ..Default::default() });
}

fn publish(spec: &mut wire::ServiceSpec, target_port: u32) {
    let port = wire::PortConfig { published_port: 80, target_port, ..Default::default() };
    spec.endpoint = Some(wire::EndpointSpec { ports: vec![port], ..Default::default() });
}

fn reserve_nothing(spec: &mut wire::ServiceSpec) {
    let empty = wire::Resources { generic: vec![wire::GenericResource::default()], ..Default::default() };
    let requirements = wire::ResourceRequirements { reservations: Some(empty), ..Default::default() };
    spec.task.as_mut().unwrap().resources = Some(requirements);
}

#[tokio::test]
async fn bad_services_are_refused() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    create_service(&mut control, service_spec("web", &[])).await.unwrap();
    let view = swarm.store.view();
    for (change, code, says) in BAD_SERVICES {
        let mut spec = service_spec("other", &[]);
        change(&mut spec);
        let result = create_service(&mut control, spec).await;
        refused(&swarm, &view, result, code, says);
    }
    let nothing = control.create_service(wire::CreateServiceRequest { spec: None }).await;
    refused(&swarm, &view, nothing, Code::InvalidArgument, "spec is missing");

    let empty = wire::UpdateServiceRequest { service_id: "nobody".into(), ..Default::default() };
    refused(&swarm, &view, control.update_service(empty).await, Code::InvalidArgument, "spec");
    swarm.stop().await;
}

#[tokio::test]
async fn a_million_empty_mounts_are_refused_before_they_are_decoded() {
    let swarm = Swarm::start().await;
    let (view, mut spec) = (swarm.store.view(), service_spec("web", &[]));
    container(&mut spec).mounts = vec![wire::Mount::default(); 1_000_000];
    let result = create_service(&mut control(&swarm), spec).await;
    refused(&swarm, &view, result, Code::InvalidArgument, "more than 200000 values");
    swarm.stop().await;
}

#[tokio::test]
async fn an_update_needs_the_current_version() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let first = create_service(&mut control, service_spec("web", &[])).await.unwrap();
    let mut spec = service_spec("web", &[]);
    container(&mut spec).image = "nginx:2".into();
    let second = update_service(&mut control, &first, spec.clone()).await.unwrap();
    assert_eq!(second.spec_version.unwrap().index, 2);
    let previous = second.previous_spec.clone().unwrap();
    assert_eq!(*previous, first.spec.clone().unwrap());

    let view = swarm.store.view();
    let late = update_service(&mut control, &first, spec.clone()).await;
    refused(&swarm, &view, late, Code::Aborted, "update out of sequence");
    // An update without changes replaces no task.
    let same = update_service(&mut control, &second, spec.clone()).await.unwrap();
    assert_eq!(same.spec_version, second.spec_version);
    // But it resumes a paused update.
    let mut paused = Service::clone(swarm.store.view().services().by_name("web").unwrap());
    let message = "update paused".to_owned();
    let status = UpdateStatus { state: UpdateState::Paused, message, ..UpdateStatus::default() };
    paused.update_status = Some(Box::new(status));
    put(&swarm.store, [paused]).await;
    let paused = swarm.store.view().services().by_name("web").map(|web| wire::Service::from(&**web)).unwrap();
    let resumed = update_service(&mut control, &paused, spec.clone()).await.unwrap();
    assert_eq!((&resumed.update_status, resumed.spec_version), (&None, second.spec_version));
    let (second, view) = (resumed, swarm.store.view());

    spec.mode = Some(service_spec::Mode::Global(wire::GlobalService {}));
    let mode = update_service(&mut control, &second, spec.clone()).await;
    refused(&swarm, &view, mode, Code::InvalidArgument, "a service keeps its mode, which is replicated");
    let renamed = update_service(&mut control, &second, service_spec("web2", &[])).await;
    refused(&swarm, &view, renamed, Code::InvalidArgument, "a service keeps its name");
    swarm.stop().await;
}

#[tokio::test]
async fn a_rollback_takes_the_previous_spec() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let first = create_service(&mut control, service_spec("web", &[])).await.unwrap();
    let rollback = |service: &wire::Service| wire::UpdateServiceRequest {
        service_id: service.id.clone(),
        service_version: service.meta.as_ref().unwrap().version,
        spec: None,
        rollback: Rollback::Previous.into(),
        ..Default::default()
    };
    let view = swarm.store.view();
    let none = control.update_service(rollback(&first)).await;
    refused(&swarm, &view, none, Code::FailedPrecondition, "has no previous spec");
    let mut spec = service_spec("web", &[]);
    container(&mut spec).image = "nginx:2".into();
    let second = update_service(&mut control, &first, spec).await.unwrap();
    let back = control.update_service(rollback(&second)).await.unwrap().into_inner().service.unwrap();
    assert_eq!((back.spec, back.previous_spec), (first.spec, second.spec.map(Box::new)));
    swarm.stop().await;
}

#[tokio::test]
async fn lists_take_filters() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    put(&swarm.store, [node(1), manager(2, "192.0.2.2:2377")]).await;
    let web = fixtures::service(1, &[]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [task(1, &web, 1, &[]), task(2, &web, 2, &[])]).await;

    let roles = vec![wire::NodeRole::Manager.into()];
    let filters = wire::list_nodes_request::Filters { roles, ..Default::default() };
    let nodes = control
        .list_nodes(wire::ListNodesRequest { filters: Some(filters), page: None })
        .await
        .unwrap()
        .into_inner()
        .nodes;
    assert_eq!(nodes.len(), 1);
    assert_eq!(nodes[0].id, "node2");
    let names = vec!["host1".into()];
    let filters = wire::list_nodes_request::Filters { names, ..Default::default() };
    let nodes = control
        .list_nodes(wire::ListNodesRequest { filters: Some(filters), page: None })
        .await
        .unwrap()
        .into_inner()
        .nodes;
    assert_eq!(nodes[0].id, "node1");

    let filters = wire::list_tasks_request::Filters {
        service_ids: vec!["service1".into()],
        node_ids: vec!["node2".into()],
        desired_states: vec![wire::TaskState::Running.into()],
        up_to_date: true,
        ..Default::default()
    };
    let tasks = control
        .list_tasks(wire::ListTasksRequest { filters: Some(filters), page: None })
        .await
        .unwrap()
        .into_inner()
        .tasks;
    assert_eq!(tasks.iter().map(|task| task.id.as_str()).collect::<Vec<_>>(), ["task2"]);

    let services = wire::ListServiceStatusesRequest { services: vec!["service1".into()] };
    let statuses = control.list_service_statuses(services).await.unwrap().into_inner().statuses;
    assert_eq!((statuses[0].desired_tasks, statuses[0].running_tasks), (2, 0));
    swarm.stop().await;
}

#[tokio::test]
async fn a_global_service_counts_the_nodes_on_which_it_waits() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let mut drained = node(4);
    drained.spec.availability = Availability::Drain;
    put(&swarm.store, [node(1), node(2), node(3), drained]).await;
    let mut agent = fixtures::service(1, &[]);
    std::sync::Arc::make_mut(&mut agent.spec).mode = Mode::Global;
    put(&swarm.store, [agent.clone()]).await;
    // It was rejected, and the next one is created after a delay.
    let mut rejected = in_state(task(1, &agent, 1, &[]), TaskState::Rejected);
    rejected.desired = TaskState::Shutdown;
    put(&swarm.store, [rejected, in_state(task(2, &agent, 2, &[]), TaskState::Running)]).await;
    let services = wire::ListServiceStatusesRequest { services: vec!["service1".into()] };
    let statuses = control.list_service_statuses(services).await.unwrap().into_inner().statuses;
    assert_eq!((statuses[0].running_tasks, statuses[0].desired_tasks), (1, 3));
    swarm.stop().await;
}

#[tokio::test]
async fn a_task_that_may_run_is_stopped_before_it_is_removed() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    put(&swarm.store, [node(1)]).await;
    let web = fixtures::service(1, &[]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [task(1, &web, 1, &[]), in_state(task(2, &web, 1, &[]), TaskState::Failed)]).await;
    for task_id in ["task1", "task2"] {
        control.remove_task(wire::RemoveTaskRequest { task_id: task_id.into() }).await.unwrap();
    }
    let view = swarm.store.view();
    assert_eq!(view.task(&task_id(1)).unwrap().desired, TaskState::Remove);
    assert!(view.task(&task_id(2)).is_none());
    swarm.stop().await;
}

#[tokio::test]
async fn no_order_asks_for_more_tasks_than_the_managers_have_memory_for() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let mut small = fixtures::manager(1, "192.0.2.1:2377");
    small.description.as_mut().unwrap().memory_bytes = 1 << 20;
    let replicated = |name, replicas| wire::ServiceSpec {
        mode: Some(service_spec::Mode::Replicated(wire::ReplicatedService { replicas })),
        ..service_spec(name, &[])
    };
    let web = create_service(&mut control, replicated("web", 30)).await.unwrap();
    put(&swarm.store, [small]).await;
    let web = update_service(&mut control, &web, replicated("web", 25)).await.expect("it shrinks");
    let web = update_service(&mut control, &web, replicated("web", 10)).await.unwrap();

    let job = wire::ReplicatedJob { max_concurrent: 1, total_completions: 1_000_000 };
    let job =
        wire::ServiceSpec { mode: Some(service_spec::Mode::ReplicatedJob(job)), ..replicated("job", 0) };
    let mut large = replicated("large", 1);
    container(&mut large).env = vec![format!("A={}", "a".repeat(4000)); 10];
    for (refusal, limit) in [
        (update_service(&mut control, &web, replicated("web", 1_000_000)).await, 21),
        (create_service(&mut control, replicated("second", 12)).await, 11),
        (create_service(&mut control, job).await, 11),
        (create_service(&mut control, large).await, 0),
    ] {
        let says = format!("memory for at most {limit} tasks of this service, since manager host1 has 1");
        assert!(refusal.as_ref().is_err_and(|status| status.message().contains(&says)), "{refusal:?}");
    }
    create_service(&mut control, replicated("second", 11)).await.unwrap();

    let mut cluster = proto::model::Cluster::clone(swarm.store.view().cluster().unwrap());
    cluster.spec.orchestration.task_history_retention_limit = 1;
    put(&swarm.store, [cluster]).await;
    create_service(&mut control, replicated("third", 42)).await.expect("a shorter history makes room");
    swarm.stop().await;
}
