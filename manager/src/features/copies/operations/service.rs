//! Serves the clients' calls about operations. Any manager can: it only writes to the store, and the leader
//! takes it from there.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::capabilities::Capability;
use proto::convert::duration;
use proto::model::{
    CopyId, CopyPurpose, NodeId, OperationId, OperationState, Volume, VolumeName, VolumeOperation,
};
use proto::operation::history_request::Until;
use proto::operation::revert_into_request::Moment as Wanted;
use proto::operation::{
    Activity, CancelRequest, DrainRequest, Empty, HistoryRequest, HistoryResponse, ListRequest, ListResponse,
    Listed, Moment, MoveOptions, MoveRequest, RemoveCopyRequest, RevertIntoRequest, RevertRequest, Started,
    operations_server,
};
use proto::volume::Question;
use raft_store::{Store, Tables, Transaction, View};
use tonic::{Request, Response, Status};

use super::activity::Activities;
use super::link::Link;
use super::moments::{self, Moments};
use super::{describe, drain, extracting, lifecycle, moving, preflight, reverting, room};
use crate::error::{Error, enumerate, status};
use crate::features::copies::inventory;
use crate::features::copies::inventory::survey::Questions;
use crate::features::copies::inventory::surveyor::Surveyor;
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::{choice, destination};
use crate::infra::caller;
use crate::infra::managers::Connections;
use crate::rules::{capabilities, timeline};

pub struct Operations {
    pub store: Store,
    pub link: Link,
    pub surveyor: Surveyor,
    pub activities: Activities,
    pub connections: Connections,
}

#[compile_once::async_trait]
impl operations_server::Operations for Operations {
    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let mut report = None;
        if self.store.view().volume_operations().has_unfinished() {
            report = self.activities.of_leader(&self.store, &self.connections).await;
        }
        let mut activities = report.unwrap_or_default().activities;

