//! Tells clients on this machine whether they can use the manager on this node, and gives them its services.
//!
//! Invariant: a node that is a manager never answers that it is not. While its manager starts, requests wait for it.

use std::time::Duration;

use manager::Audit;
use proto::RefusalCause;
use tokio::sync::watch;
use tonic::Status;
use tonic::service::Routes;

use crate::error::Error;

const NOT_A_MANAGER: &str = "this node is not a swarm manager: ask a manager, or make this node one with \
                             \"swarmctl swarm init\", \"swarmctl swarm join\" or, on a manager, \"swarmctl \
                             node promote\"";

/// A manager that has not started after this time is unlikely to start soon.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of the manager on this node, as clients see it. [`RunningManager`](crate::running_manager::RunningManager)
/// runs the manager.
#[derive(Clone, Default)]
pub enum ManagerAvailability {
    /// The node is not a manager.
    #[default]
    Absent,
    Starting,
    /// The manager does not run, for this reason.
    Failed(String),
    /// The manager waits for the unlock key.
    Locked,
    Running(Routes, Audit),
}

impl ManagerAvailability {
    /// Returns the manager's services, and waits for them while it starts. The error says why they cannot be used.
    pub async fn routes(mut manager: watch::Receiver<Self>) -> Result<Routes, Status> {
        let settled = manager.wait_for(|manager| !matches!(manager, Self::Starting));
        let settled = tokio::time::timeout(START_TIMEOUT, settled).await;
        match settled.map(|manager| manager.map(|manager| manager.clone())) {
            Ok(Ok(Self::Running(routes, _))) => Ok(routes),
            Ok(Ok(Self::Absent)) => {
                Err(RefusalCause::NotAManager.attach_to(Status::failed_precondition(NOT_A_MANAGER)))
            }
            Ok(Ok(Self::Locked)) => Err(Error::Locked.into()),
            Ok(Ok(Self::Failed(reason))) => {
                Err(Status::unavailable(format!("the manager on this node does not run: {reason}")))
            }
            Ok(Ok(Self::Starting)) | Err(_) => {
                Err(Status::unavailable("the manager on this node is starting: try again in a moment"))
            }
            Ok(Err(_)) => Err(Status::unavailable("this daemon is stopping")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_wait_for_a_starting_manager_for_a_limited_time() {
        let (sender, manager) = watch::channel(ManagerAvailability::Starting);
        let refused = ManagerAvailability::routes(manager.clone()).await.unwrap_err();
        assert!(refused.message().contains("is starting"), "{refused}");
        let starts = async {
            tokio::time::sleep(START_TIMEOUT / 2).await;
            let (audit, _) = Audit::new(raft_store::Store::in_memory(), "node".into());
            sender.send_replace(ManagerAvailability::Running(Routes::default(), audit));
        };
        let (answer, ()) = tokio::join!(ManagerAvailability::routes(manager.clone()), starts);
        assert!(answer.is_ok());

        sender.send_replace(ManagerAvailability::Failed("the disk is full".into()));
        let refused = ManagerAvailability::routes(manager.clone()).await.unwrap_err();
        assert!(refused.message().ends_with("does not run: the disk is full"), "{refused}");
        sender.send_replace(ManagerAvailability::Absent);
        assert_eq!(
            ManagerAvailability::routes(manager).await.unwrap_err().code(),
            tonic::Code::FailedPrecondition
        );
    }
}
