//! Waits for the secrets and configs of a task, and adds them to the settings of its container.

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use engine::runtime::ContainerConfig;
use engine::timed::timed;
use proto::model::{TaskState, TaskStatus};
use tokio::sync::watch;

use super::RunnerContext;
use crate::task::assigned::AssignedTask;
use crate::task::container;
use crate::task::data::TaskData;
use crate::task::step::Failure;

/// The data usually follow their task at once, and each report is an entry in the managers' log.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// `data` are those that have arrived so far.
pub(super) async fn add(
    context: &RunnerContext,
    assigned: &AssignedTask,
    mut data: TaskData,
    config: ContainerConfig,
) -> Result<ContainerConfig, Failure> {
    if context.data.collect(&assigned.task.spec.container, &mut data).is_some() {
        timed(assigned.id().as_str(), "data", wait(context, assigned, &mut data)).await;
    }
    let added = if data.has_template() {
        let (task, node) = (assigned.task.clone(), context.node.clone());
        let added = tokio::task::spawn_blocking(move || container::add_data(config, &task, &node, &data));
        // The message of a panic may quote a template.
        added.await.map_err(|_| Failure::rejected("the node has failed to fill in the templates"))?
    } else {
        container::add_data(config, &assigned.task, &context.node, &data)
    };
    added.map_err(|error| Failure::rejected(error.to_string()))
}

async fn wait(context: &RunnerContext, assigned: &AssignedTask, data: &mut TaskData) {
    let (missing, receiver) = watch::channel(String::new());
    let completing = context.data.complete(&assigned.task.spec.container, data, |reference| {
        let now = format!("{} {}", reference.kind.name(), reference.name);
        missing.send_if_modified(|before| std::mem::replace(before, now) != *before);
    });
    let mut has_reported = false;
    let report = |missing: &str| {
        has_reported = true;
        let mut status = preparing(&format!("preparing: waiting for {missing}"));
        status.err = format!("waiting for {missing}, which the managers have not sent yet");
        context.statuses.report(assigned.id(), status);
    };
    tokio::select! {
        () = completing => {}
        never = report_missing(receiver, report) => match never {},
    }
    if has_reported {
        context.statuses.report(assigned.id(), preparing(TaskState::Preparing.name()));
    }
}

async fn report_missing(mut missing: watch::Receiver<String>, mut report: impl FnMut(&str)) -> Infallible {
    // The sender lives as long as this future.
    while missing.changed().await.is_ok() {
        tokio::time::sleep(REPORT_DELAY).await;
        report(&missing.borrow_and_update());
    }
    std::future::pending().await
}

fn preparing(message: &str) -> TaskStatus {
    TaskStatus::new(TaskState::Preparing, message, SystemTime::now())
}
