//! Serves the calls that plan, start, show and cancel an upgrade, and those about keys. `access` admits only admins.

use proto::account::audit_entry::Outcome;
use proto::capabilities::Capability;
use proto::model::{Meta, NodeId, Upgrade, UpgradeId};
use proto::upgrade::command::Kind;
use proto::upgrade::{
    Empty, GetResponse, KeyRequest, Keys, PlanRequest, PlanResponse, StartRequest, State, StepState, Timing,
    UploadRequest, upgrades_server,
};
use raft_store::{Store, Tables};
use release::Index;
use tonic::{Request, Response, Status};

use super::link::Link;
use super::{order, plan, trust};
use crate::error::{Error, status};
use crate::infra::audit::Audit;
use crate::infra::caller;
use crate::rules::capabilities;

pub struct Upgrades {
    pub store: Store,
    pub link: Link,
    pub audit: Audit,
}

impl Upgrades {
    async fn plan_for(&self, index: &Index) -> Result<PlanResponse, Error> {
        let members = self.store.membership().status().await;
        let view = self.store.view();
        check_idle(&view)?;
        plan::check_managers(&view, &members)?;

        let nodes = Vec::from_iter(view.nodes().iter().cloned());
        plan::plan(index, plan::observe(&self.link, nodes).await, &members)
    }

    /// Puts the obstacle into the first unfinished step. Storing it would need the quorum that may be missing.
    async fn explain_wait(&self, upgrade: &mut Upgrade) {
        let members = self.store.membership().status().await;
        let Some(obstacle) = order::obstacle(upgrade, &self.store.view(), &members) else { return };

        let unfinished = [StepState::Planned, StepState::Staged, StepState::Switching];
        if let Some(step) = upgrade.steps.iter_mut().find(|step| unfinished.contains(&step.state())) {
            step.reason = obstacle;
        }
    }
}

#[compile_once::async_trait]
impl upgrades_server::Upgrades for Upgrades {
    async fn plan(&self, request: Request<PlanRequest>) -> Result<Response<PlanResponse>, Status> {
        let PlanRequest { index, signature } = request.get_ref();
        trust::check(&self.store.view(), index, signature)?;
        Ok(Response::new(self.plan_for(&parse(index)?).await?))
    }

    async fn upload(&self, request: Request<UploadRequest>) -> Result<Response<Empty>, Status> {
        let mut attempt = self.audit.attempt(request.extensions(), "swarm upgrade upload");
        let UploadRequest { node_id, piece } = request.into_inner();
        let piece = piece.unwrap_or_default();

        let id = NodeId::from(node_id);
        let node = self.store.view().node(&id).cloned().ok_or_else(|| Error::not_found("node", &id))?;
        check_idle(&self.store.view())?;

        // A file gets one entry in the audit log, however many pieces it has.
        let is_first = piece.offset == 0;
        let written = self.link.call(&id, Kind::Write(piece)).await;
        written.map_err(|error| Error::Precondition(format!("node {}: {error}", node.name())))?;
        if is_first {
            attempt.target = node.name().into();
            self.audit.record(&attempt, Outcome::Done, "");
        }
        Ok(Response::new(Empty {}))
    }

    async fn start(&self, request: Request<StartRequest>) -> Result<Response<Empty>, Status> {
        let actor = caller::actor(&request);
        let StartRequest { index: index_text, timing, signature } = request.get_ref();
        let index = parse(index_text)?;
        let timing = check_timing(timing.unwrap_or_default())?;
        let upgrade = new_upgrade(&index, index_text, timing, self.plan_for(&index).await?)?;

        let started = self.store.update(&actor, |tx| {
            capabilities::check(tx, Capability::Upgrades)?;
            check_idle(tx)?;
            let signature = trust::check(tx, index_text, signature)?;

            if let Some(last) = tx.upgrade().cloned() {
                tx.remove(&last.id);
            }
            tx.create(Upgrade { signature, ..upgrade.clone() });
            Ok(Empty {})
        });
        started.await.map(Response::new).map_err(status)
    }

    async fn get(&self, _: Request<Empty>) -> Result<Response<GetResponse>, Status> {
        let mut upgrade = self.store.view().upgrade().map(|it| Upgrade::clone(it));
        if let Some(active) = upgrade.as_mut().filter(|it| it.is_active()) {
            self.explain_wait(active).await;
        }
        Ok(Response::new(GetResponse { upgrade: upgrade.as_ref().map(Into::into) }))
    }

    async fn cancel(&self, request: Request<Empty>) -> Result<Response<Empty>, Status> {
        let actor = caller::actor(&request);
        let cancelled = self.store.update(&actor, |tx| {
            let open = tx.upgrade().filter(|it| it.is_active() || it.state == State::Stopped);
            let open = open.ok_or_else(|| Error::Precondition("no upgrade is running or stopped".into()))?;

            tx.update(Upgrade { state: State::Cancelling, ..Upgrade::clone(open) });
            Ok(Empty {})
        });
        cancelled.await.map(Response::new).map_err(status)
    }

    async fn list_keys(&self, _: Request<Empty>) -> Result<Response<Keys>, Status> {
        // A manager that lags behind may still list a removed key.
        self.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(Keys { keys: trust::keys(&self.store.view()) }))
    }

    async fn add_key(&self, request: Request<KeyRequest>) -> Result<Response<Empty>, Status> {
        let actor = caller::actor(&request);
        self.store.update(&actor, |tx| trust::add(tx, &request.get_ref().key)).await.map_err(status)?;
        Ok(Response::new(Empty {}))
    }

    async fn remove_key(&self, request: Request<KeyRequest>) -> Result<Response<Empty>, Status> {
        let actor = caller::actor(&request);
        self.store.update(&actor, |tx| trust::remove(tx, &request.get_ref().key)).await.map_err(status)?;
        Ok(Response::new(Empty {}))
    }
}

fn parse(index: &str) -> Result<Index, Error> {
    index
        .parse::<Index>()
        .map_err(|error| Error::Refused { field: "index".into(), reason: error.to_string() })
}

fn check_timing(timing: Timing) -> Result<Timing, Error> {
    for (field, seconds) in [("timeout", timing.timeout_seconds), ("monitor", timing.monitor_seconds)] {
        if !Timing::SECONDS.contains(&seconds) {
            return Err(Error::invalid(field, format!("{seconds}s"), "1s to 1h is needed"));
        }
    }
    Ok(timing)
}

fn check_idle(view: &Tables) -> Result<(), Error> {
    let Some(active) = view.upgrade().filter(|upgrade| upgrade.is_active()) else { return Ok(()) };
    Err(Error::Precondition(format!(
        "an upgrade to {} is running: wait for it, or run \"swarmctl swarm upgrade --cancel\"",
        active.version
    )))
}

fn new_upgrade(
    index: &Index,
    index_text: &str,
    timing: Timing,
    plan: PlanResponse,
) -> Result<Upgrade, Error> {
    if let Some(source) = plan.sources.iter().find(|source| source.needs_upload) {
        let name = source.name();
        return Err(Error::Precondition(format!(
            "no node has an intact copy of {name}: run the command again"
        )));
    }

    Ok(Upgrade {
        id: UpgradeId::from_random(rand::random()),
        meta: Meta::default(),
        version: index.version().to_string(),
        index: index_text.into(),
        signature: String::new(),
        timing,
        sources: plan.sources,
        steps: plan.steps,
        state: State::Running,
        error: String::new(),
    })
}
