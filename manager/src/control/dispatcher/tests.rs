//! A node is sent its own assignments, as differences, and can move the status of its own tasks forward.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use proto::capabilities::{self, Capabilities};
use proto::health::{Health, Probe};
use proto::model::DataReference;
use proto::model::{Annotations, DataKind, DataObject, DataSpec, Sensitive, Service, Task, TaskState};
use proto::wire::assignment::Item;
use proto::wire::assignment_change::AssignmentAction;
use proto::wire::assignments_message::Type;
use proto::wire::update_task_status_request::TaskStatusUpdate;
use proto::wire::{self, AssignmentsMessage};
use raft_store::Store;

use super::assignments::{Assigned, ChangedTasks};
use super::outbox::MAX_MESSAGE_BYTES;
use super::task_status;
use crate::error::Error;
use crate::fixtures::{in_state, network, node, node_id, put, remove, service, store, task, task_id};
use crate::infra::nodes::fanout::PendingChanges as _;

/// The assignments of node 1, as its stream sends them.
struct Assignments {
    assigned: Assigned,
    changed: ChangedTasks,
    watch: raft_store::Watch,
}

impl Assignments {
    fn new(store: &Store) -> (Self, AssignmentsMessage) {
        let (assigned, changed) = (Assigned::new(node_id(1)), ChangedTasks::default());
        let mut assignments = Self { assigned, changed, watch: store.watch() };
        let complete = assignments.assigned.complete(&store.view());
        (assignments, complete)
    }

    fn difference(&mut self, store: &Store) -> Option<AssignmentsMessage> {
        while let Some(commit) = self.watch.try_next().unwrap() {
            if let Some(affected) = ChangedTasks::affected(&commit) {
                self.changed.note(&node_id(1), &affected);
            }
        }
        self.assigned.update(&store.view(), std::mem::take(&mut self.changed));
        self.assigned.next_message()
    }
}

/// Task ids and whether they are updated or removed.
fn changes(message: &AssignmentsMessage) -> BTreeMap<&str, AssignmentAction> {
    let changes = message.changes.iter().map(|change| (assigned(change).id.as_str(), change.action()));
    changes.collect()
}

fn assigned(change: &wire::AssignmentChange) -> &wire::Task {
    let Some(Item::Task(task)) = &change.assignment.as_ref().unwrap().item else { panic!("a task") };
    task
}

async fn three_tasks() -> Store {
    let store = store().await;
    put(&store, [node(1), node(2)]).await;
    put(&store, [network(1)]).await;
    let web = service(1, &[1]);
    put(&store, [web.clone()]).await;
    let tasks =
        [task(1, &web, 1, &[1]), task(2, &web, 2, &[1]), in_state(task(3, &web, 1, &[1]), TaskState::New)];
    put(&store, tasks).await;
    store
}

