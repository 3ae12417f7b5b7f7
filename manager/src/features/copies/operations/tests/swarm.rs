//! A swarm with the real control loops and three fake nodes, in paused time.
//!
//! Each task writes to its volumes when it starts and when it stops, and must find all earlier writes there.

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use proto::Clock;
use proto::capabilities::{self, Capabilities};
use proto::copy::command::Kind;
use proto::copy::{Command, Event, Outcome, event};
use proto::model::*;
use raft_store::{Actor, Leadership, Store, Tables, Term, Transaction};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::disks::Disks;
use crate::assembly::loops_for_standbys;
use crate::control::leader::{self, ControlLoop};
use crate::error::Error;
use crate::features::copies::executor::{self, Tools};
use crate::features::copies::operations::janitor;
use crate::features::copies::operations::link::{Link, Transport};
use crate::features::stacks::Rollouts;
use crate::fixtures::{cluster, node, node_id, put, service, service_id};
use crate::infra::nodes::requests::Events;
use crate::infra::operation::repetition;
use crate::infra::reconcile;
use crate::infra::store_wait::until_found;
use crate::rules::volumes::{affinity, reports};

const COMMAND_TIME: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    LostCommand,
    LostAnswer,
    /// The command takes effect, and then the leader changes.
    Election,
    /// The command takes effect, and then this node is down.
    Death(u8),
    /// The command takes ten minutes.
    Delay,
    /// The node refuses the command for good.
    Refusal,
}

type Trigger = Box<dyn FnMut(&Kind) -> bool + Send>;

pub struct Swarm {
    pub store: Store,
    pub disks: Mutex<Disks>,
    fault: Mutex<Option<(Fault, Trigger)>>,
    this: Weak<Self>,
}

impl Swarm {
    pub async fn run<T>(story: impl AsyncFnOnce(&Self) -> T) -> T {
        let began = Instant::now();
        let clock =
            Clock::new(move || SystemTime::UNIX_EPOCH + Duration::from_hours(500_000) + began.elapsed());
        let store = Store::in_memory_with_clock(clock.clone());
        put(&store, [cluster()]).await;
        put(&store, [1, 2, 3].map(capable_node)).await;

        let swarm = Arc::new_cyclic(|this| Self {
            store: store.clone(),
            disks: Mutex::default(),
            fault: Mutex::default(),
            this: this.clone(),
        });
        let link = swarm.link();
        let tools = Tools::new(link.clone(), crate::infra::nodes::fixtures::logs(&store));
        let mut loops = leader::control_loops();
        loops.extend(loops_for_standbys(link.clone()));
        loops.push(ControlLoop::new("rollouts", |context| reconcile::run(context, Rollouts)));
        loops.push(ControlLoop::new("operations", move |context| executor::run(context, tools.clone())));
        loops.push(ControlLoop::new("janitor", move |context| janitor::run(context, link.clone())));

        tokio::select! {
            result = Box::pin(story(&swarm)) => result,
            () = Box::pin(swarm.run_tasks()) => unreachable!(),
            () = Box::pin(leader::run(store, clock, loops, CancellationToken::new())) => unreachable!(),
        }
    }

    pub fn link(&self) -> Link {
        Link::new(self.store.clone(), self.this.upgrade().unwrap())
    }

    async fn run_tasks(&self) {
        loop {
            let next =
                |view: &Tables| view.tasks().iter().find_map(|it| Some((it.clone(), next_state(view, it)?)));
            let (task, state) = until_found(&self.store, |view| next(view)).await;

            if state == TaskState::Running || task.status.state == TaskState::Running {
                let mut names = affinity::written(&self.store.view(), &task);
                names.dedup();
                names.iter().for_each(|name| self.disks.lock().write(task.node.as_ref().unwrap(), name));
            }
            self.report(&task.id, state).await;
        }
    }

    pub async fn report(&self, task: &TaskId, state: TaskState) {
        let report = |tx: &mut Transaction| {
            let task = Task::clone(tx.task(task).unwrap());
            let container = ContainerStatus { pid: 1, ..Default::default() };
            let status = TaskStatus { container: Some(container), ..TaskStatus::new(state, "", tx.now()) };
            reports::record(tx, &task, &status);
            tx.update(Task { status, ..task });
            Ok(())
        };
        self.update(report).await;
    }

    pub async fn update<T: Send>(&self, write: impl FnMut(&mut Transaction) -> Result<T, Error> + Send) -> T {
        self.store.update(&Actor::System, write).await.unwrap()
    }

    pub async fn until<T>(&self, what: &str, find: impl Fn(&Tables) -> Option<T>) -> T {
        let found = timeout(Duration::from_hours(1), until_found(&self.store, |view| find(view))).await;
        let view = self.store.view();
        found.unwrap_or_else(|_| {
            panic!("missing {what}: {:#?}", Vec::from_iter(view.volume_operations().iter()))
        })
    }

