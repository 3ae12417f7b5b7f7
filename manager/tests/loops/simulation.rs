//! Runs all planners and simulated nodes in turns, until none of them has anything to do.

use std::time::Duration;

use manager::control::allocator::Allocator;
use manager::control::orchestrator::Orchestrator;
use manager::control::reaper::Reaper;
use manager::control::scheduler::Scheduler;
use proto::model::*;
use tokio::time::advance;

use crate::support::*;

/// The state, cause and error with which a node ends a task instead of starting it.
pub type Refusal = Option<(TaskState, TaskCause, &'static str)>;

pub const EXITS: Refusal = Some((TaskState::Failed, TaskCause::Process, "task: non-zero exit (3)"));
pub const LACKS_PATH: Refusal =
    Some((TaskState::Rejected, TaskCause::MissingPath, "bind source path does not exist: /srv"));

pub fn is_on(task: &Task, node: &str) -> bool {
    task.node.as_ref().is_some_and(|id| id.as_str() == node)
}

impl World {
    /// Runs the planners alone, and returns whether they had something to do.
    pub async fn plan_all(&self) -> bool {
        for turn in 0..20 {
            advance(Duration::from_millis(1)).await;
            let actions = self.step(&Orchestrator).await
                + self.step(&Allocator).await
                + self.step(&Scheduler).await
                + self.step(&Reaper).await;
            if actions == 0 {
                return turn > 0;
            }
        }
        panic!("the planners do not come to rest: {:?}", self.actions(&Orchestrator));
    }

    pub async fn work(&self) {
        self.work_with(|_| None).await;
    }

    /// Nodes that are ready bring their tasks to the desired states, unless they refuse them.
    pub async fn work_with(&self, refusal: impl Fn(&Task) -> Refusal) {
        for _ in 0..200 {
            let has_planned = self.plan_all().await;
            if !self.report(&refusal).await && !has_planned {
                return;
            }
        }
        panic!("the swarm does not come to rest");
    }

    /// Works once a second for this time.
    pub async fn work_for(&self, seconds: u64, refusal: impl Fn(&Task) -> Refusal) {
        for _ in 0..seconds {
            self.work_with(&refusal).await;
            advance(SECOND).await;
        }
        self.work_with(&refusal).await;
    }

    /// Lets each task take one step, and returns whether any did.
    pub async fn report(&self, refusal: impl Fn(&Task) -> Refusal) -> bool {
        let view = self.store.view();
        let mut has_reported = false;
        for task in view.tasks().iter().filter(|task| task.is_placed()) {
            let node = task.node.as_ref().and_then(|id| view.node(id));
            let refusal = refusal(task).filter(|_| task.status.state < TaskState::Running);
            let (state, cause, err) = match (task.desired, refusal) {
                (TaskState::Running, Some(refusal))
                | (TaskState::Ready, Some(refusal @ (TaskState::Rejected, ..))) => refusal,
                (desired, _) => (desired.min(TaskState::Shutdown), TaskCause::Other, ""),
            };
            if task.status.state < state && node.is_some_and(|node| node.status.state == NodeState::Ready) {
                let status = TaskStatus { err: err.into(), cause, ..TaskStatus::new(state, "", self.now()) };
                self.change_task(&task.id, |task| task.status = status.clone()).await;
                has_reported = true;
            }
        }
        has_reported
    }

    /// Places and prepares the successors that an update has created, upon which their predecessors are told
    /// to stop.
    pub async fn prepare_successors(&self, service: &str) {
        self.settle(&Allocator).await;
        self.settle(&Scheduler).await;
        for task in self.live(service) {
            if task.desired == TaskState::Ready && task.status.state == TaskState::Assigned {
                self.observe(&task.id, TaskState::Ready).await;
            }
        }
        self.settle(&Orchestrator).await;
    }

    /// The nodes of the tasks that run and shall run, sorted.
    pub fn running_on(&self, service: &str) -> Vec<String> {
        let running = self.live(service).into_iter().filter(|task| task.status.state == TaskState::Running);
        let mut nodes: Vec<String> = running.map(|task| task.node.as_ref().unwrap().to_string()).collect();
        nodes.sort();
        nodes
    }

    pub fn update_status(&self, service: &str) -> (UpdateState, String) {
        self.service(service).update_status.clone().map(|status| (status.state, status.message)).unwrap()
    }

    /// Makes a new version of the spec that replaces the tasks.
    pub async fn force(&self, service: &str) {
        self.change_spec(service, |spec| std::sync::Arc::make_mut(&mut spec.task).force_update += 1).await;
    }
}