#[tokio::test]
async fn a_node_is_sent_its_own_tasks_with_their_networks() {
    let store = three_tasks().await;
    let (_, complete) = Assignments::new(&store);
    assert_eq!(complete.r#type(), Type::Complete);
    assert_eq!(changes(&complete).keys().copied().collect::<Vec<_>>(), ["task1"]);
    let task = assigned(&complete.changes[0]);
    let network = task.networks[0].network.as_ref().unwrap();
    let driver = network.driver_state.as_ref().unwrap();
    assert_eq!(driver.options["com.docker.network.driver.overlay.vxlanid_list"], "4097");
    assert_eq!(network.ipam.as_ref().unwrap().configs[0].gateway, "10.0.1.1");
    assert_eq!(task.networks[0].addresses, ["10.0.1.3/24"]);
}

#[tokio::test]
async fn differences_follow_each_other() {
    let store = three_tasks().await;
    let web = service(1, &[1]);
    let (mut assignments, complete) = Assignments::new(&store);
    assert!(assignments.difference(&store).is_none());

    put(&store, [in_state(task(3, &web, 1, &[1]), TaskState::Assigned)]).await;
    let second = assignments.difference(&store).unwrap();
    assert_eq!(second.r#type(), Type::Incremental);
    assert_eq!(second.applies_to, complete.results_in);
    assert_eq!(changes(&second), BTreeMap::from([("task3", AssignmentAction::Update)]));

    let stop = Task { desired: TaskState::Shutdown, ..in_state(task(3, &web, 1, &[1]), TaskState::Assigned) };
    put(&store, [stop]).await;
    remove(&store, task_id(1)).await;
    let third = assignments.difference(&store).unwrap();
    assert_eq!(third.applies_to, second.results_in);
    let expected = [("task1", AssignmentAction::Remove), ("task3", AssignmentAction::Update)];
    assert_eq!(changes(&third), BTreeMap::from(expected));
}

#[tokio::test]
async fn a_node_that_can_read_it_gets_only_the_desired_state_of_a_task_that_has_not_ended() {
    let (store, web, mut capable) = (three_tasks().await, service(1, &[1]), node(1));
    let labels = &mut capable.description.as_mut().unwrap().engine.labels;
    labels.insert(capabilities::LABEL.into(), Capabilities::OWN.to_string());
    put(&store, [capable]).await;
    let (mut assignments, _) = Assignments::new(&store);
    let own = |desired, state| Task { desired, ..in_state(task(1, &web, 1, &[1]), state) };

    put(&store, [own(TaskState::Shutdown, TaskState::Running)]).await;
    let message = assignments.difference(&store).unwrap();
    let stop = wire::DesiredState { task_id: "task1".into(), state: wire::TaskState::Shutdown.into() };
    assert_eq!((message.changes, message.desired_states), (vec![], vec![stop]));

    put(&store, [own(TaskState::Remove, TaskState::Shutdown)]).await;
    assert_eq!(summary(assignments.difference(&store)), ["+task1"]);
}

#[tokio::test]
async fn a_reported_status_is_not_sent_back_to_the_node() {
    let store = three_tasks().await;
    let web = service(1, &[1]);
    let (mut assignments, _) = Assignments::new(&store);
    put(&store, [in_state(task(1, &web, 1, &[1]), TaskState::Running)]).await;
    // Neither is what happens on other nodes.
    put(&store, [in_state(task(2, &web, 2, &[1]), TaskState::Running)]).await;
    assert!(assignments.difference(&store).is_none());
    // A task that has ended stays assigned until it is removed, since its output is still on the node.
    put(&store, [in_state(task(1, &web, 1, &[1]), TaskState::Failed)]).await;
    assert!(assignments.difference(&store).is_none());
}

#[tokio::test]
async fn streams_are_woken_in_the_order_of_the_commit_and_not_for_reports() {
    let (store, web) = (three_tasks().await, service(1, &[1]));
    let mut watch = store.watch();
    let running = [2, 1].map(|number| in_state(task(number, &web, number, &[1]), TaskState::Running));
    put(&store, running.clone()).await;
    assert!(ChangedTasks::affected(&watch.next().await.unwrap()).is_none());

    put(&store, running.map(|task| Task { desired: TaskState::Shutdown, ..task })).await;
    let (affected, history) =
        (ChangedTasks::affected(&watch.next().await.unwrap()).unwrap(), Default::default());
    assert!(ChangedTasks::nodes(&affected, &history).unwrap().eq(&[node_id(2), node_id(1)]));
}

#[tokio::test]
async fn a_change_of_the_network_reaches_its_tasks() {
    let store = three_tasks().await;
    let (mut assignments, _) = Assignments::new(&store);
    let mut changed = network(1);
    changed.spec.annotations.labels.insert("a".into(), "b".into());
    put(&store, [changed]).await;
    assert_eq!(changes(&assignments.difference(&store).unwrap()).len(), 1);
}

#[tokio::test]
async fn after_missed_commits_only_differences_are_sent() {
    let store = three_tasks().await;
    let (mut assignments, _) = Assignments::new(&store);
    remove(&store, task_id(1)).await;
    assignments.watch = store.watch();
    assignments.changed.resync();
    let difference = assignments.difference(&store).unwrap();
    assert_eq!(changes(&difference), BTreeMap::from([("task1", AssignmentAction::Remove)]));
}

/// Creates configs of 500 KB, and a service that has them.
async fn service_with_configs(store: &Store, count: usize) -> Service {
    let mut web = service(1, &[]);
    for name in (0..count).map(|number| format!("config{number}")) {
        let spec = DataSpec {
            kind: DataKind::Config,
            annotations: Annotations { name: name.clone(), ..Annotations::default() },
            data: Arc::new(Sensitive::new(vec![1; 500_000])),
            is_template: false,
        };
        let (id, origin) = (name.as_str().into(), name.as_str().into());
        put(
            store,
            [DataObject { id, meta: Default::default(), spec, origin, revision: 1, is_retired: false }],
        )
        .await;
        let reference = DataReference::new(DataKind::Config, name.into(), String::new());
        Arc::make_mut(&mut Arc::make_mut(&mut web.spec).task).container.data_references.push(reference);
    }
    put(store, [node(1), node(2)]).await;
    put(store, [web.clone()]).await;
    web
}

/// The changes in their order, such as `+task1` and `-config0`.
fn summary(message: Option<AssignmentsMessage>) -> Vec<String> {
    let describe = |change: wire::AssignmentChange| {
        let sign = if change.action() == AssignmentAction::Update { '+' } else { '-' };
        match change.assignment.unwrap().item.unwrap() {
            Item::Task(wire::Task { id, .. })
            | Item::Secret(wire::Secret { id, .. })
            | Item::Config(wire::Config { id, .. }) => format!("{sign}{id}"),
        }
    };
    message.into_iter().flat_map(|message| message.changes).map(describe).collect()
}

#[tokio::test]
async fn a_node_has_data_from_before_its_first_task_until_its_last_one_has_ended() {
    let store = store().await;
    let web = service_with_configs(&store, 1).await;
    let (mut assignments, _) = Assignments::new(&store);
    let own = |number, state| in_state(task(number, &web, 1, &[]), state);
    for (tasks, expected) in [
        (vec![task(9, &web, 2, &[]), own(1, TaskState::Pending)], &[][..]),
        (vec![own(1, TaskState::Assigned)], &["+config0", "+task1"]),
        (vec![own(1, TaskState::Running)], &[]),
        (vec![own(1, TaskState::Failed), own(2, TaskState::Assigned)], &["+task2"]),
        (vec![own(2, TaskState::Complete)], &["-config0"]),
        (vec![own(3, TaskState::Assigned)], &["+config0", "+task3"]),
    ] {
        put(&store, tasks).await;
        assert_eq!(summary(assignments.difference(&store)), expected);
    }
    remove(&store, task_id(3)).await;
    assert_eq!(summary(assignments.difference(&store)), ["-task3", "-config0"]);
}

#[tokio::test]
async fn much_data_follow_the_complete_set_in_several_messages() {
    let store = store().await;
    let web = service_with_configs(&store, 20).await;
    put(&store, [task(1, &web, 1, &[]), task(2, &web, 1, &[])]).await;
    let (mut assignments, mut last) = Assignments::new(&store);
    assert_eq!(summary(Some(last.clone())), ["+task1", "+task2"]);
    let mut counts = Vec::new();
    while let Some(message) = assignments.difference(&store) {
        assert!(message.encoded_len() <= MAX_MESSAGE_BYTES);
        assert_eq!((message.r#type(), &message.applies_to), (Type::Incremental, &last.results_in));
        counts.push(message.changes.len());
        last = message;
    }
    assert_eq!(counts, [4; 5]);
}

fn report(task: &str, state: wire::TaskState) -> TaskStatusUpdate {
    let status = wire::TaskStatus { state: state.into(), message: "m".into(), ..Default::default() };
    TaskStatusUpdate { task_id: task.into(), status: Some(status) }
}

#[tokio::test]
async fn a_node_can_report_only_its_own_tasks() {
    let store = three_tasks().await;
    let view = store.view();
    let read = |updates| task_status::read(&view, &node_id(1), updates);
    let denied = read(vec![report("task2", wire::TaskState::Running)]).unwrap_err();
    assert_eq!(denied, Error::Denied("task task2 is not a task of node node1".into()));
    // A report about a task that was removed is dropped.
    let accepted =
        read(vec![report("gone", wire::TaskState::Running), report("task1", wire::TaskState::Running)]);
    assert_eq!(accepted.unwrap().len(), 1);
}

#[tokio::test]
async fn a_node_can_report_only_states_of_a_worker() {
    let store = three_tasks().await;
    let read = |update| task_status::read(&store.view(), &node_id(1), vec![update]).unwrap_err().to_string();
    let orphaned = read(report("task1", wire::TaskState::Orphaned));
    assert!(orphaned.starts_with("updates[0].status.state has the value \"orphaned\""), "{orphaned}");
    let missing = TaskStatusUpdate { task_id: "task1".into(), status: None };
    assert_eq!(read(missing), "updates[0].status is missing");
    let foreign = wire::TaskStatus { state: 77, ..Default::default() };
    let foreign = read(TaskStatusUpdate { task_id: "task1".into(), status: Some(foreign) });
    assert!(foreign.starts_with("updates[0].status.state has the value \"77\""), "{foreign}");
}

#[tokio::test]
async fn states_only_move_forward() {
    let store = three_tasks().await;
    let (reports, writer) = task_status::channel(store.clone());
    let state = || store.view().task(&task_id(1)).unwrap().status.state;
    let write = async |update| {
        let updates = task_status::read(&store.view(), &node_id(1), vec![update]).unwrap();
        reports.write(node_id(1), updates).await.unwrap();
    };
    let story = async {
        write(report("task1", wire::TaskState::Running)).await;
        assert_eq!(state(), TaskState::Running);
        write(report("task1", wire::TaskState::Preparing)).await;
        assert_eq!(state(), TaskState::Running);
        write(report("task1", wire::TaskState::Failed)).await;
        assert_eq!(state(), TaskState::Failed);
        let written = store.view().task(&task_id(1)).unwrap().status.clone();
        assert_eq!(written.applied_by, "node1");
        assert!(written.applied_at.is_some());
        // The same report again costs no entry of the log.
        let index = store.view().index();
        write(report("task1", wire::TaskState::Failed)).await;
        assert_eq!(store.view().index(), index);
    };
    tokio::select! {
        () = writer.run() => panic!("the writer runs as long as there are reporters"),
        () = story => {}
    }
}

#[tokio::test]
async fn health_reports_are_limited_and_do_not_change_the_time_of_the_state() {
    let store = three_tasks().await;
    let (reports, writer) = task_status::channel(store.clone());
    let write = async |probes: usize| {
        let probe = Probe { output: "ä".repeat(5000), ..Probe::default() };
        let health = Some(Health { probes: vec![probe; probes], ..Health::default() });
        let container = wire::ContainerStatus { health, ..Default::default() };
        let mut update = report("task1", wire::TaskState::Starting);
        let status = update.status.as_mut().unwrap();
        status.timestamp = Some(std::time::SystemTime::now().into());
        status.runtime_status = Some(wire::task_status::RuntimeStatus::Container(container));
        let updates = task_status::read(&store.view(), &node_id(1), vec![update]).unwrap();
        reports.write(node_id(1), updates).await.unwrap();
        store.view().task(&task_id(1)).unwrap().status.clone()
    };
    let story = async {
        let first = write(1).await;
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        let second = write(9).await;
        assert_eq!(second.applied_at, first.applied_at);
        assert_eq!(second.timestamp, first.timestamp);
        let probes = &second.health().unwrap().probes;
        assert_eq!((probes.len(), probes[0].output.len()), (5, 1024));
    };
    tokio::select! {
        () = writer.run() => panic!("the writer runs as long as there are reporters"),
        () = story => {}
    }
}

#[tokio::test]
async fn many_reports_share_an_entry() {
    let store = three_tasks().await;
    let (reports, writer) = task_status::channel(store.clone());
    let before = store.view().index();
    let one = |number: u8, node: u8| {
        let update = report(task_id(number).as_str(), wire::TaskState::Running);
        let updates = task_status::read(&store.view(), &node_id(node), vec![update]).unwrap();
        reports.write(node_id(node), updates)
    };
    let (first, second) = (one(1, 1), one(2, 2));
    tokio::select! {
        biased;
        (first, second) = async { tokio::join!(first, second) } => {
            first.unwrap();
            second.unwrap();
        }
        () = writer.run() => panic!("the writer runs as long as there are reporters"),
    }
    assert_eq!(store.view().index(), before + 1);
}
