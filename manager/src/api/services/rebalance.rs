//! Starts to spread the tasks of a service evenly again, or only says which would move. The orchestrator moves them.

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{Mode, RebalanceStatus, Service, ServiceId};
use proto::wire::{RebalanceServiceRequest, RebalanceServiceResponse, rebalance_service_response};
use raft_store::{Tables, Transaction};
use tonic::Status;

use crate::api::Control;
use crate::api::legacy::Client;
use crate::error::{Error, status};
use crate::rules::capabilities;
use crate::rules::placement::moves::{self, Move};
use crate::rules::tasks::at_most_one;
use crate::rules::tasks::update_state::is_updating;

pub(in crate::api) async fn rebalance(
    api: &Control,
    client: Client,
    request: RebalanceServiceRequest,
) -> Result<RebalanceServiceResponse, Status> {
    let id = ServiceId::from(request.service_id);
    let moves = api.store.update(&api.actor, |tx| start(tx, &id, request.dry_run)).await.map_err(status)?;
    let service = api.store.view().service(&id).map(|service| client.service(service));
    Ok(RebalanceServiceResponse { moves, service })
}

/// A rebalance that is under way goes on, and the answer has the moves that it has not begun.
fn start(
    tx: &mut Transaction,
    id: &ServiceId,
    dry_run: bool,
) -> Result<Vec<rebalance_service_response::Move>, Error> {
    let service = Arc::clone(tx.service(id).ok_or_else(|| Error::not_found("service", id))?);
    check(tx, &service)?;
    let now = tx.now();
    let under_way = service.rebalance_status.as_ref().filter(|status| status.completed_at.is_none());
    let started_at = under_way.map_or(now, |status| status.started_at);
    let moves: Vec<_> =
        moves::plan(tx, &service, started_at, now, usize::MAX).into_iter().map(to_wire).collect();
    if !dry_run && !moves.is_empty() && under_way.is_none() {
        let status = RebalanceStatus::new(started_at, None);
        tx.update(Service { rebalance_status: Some(Box::new(status)), ..Service::clone(&service) });
    }
    Ok(moves)
}

fn check(tables: &Tables, service: &Service) -> Result<(), Error> {
    let reason = if !matches!(service.spec.mode, Mode::Replicated { .. }) {
        format!(
            "its mode is {}, and only the tasks of a replicated service can move",
            service.spec.mode.name()
        )
    } else if at_most_one::applies(tables, service) {
        "it runs at most one task in a slot, and a move starts the new task first".into()
    } else if is_updating(tables, service) {
        "an update of it is under way or paused: wait for its end, or roll it back".into()
    } else if let Some(reason) = capabilities::obstacle(tables, Capability::Rebalancing) {
        reason
    } else {
        return Ok(());
    };
    Err(Error::Precondition(format!("service {:?} cannot be rebalanced: {reason}", service.name())))
}

fn to_wire(Move { task, to }: Move<'_>) -> rebalance_service_response::Move {
    rebalance_service_response::Move {
        task_id: task.id.to_string(),
        slot: task.slot.0,
        from_node_id: task.node.as_ref().map(ToString::to_string).unwrap_or_default(),
        to_node_id: to.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use proto::model::{Task, TaskState};
    use raft_store::{Actor, Store, UpdateError};

    use super::*;
    use crate::fixtures::{in_state, node, put, service, service_id, store, task};

    /// A swarm of three nodes, and a service whose four tasks run on the first.
    async fn uneven(change: impl Fn(&mut Service)) -> Store {
        let store = store().await;
        put(&store, [1, 2, 3].map(node)).await;
        let mut web = service(1, &[]);
        let tasks: [Task; 4] =
            [1, 2, 3, 4].map(|slot| in_state(task(slot, &web, 1, &[]), TaskState::Running));
        change(&mut web);
        put(&store, [web]).await;
        put(&store, tasks).await;
        store
    }

    async fn call(store: &Store, dry_run: bool) -> Result<Vec<(u64, String)>, UpdateError<Error>> {
        let moves = store.update(&Actor::System, |tx| start(tx, &service_id(1), dry_run)).await?;
        Ok(moves.into_iter().map(|planned| (planned.slot, planned.to_node_id)).collect())
    }

    #[tokio::test]
    async fn a_dry_run_names_the_moves_and_starts_none() {
        let store = uneven(|_| {}).await;
        let status = || store.view().service(&service_id(1)).unwrap().rebalance_status.clone();
        let expected = vec![(4, "node2".to_owned()), (3, "node3".to_owned())];
        assert_eq!((call(&store, true).await.unwrap(), status()), (expected.clone(), None));
        assert_eq!(call(&store, false).await.unwrap(), expected);
        let started = status().unwrap();
        call(&store, false).await.unwrap();
        assert_eq!(status(), Some(started), "a second request joins the first");
    }

    #[tokio::test]
    async fn other_modes_and_updates_are_refused() {
        let store = uneven(|web| Arc::make_mut(&mut web.spec).mode = Mode::Global).await;
        assert!(call(&store, true).await.unwrap_err().to_string().contains("its mode is global"));
        let store = uneven(|web| {
            Arc::make_mut(&mut Arc::make_mut(&mut web.spec).task).force_update += 1;
            web.spec_version += 1;
        })
        .await;
        assert!(call(&store, false).await.unwrap_err().to_string().contains("an update of it is under way"));
    }
}