        let view = self.store.view();
        let now = self.store.clock().now();
        let listed = select(&view, request.get_ref()).into_iter().map(|operation| {
            let idle = || Activity { step: describe::idle_step(&view, operation, now), progress: None };
            let activity = activities.remove(operation.id.as_str());
            Listed {
                operation: Some(operation.into()),
                activity: (!operation.state.has_ended()).then(|| activity.unwrap_or_else(idle)),
                title: describe::title(&view, operation),
            }
        });
        Ok(Response::new(ListResponse { operations: listed.collect() }))
    }

    async fn cancel(&self, request: Request<CancelRequest>) -> Result<Response<Empty>, Status> {
        let actor = caller::actor(&request);
        let id = OperationId::from(request.into_inner().id);
        let cancelling = |tx: &mut Transaction| {
            cancel(tx, &id)?;
            Ok(tx.volume_operations().get(&id).map(|operation| operation.state))
        };

        if self.store.update(&actor, cancelling).await.map_err(status)? == Some(OperationState::Done) {
            return Err(Status::failed_precondition(
                "the operation has already replaced the data, and now no longer waits for its services; \
                 \"swarmctl volume revert\" returns to the previous data",
            ));
        }
        Ok(Response::new(Empty {}))
    }

    async fn move_volume(&self, request: Request<MoveRequest>) -> Result<Response<Started>, Status> {
        let actor = caller::actor(&request);
        let request = request.into_inner();
        let options = options_in(request.options)?;
        let to = NodeId::from(request.node_id);
        let name = VolumeName::from(request.volume);

        let view = self.fresh_view().await?;
        let group = group::of_volume(&view, &name)?;
        choice::check_made(&view, &group.volumes)?;
        if moving::under_way(&view, &group, Some(&to)).is_none() {
            if group.node != to {
                self.check_move(&view, &group, &to).await?;
            } else if view.volume_operations().by_volume(&name).next().is_none() {
                let note = format!("{name} is already on {}.", describe::node_name(&view, &to));
                return Ok(started(&[], vec![note]));
            }
        }

        let start = |tx: &mut Transaction| {
            let group = group::of_volume(tx, &name)?;
            moving::start_with(tx, &group, Some(&to), options)
        };
        let id = self.store.update(&actor, start).await.map_err(status)?;
        Ok(started(&[id], notes(&view, &group)))
    }

    async fn drain(&self, request: Request<DrainRequest>) -> Result<Response<Started>, Status> {
        let actor = caller::actor(&request);
        let request = request.into_inner();
        let options = options_in(request.options)?;
        let node = NodeId::from(request.node_id);

        let view = self.fresh_view().await?;
        let survey = self.surveyor.ask(&view, &inventory::questions()).await;
        let order = drain::Order { node: &node, survey: &survey, options, force: request.force };
        let drain = self.store.update(&actor, |tx| order.start(tx)).await.map_err(status)?;

        for left_out in &drain.left_out {
            tracing::info!(%node, "a drain leaves data out: {left_out}");
        }
        Ok(started(&drain.operations, drain.left_out))
    }

    async fn history(&self, request: Request<HistoryRequest>) -> Result<Response<HistoryResponse>, Status> {
        let request = request.into_inner();
        let name = VolumeName::from(request.volume);

        let view = self.fresh_view().await?;
        let volume = view.volumes().get(&name).ok_or_else(|| Error::not_found("volume", &name))?;
        let now = timeline::date(&view, self.store.clock().now());
        let until = request.until.map(|until| time_of(until, now)).transpose()?;

        let moments = Moments::of_copies(&self.link, &view, volume).await;
        Ok(Response::new(match until {
            Some(time) => moments.choose(&self.link, &view, &name, time).await?,
            None => moments.into_listing(&self.link, &view, volume).await,
        }))
    }

    async fn revert(&self, request: Request<RevertRequest>) -> Result<Response<Started>, Status> {
        let actor = caller::actor(&request);
        let request = request.into_inner();
        let keep = duration("keep", request.keep).map_err(Error::from)?;
        let name = VolumeName::from(request.volume);
        let copy = CopyId::from(request.copy_id);

        let view = self.fresh_view().await?;
        check_complete(&view, &name, &copy)?;

        let copies = moments::select(&self.link, &view, &name, &copy, request.point).await?.copies;
        let point = NonZeroU64::new(request.point);
        let options = reverting::Options { point, keep, consume: request.consume };
        let start = |tx: &mut Transaction| reverting::start_with(tx, copies.clone(), options);

        // The user is asked about the room only for a revert that could otherwise start.
        start(&mut self.trial(&view))?;
        if !options.consume
            && let Err(shortage) = room::check(&self.link, &view, std::slice::from_ref(&copies)).await
        {
            let has_choice = reverting::is_consumable(&view, &copies, point);
            return Err(if has_choice { shortage.question() } else { shortage.refusal() });
        }

        let id = self.store.update(&actor, start).await.map_err(status)?;
        Ok(started(&[id], Vec::new()))
    }

    async fn revert_into(&self, request: Request<RevertIntoRequest>) -> Result<Response<Started>, Status> {
        let actor = caller::actor(&request);
        let view = self.fresh_view().await?;
        let (order, notes) = Box::pin(self.plan_extraction(&view, request.into_inner())).await?;

        // Nodes are asked only if the caller may have that name.
        let mut trial = self.trial(&view);
        extracting::start(&mut trial, &order)?;
        actor.review(&mut trial).map_err(Error::Denied)?;
        drop(trial);
        Box::pin(self.check_extraction(&view, &order)).await?;

        let id = self.store.update(&actor, |tx| extracting::start(tx, &order)).await.map_err(status)?;
        Ok(started(&[id], notes))
    }

    async fn remove_copy(&self, request: Request<RemoveCopyRequest>) -> Result<Response<Empty>, Status> {
        let actor = caller::actor(&request);
        let request = request.into_inner();
        let name = VolumeName::from(request.volume);
        let copy = CopyId::from(request.copy_id);

        self.store.update(&actor, |tx| remove_copy(tx, &name, &copy)).await.map_err(status)?;
        tracing::info!(volume = %name, %copy, "a user has discarded a copy");
        Ok(Response::new(Empty {}))
    }
}

impl Operations {
    async fn fresh_view(&self) -> Result<View, Status> {
        self.store.linearize().await.map_err(|error| status(error.into()))?;
        let view = self.store.view();
        capabilities::check(&view, Capability::VolumeCopies)?;
        Ok(view)
    }

