//! The stack that a project becomes.

use anyhow::Result;
use proto::model::STACK_LABEL;
use proto::stack::RemoveStackRequest;

use crate::client::idempotent;
use crate::import::api::task::Task;
use crate::import::{Import, Progress, tasks};
use crate::progress::rollout;

/// A stack of Docker's client has only its services.
pub async fn exists(import: &Import, name: &str) -> Result<bool> {
    let services =
        tasks::services_with_label(import.client.engine(), &format!("{STACK_LABEL}={name}")).await?;
    Ok(!services.is_empty() || rollout::find(&import.client, name).await?.is_some())
}

/// Returns when all its tasks have ended. Its volumes stay.
pub async fn remove(import: &Import, name: &str) -> Result<()> {
    if !exists(import, name).await? {
        return Ok(());
    }

    let request = RemoveStackRequest { name: name.into(), ..RemoveStackRequest::default() };
    idempotent::remove(request, async |request| import.client.control().remove_stack(request).await).await?;

    let is_gone = async || {
        if exists(import, name).await? {
            return Ok(Progress::Waiting(format!("stack {name} is not removed")));
        }

        let all: Vec<Task> = import.client.engine().get(&["tasks"]).json().await?;
        Ok(tasks::all_ended(all.iter().filter(|task| task.spec.container.stack() == Some(name))))
    };
    import.until(is_gone).await
}