    /// Starts a service with one replica on node 1. No restart policy would bring its task back.
    pub async fn create(&self, number: u8, volumes: &[&str]) {
        let mount = |name: &&str| Mount {
            kind: MountType::Volume,
            source: (*name).into(),
            target: format!("/{name}"),
            ..Mount::default()
        };
        let mut service = service(number, &[]);
        let spec = Arc::make_mut(&mut service.spec);
        spec.mode = Mode::Replicated { replicas: 1 };
        let task = Arc::make_mut(&mut spec.task);
        task.container.mounts = volumes.iter().map(mount).collect();
        task.restart.condition = RestartCondition::None;

        self.set_others(Availability::Pause).await;
        put(&self.store, [service]).await;
        self.running_on(number, 1).await;
        self.set_others(Availability::Active).await;
    }

    pub async fn set_others(&self, availability: Availability) {
        for number in [2, 3] {
            self.change_node(number, |node| node.spec.availability = availability).await;
        }
    }

    pub async fn change_node(&self, number: u8, change: impl FnOnce(&mut Node)) {
        let mut node = Node::clone(self.store.view().node(&node_id(number)).unwrap());
        change(&mut node);
        put(&self.store, [node]).await;
    }

    pub async fn change_service(&self, number: u8, change: impl FnOnce(&mut ServiceSpec)) {
        let mut service = Service::clone(self.store.view().service(&service_id(number)).unwrap());
        change(Arc::make_mut(&mut service.spec));
        service.spec_version += 1;
        put(&self.store, [service]).await;
    }

    pub async fn running_on(&self, service: u8, node: u8) -> TaskId {
        let is_wanted = |task: &&Arc<Task>| {
            task.service == service_id(service)
                && task.node == Some(node_id(node))
                && (task.desired, task.status.state) == (TaskState::Running, TaskState::Running)
        };
        self.until("a running task", |view| Some(view.tasks().iter().find(is_wanted)?.id.clone())).await
    }

    pub async fn ended(&self, id: &OperationId) -> Arc<VolumeOperation> {
        self.until("the end", |view| {
            view.volume_operations().get(id).filter(|it| it.state.has_ended()).cloned()
        })
        .await
    }

    pub fn volume(&self, name: &str) -> Arc<Volume> {
        self.store.view().volumes().get(&name.into()).unwrap().clone()
    }

    /// The fault hits the first command that `trigger` accepts.
    pub fn inject(&self, fault: Fault, trigger: impl FnMut(&Kind) -> bool + Send + 'static) {
        if fault == Fault::Refusal {
            repetition::exempt_this_test();
        }
        *self.fault.lock() = Some((fault, Box::new(trigger)));
    }

    pub fn has_fault_struck(&self) -> bool {
        self.fault.lock().is_none()
    }

    fn elect(&self) {
        let leadership = *self.store.leadership().borrow();
        self.store.set_leadership(Leadership {
            leading: leadership.leading.map(|term| Term(term.0 + 1)),
            ..leadership
        });
    }
}

#[compile_once::async_trait]
impl Transport for Swarm {
    async fn command(&self, node: &NodeId, command: &Command) -> Result<Events, Status> {
        let kind = command.kind.clone().unwrap();
        let fault = self.fault.lock().take_if(|(_, trigger)| trigger(&kind)).map(|(fault, _)| fault);
        match fault {
            Some(Fault::LostCommand) => return Err(Status::unavailable("no tunnel")),
            Some(Fault::Refusal) => {
                let failure =
                    proto::copy::Failure { message: "the disk is full".into(), is_transient: false };
                return Ok(only(event::Kind::Failure(failure)));
            }
            Some(Fault::Delay) => sleep(Duration::from_mins(10)).await,
            _ => {}
        }

        let outcome = self.disks.lock().execute(node, kind);
        match fault {
            Some(Fault::LostAnswer) => return Ok(stream::empty().boxed()),
            Some(Fault::Election) => self.elect(),
            Some(Fault::Death(number)) => {
                self.change_node(number, |node| node.status.state = NodeState::Down).await;
            }
            _ => {}
        }
        sleep(COMMAND_TIME).await;
        Ok(only(event::Kind::Outcome(Outcome { kind: outcome })))
    }
}

fn only(event: event::Kind) -> Events {
    stream::iter([Ok(Event { kind: Some(event) })]).boxed()
}

fn capable_node(number: u8) -> Node {
    let mut node = node(number);
    let labels = [(capabilities::LABEL.into(), Capabilities::OWN.to_string())];
    node.description.as_mut().unwrap().engine.labels = labels.into();
    node
}

fn next_state(view: &Tables, task: &Task) -> Option<TaskState> {
    let node = view.node(task.node.as_ref()?)?;
    let next = if task.desired > TaskState::Running { TaskState::Shutdown } else { task.desired };
    (node.status.state == NodeState::Ready && task.is_placed() && task.status.state < next).then_some(next)
}