    fn trial(&self, view: &View) -> Transaction {
        Transaction::trial_on(view.clone(), self.store.clock().now())
    }

    /// Returns the order, and sentences about it.
    async fn plan_extraction(
        &self,
        view: &Tables,
        request: RevertIntoRequest,
    ) -> Result<(extracting::Order, Vec<String>), Error> {
        let source = VolumeName::from(request.volume);
        let into = VolumeName::from(request.into);
        let volume = view.volumes().get(&source).ok_or_else(|| Error::not_found("volume", &source))?;
        extracting::check_name(view, &into)?;

        let (moment, mut notes) = match request.moment {
            Some(Wanted::At(time)) => self.moment_up_to(view, volume, Until::At(time)).await?,
            Some(Wanted::Ago(ago)) => self.moment_up_to(view, volume, Until::Ago(ago)).await?,
            Some(Wanted::CopyId(id)) => (moments::latest_of(view, volume, &id.into())?, Vec::new()),
            None => return Err(Error::invalid("moment", "", "name a copy or a time")),
        };

        let copy = CopyId::from(moment.id.as_str());
        check_complete(view, &source, &copy)?;
        let group = moments::select(&self.link, view, &source, &copy, moment.point).await?.copies;

        let order = extracting::Order { source, copy, point: NonZeroU64::new(moment.point), into };
        notes.extend(order.describe(view, &moment, &group.volumes));
        Ok((order, notes))
    }

    async fn moment_up_to(
        &self,
        view: &Tables,
        volume: &Volume,
        until: Until,
    ) -> Result<(Moment, Vec<String>), Error> {
        let time = time_of(until, timeline::date(view, self.store.clock().now()))?;
        Moments::of_copies(&self.link, view, volume).await.up_to(&volume.id, time)
    }

    async fn check_extraction(&self, view: &Tables, order: &extracting::Order) -> Result<(), Status> {
        let mut questions = Questions::default();
        questions.about_volume_everywhere(&order.into, Question::default());
        extracting::check_survey(view, &self.surveyor.ask(view, &questions).await, &order.into)?;

        // The room beside a host path says nothing about the directory of volumes.
        if view.volumes().get(&order.source).is_some_and(|volume| volume.kind.host_path().is_some()) {
            return Ok(());
        }
        let chosen = extracting::source_copy(view, &order.source, &order.copy)?;
        room::check(&self.link, view, &[chosen]).await.map_err(room::Shortage::refusal)
    }

    async fn check_move(&self, view: &Tables, group: &Group, to: &NodeId) -> Result<(), Status> {
        let node = view.node(to).ok_or_else(|| Error::not_found("node", to))?;
        destination::check(view, group, node, self.store.clock().now())?;
        preflight::check_services(view, group)?;

        let (source, target) = tokio::try_join!(
            self.link.measure(&group.node, &group.volumes),
            self.link.inspect(to, &group.volumes)
        )?;
        // Tasks may have started meanwhile. But the older view still knows the data that was being retired.
        preflight::check_source(&self.store.view(), &group.node, &source)?;
        Ok(preflight::check_target(view, group, to, &source, &target)?)
    }
}

fn select<'a>(view: &'a Tables, request: &ListRequest) -> Vec<&'a VolumeOperation> {
    let stacks = || request.more_stacks.iter().chain([&request.stack]);
    let is_in_stacks = |operation: &VolumeOperation| {
        operation.stack.as_ref().is_some_and(|own| stacks().any(|stack| stack == own.as_str()))
    };
    let is_wanted = |operation: &VolumeOperation| match &request.ids[..] {
        [] => request.all || !operation.state.has_ended(),
        ids => ids.iter().any(|id| id == operation.id.as_str()),
    };

    let mut operations = Vec::from_iter(view.volume_operations().iter().map(Arc::as_ref));
    operations
        .retain(|operation| is_wanted(operation) && (request.stack.is_empty() || is_in_stacks(operation)));
    operations.sort_by_key(|operation| operation.meta.created_at);
    operations
}

