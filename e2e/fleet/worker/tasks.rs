//! The tasks of a simulated worker. Each reaches its desired state at once, and the states on the way are not reported.

use std::collections::{BTreeSet, HashMap};
use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use futures_util::future::try_join_all;
use proto::model::{ContainerStatus, TaskState, TaskStatus};
use proto::network::DrainRequest;
use proto::network::directory_client::DirectoryClient;
use proto::stats::stats_client::StatsClient;
use proto::stats::{NodeReport, ServiceReport, Usage};
use proto::wire::assignment::Item;
use proto::wire::assignment_change::AssignmentAction;
use proto::wire::update_task_status_request::TaskStatusUpdate;
use proto::wire::{self, AssignmentsMessage, AssignmentsRequest, UpdateTaskStatusRequest};

use super::{Counts, Error, Session, State, next};

/// A real worker batches its reports in the same way.
const BATCH_DELAY: Duration = Duration::from_millis(10);
const MAX_BATCH: usize = 500;

#[derive(Default)]
pub struct Tasks {
    all: HashMap<String, Task>,
    unreported: BTreeSet<String>,
    /// The number of tasks that the managers know as running.
    pub running: usize,
    /// The number of running tasks on each network that has any.
    pub running_on: HashMap<String, usize>,
}

struct Task {
    service: String,
    networks: Vec<String>,
    state: TaskState,
    reported: TaskState,
}

struct Report {
    task: String,
    state: TaskState,
    /// The task stops, so the other nodes of its networks must first stop sending to it.
    must_drain: bool,
}

pub async fn follow(session: &Session<'_>) -> Result<Infallible, Error> {
    let request = AssignmentsRequest { session_id: session.id.clone() };
    let mut stream = session.dispatcher().assignments(request).await?.into_inner();
    loop {
        let message = next(&mut stream).await?;
        let State { tasks, counts, .. } = &mut *session.worker.state.lock();
        tasks.apply(message, counts);
        session.worker.tasks_changed.notify_one();
    }
}

pub async fn report(session: &Session<'_>) -> Result<Infallible, Error> {
    loop {
        let reports = session.worker.state.lock().tasks.next_reports();
        if reports.is_empty() {
            session.worker.tasks_changed.notified().await;
            tokio::time::sleep(BATCH_DELAY).await;
            continue;
        }
        try_join_all(Vec::from_iter(reports.iter().filter(|it| it.must_drain).map(|it| drain(session, it))))
            .await?;
        let updates = reports.iter().map(Report::to_wire).collect();
        let request = UpdateTaskStatusRequest { session_id: session.id.clone(), updates };
        session.dispatcher().update_task_status(request).await?;
        let State { tasks, counts, .. } = &mut *session.worker.state.lock();
        for report in reports {
            counts.started_tasks += usize::from(report.state == TaskState::Running);
            tasks.set_reported(&report.task, report.state);
        }
    }
}

/// As with a real worker, the first report is empty, and a manager that knows no reports gets no further one.
pub async fn report_stats(session: &Session<'_>) -> Result<Infallible, Error> {
    let (mut client, mut report) = (StatsClient::new(session.channel.clone()), NodeReport::default());
    loop {
        match client.report(report).await {
            Err(status) if status.code() == tonic::Code::Unimplemented => {
                return std::future::pending().await;
            }
            answer => tokio::time::sleep(answer?.into_inner().interval.unwrap_or_default().try_into()?).await,
        }
        report = session.worker.state.lock().tasks.stats();
    }
}

async fn drain(session: &Session<'_>, report: &Report) -> Result<(), Error> {
    let request = DrainRequest { session_id: session.id.clone(), task_id: report.task.clone() };
    DirectoryClient::new(session.channel.clone()).drain(request).await?;
    Ok(())
}

impl Tasks {
    fn apply(&mut self, message: AssignmentsMessage, counts: &mut Counts) {
        counts.messages += 1;
        for change in message.changes {
            let action = change.action();
            let Some(Item::Task(task)) = change.assignment.and_then(|it| it.item) else { continue };
            if action == AssignmentAction::Remove {
                self.set_reported(&task.id, TaskState::Shutdown);
                self.unreported.remove(&task.id);
                self.all.remove(&task.id);
            } else {
                counts.received_tasks += 1;
                counts.new_tasks += usize::from(!self.all.contains_key(&task.id));
                self.assign(task);
            }
        }
        for desired in message.desired_states {
            self.set_desired(desired.state(), desired.task_id);
        }
    }

    fn assign(&mut self, assigned: wire::Task) {
        let desired = assigned.desired_state();
        let networks = assigned.networks.into_iter().filter_map(|it| Some(it.network?.id));
        let new = || Task {
            service: assigned.service_id,
            networks: networks.collect(),
            state: TaskState::Assigned,
            reported: TaskState::Assigned,
        };
        self.all.entry(assigned.id.clone()).or_insert_with(new);
        self.set_desired(desired, assigned.id);
    }

    fn set_desired(&mut self, desired: wire::TaskState, id: String) {
        let task = self.all.get_mut(&id).expect("a manager sends a task before its next desired state");
        task.state = match desired {
            wire::TaskState::Ready => TaskState::Ready,
            wire::TaskState::Running => TaskState::Running,
            _ => TaskState::Shutdown,
        };
        if task.reported != task.state {
            self.unreported.insert(id);
        }
    }

    fn stats(&self) -> NodeReport {
        let usage = Some(Usage::default().map(|_| rand::random()));
        let mut counts = HashMap::<_, u32>::new();
        for task in self.all.values().filter(|task| task.state == TaskState::Running) {
            *counts.entry(&task.service).or_default() += 1;
        }
        let services = counts.into_iter().map(|(id, tasks)| ServiceReport {
            service_id: id.clone(),
            tasks,
            usage,
            ..ServiceReport::default()
        });
        NodeReport { machine: usage, services: services.collect(), ..NodeReport::default() }
    }

    fn next_reports(&self) -> Vec<Report> {
        let report = |id: &String| {
            let task = &self.all[id];
            let must_drain = task.reported == TaskState::Running && !task.networks.is_empty();
            Report { task: id.clone(), state: task.state, must_drain }
        };
        self.unreported.iter().take(MAX_BATCH).map(report).collect()
    }

    fn set_reported(&mut self, id: &str, state: TaskState) {
        let Some(task) = self.all.get_mut(id) else { return };
        let runs = |state| isize::from(state == TaskState::Running);
        let added = runs(state) - runs(std::mem::replace(&mut task.reported, state));
        self.running = self.running.saturating_add_signed(added);
        for network in &task.networks {
            let count = self.running_on.entry(network.clone()).or_default();
            *count = count.saturating_add_signed(added);
            if *count == 0 {
                self.running_on.remove(network);
            }
        }
        if task.state == state {
            self.unreported.remove(id);
        }
    }
}

impl Report {
    fn to_wire(&self) -> TaskStatusUpdate {
        let pid = i32::from(self.state == TaskState::Running);
        let container =
            ContainerStatus { container_id: self.task.clone(), pid, ..ContainerStatus::default() };
        let status = TaskStatus::new(self.state, self.state.name(), SystemTime::now());
        let status = TaskStatus { container: Some(container), ..status };
        TaskStatusUpdate { task_id: self.task.clone(), status: Some((&status).into()) }
    }
}