fn options_in(options: Option<MoveOptions>) -> Result<moving::Options, Error> {
    let MoveOptions { keep, bytes_per_second } = options.unwrap_or_default();
    Ok(moving::Options { keep: duration("options.keep", keep)?, bytes_per_second })
}

/// Allows for the listed times, which are rounded up to a second.
fn time_of(until: Until, now: SystemTime) -> Result<SystemTime, Error> {
    let time = match until {
        Until::At(at) => SystemTime::try_from(at).ok(),
        Until::Ago(ago) => now.checked_sub(duration("ago", Some(ago))?.unwrap_or_default()),
    };
    let time = time.filter(|time| (SystemTime::UNIX_EPOCH..=now + Duration::from_secs(1)).contains(time));

    time.ok_or_else(|| {
        let now = humantime::format_rfc3339_seconds(now);
        Error::Precondition(format!(
            "the time must lie in the past: it is {now} now, and a time without a zone is in UTC"
        ))
    })
}

fn started(ids: &[OperationId], notes: Vec<String>) -> Response<Started> {
    Response::new(Started { operation_ids: ids.iter().map(ToString::to_string).collect(), notes })
}

fn notes(view: &Tables, group: &Group) -> Vec<String> {
    let services =
        Vec::from_iter(group.services.iter().filter_map(|id| Some(view.service(id)?.name().to_owned())));

    let mut notes = Vec::new();
    if group.volumes.len() > 1 {
        notes.push(format!("These volumes move together: {}.", describe::volume_names(&group.volumes)));
    }
    if !services.is_empty() {
        notes.push(format!(
            "Tasks of {} will stop briefly, and then follow their data.",
            enumerate(&services)
        ));
    }
    notes
}

pub(super) fn cancel(tx: &mut Transaction, id: &OperationId) -> Result<(), Error> {
    let operation =
        tx.volume_operations().get(id).cloned().ok_or_else(|| Error::not_found("operation", id))?;
    let obstacle = match (operation.state, operation.drained_node()) {
        (OperationState::Done | OperationState::Failed, _) => "it has ended".to_owned(),
        (OperationState::Switching, _) => {
            "its node may have swapped the data already; \"swarmctl volume revert\" can undo that afterwards"
                .into()
        }
        (OperationState::Queued | OperationState::Running, Some(node)) => format!(
            "its tasks would have to leave their data behind; end the drain with \"swarmctl node update \
             --availability active {}\"",
            describe::node_name(tx, node)
        ),
        _ => {
            lifecycle::cancel(tx, &operation, "a user has cancelled it");
            return Ok(());
        }
    };
    Err(Error::Precondition(format!("cannot cancel the {}: {obstacle}", describe::title(tx, &operation))))
}

fn check_complete(view: &Tables, name: &VolumeName, id: &CopyId) -> Result<(), Error> {
    let purpose = purpose_of(view, name, id)?;
    if !purpose.is_kept() && purpose != CopyPurpose::Standby {
        return Err(Error::invalid("copy", id, format!("{purpose} copies may be incomplete")));
    }
    Ok(())
}

fn purpose_of(view: &Tables, name: &VolumeName, id: &CopyId) -> Result<CopyPurpose, Error> {
    let copy = view.volumes().get(name).and_then(|volume| volume.side_copy(id));
    copy.map(|copy| copy.purpose).ok_or_else(|| Error::not_found("copy", id))
}

fn remove_copy(tx: &mut Transaction, name: &VolumeName, id: &CopyId) -> Result<(), Error> {
    if purpose_of(tx, name, id)? == CopyPurpose::Standby {
        return Err(Error::Precondition(format!(
            "copy {id} is a standby: end it with \"swarmctl volume update --standby 0 {name}\""
        )));
    }
    lifecycle::check_idle(tx, name)?;

    // The caller's rights were checked only for the stack of this volume.
    let mut copies = reverting::made_with(tx, name, id)?;
    let owner = |name: &VolumeName| tx.volumes().get(name).and_then(|volume| volume.owner.clone());
    copies.volumes.retain(|other| owner(other) == owner(name));
    copies.discard(tx);
    Ok(())
}
