//! Serves the clients' calls about standbys and the settings of volumes.

use std::time::{Duration, SystemTime};

use proto::capabilities::{Capabilities, Capability};
use proto::model::{HistoryPolicy, NodeId, Standby, VolumeName, VolumeSettings};
use proto::standby::{
    self as wire, GetSettingsRequest, ListRequest, ListResponse, Listed, PromoteRequest, PromoteResponse,
    UpdateSettingsRequest, UpdateSettingsResponse, standbys_server,
};
use proto::units::rounded_bytes;
use raft_store::{Store, Tables, Transaction, View};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::promotion::{self, Loss};
use super::{settings, status};
use crate::error::{self, Error};
use crate::features::copies::operations::describe::{node_name, volume_names};
use crate::features::copies::operations::link::Link;
use crate::features::copies::standbys::failover;
use crate::features::copies::state::side_copies::CopySet;
use crate::features::copies::state::standbys::groups::{self, Protected};
use crate::features::copies::state::standbys::{records, retention};
use crate::infra::caller;
use crate::rules::volumes::disks;

/// The time in which a source that seems ready must show its data.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Standbys {
    pub store: Store,
    pub link: Link,
}

#[compile_once::async_trait]
impl standbys_server::Standbys for Standbys {
    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let ListRequest { stack, more_stacks } = request.into_inner();
        let view = self.store.view();
        let now = self.store.clock().now();

        let is_selected = |group: &Protected| {
            let anchor = view.volumes().get(&group.anchor);
            let mut stacks = more_stacks.iter().chain([&stack]);
            stack.is_empty() || stacks.any(|stack| anchor.is_some_and(|volume| volume.is_owned_by(stack)))
        };
        let groups = groups::all(&view).into_iter().filter(is_selected);
        Ok(Response::new(ListResponse { standbys: groups.flat_map(|it| rows(&view, &it, now)).collect() }))
    }

    async fn get_settings(
        &self,
        request: Request<GetSettingsRequest>,
    ) -> Result<Response<wire::VolumeSettings>, Status> {
        let view = self.fresh_view().await?;
        let volume = view.volumes().get(&request.into_inner().volume.into());
        let unknown = VolumeSettings { is_excluded: Some(false), ..VolumeSettings::default() };
        Ok(Response::new((&volume.map_or(unknown, |volume| settings::of(volume))).into()))
    }

    async fn update_settings(
        &self,
        request: Request<UpdateSettingsRequest>,
    ) -> Result<Response<UpdateSettingsResponse>, Status> {
        let actor = caller::actor(&request);
        let knows_history =
            Capabilities::of_call(request.metadata()).is_some_and(|it| it.has(Capability::VolumeHistory));
        let request = request.into_inner();
        let name = VolumeName::from(request.volume);
        let mut wanted =
            VolumeSettings::try_from(request.settings.unwrap_or_default()).map_err(Error::from)?;

        // An earlier client sends the policy back without the settings that it does not know.
        if let Some(policy) =
            wanted.standby.as_mut().filter(|it| !knows_history && it.history == HistoryPolicy::default())
        {
            let stored =
                self.fresh_view().await?.volumes().get(&name).and_then(|volume| volume.standby.clone());
            policy.history = stored.unwrap_or_default().history;
        }

        let updated = self.store.update(&actor, |tx| settings::update(tx, &name, &wanted)).await;
        Ok(Response::new(UpdateSettingsResponse { warnings: updated.map_err(error::status)? }))
    }

    async fn promote(&self, request: Request<PromoteRequest>) -> Result<Response<PromoteResponse>, Status> {
        let actor = caller::actor(&request);
        let request = request.into_inner();
        let name = VolumeName::from(request.volume);

        let view = self.fresh_view().await?;
        let node = find_node(&view, &request.node)?;
        if let Some(id) = promotion::under_way(&view, &name) {
            promotion::check_joining(&view, &id, node)?;
            return Ok(Response::new(PromoteResponse { operation_id: id.to_string(), ..Default::default() }));
        }

        let now = self.store.clock().now();
        let group = promotion::group_of(&view, &name)?;
        let standby = promotion::candidate(&view, &group, node, now)?;
        let mut answer = PromoteResponse { node_id: standby.node.to_string(), ..Default::default() };

        let deletion = timeout(SOURCE_TIMEOUT, self.earlier_deletion(&view, &name, standby)).await;
        answer.advice = deletion.ok().flatten().unwrap_or_default();

        let mut loss = Loss::Refused;
        if let Some(trouble) = self.source_trouble(&view, &group, standby).await {
            answer.loss = describe_loss(&view, &group, standby, &trouble, now);
            if !request.accept_loss {
                return Ok(Response::new(answer));
            }
            loss = Loss::Accepted;
        }

        let start = |tx: &mut Transaction| promotion::start(tx, &name, Some(&standby.node), loss);
        answer.operation_id = self.store.update(&actor, start).await.map_err(error::status)?.to_string();
        Ok(Response::new(answer))
    }
}

impl Standbys {
    async fn fresh_view(&self) -> Result<View, Status> {
        self.store.linearize().await.map_err(|cause| error::status(cause.into()))?;
        Ok(self.store.view())
    }

    /// Completes a sentence about a source that cannot send its latest writes.
    async fn source_trouble(&self, view: &Tables, group: &Protected, standby: &Standby) -> Option<String> {
        if !records::is_ready(view, &group.source) {
            let current = view.volumes().get(&group.anchor)?.current.as_ref()?;
            return Some(disks::condition(view, current).into());
        }

        let answer = timeout(SOURCE_TIMEOUT, self.link.inspect(&group.source, &group.group.volumes)).await;
        let Ok(Ok(inspected)) = answer else { return Some("does not answer".into()) };

        if let Some((name, _)) =
            group.group.volumes.iter().zip(&inspected.volumes).find(|(_, live)| !live.exists)
        {
            return Some(format!("has lost the data of {name}"));
        }

        if let Ok(Some(loss)) = timeout(SOURCE_TIMEOUT, self.shrinkage(group, standby)).await {
            return Some(format!("{loss}; \"swarmctl volume move\" would take what is left instead"));
        }
        let error = promotion::failed_handover(view, standby)?;
        Some(format!("could not send its latest writes ({error}); \"swarmctl volume move\" tries that again"))
    }

    /// A promotion does not undo a deletion that has reached the standby.
    async fn earlier_deletion(&self, view: &Tables, name: &VolumeName, standby: &Standby) -> Option<String> {
        retention::of(view, standby)?;
        let copies =
            CopySet { id: standby.id.clone(), node: standby.node.clone(), volumes: vec![name.clone()] };
        let points = self.link.points(&copies).await.ok()?;

        let sizes = || points.iter().filter_map(|point| point.size_bytes);
        let (left, had) =
            sizes().next_back().zip(sizes().max()).filter(|(left, had)| has_shrunk(*left, *had))?;
        let [left, had] = [left, had].map(|bytes| rounded_bytes(bytes as f32));
        Some(format!(
            "The standby has only {left} of the {had} that {name} had earlier. To bring deleted data back, see \
             \"swarmctl volume history {name}\" and use \"swarmctl volume revert --to\"."
        ))
    }

    /// Someone who promotes after a large deletion most likely wants the standby's data, and not the latest writes.
    async fn shrinkage(&self, group: &Protected, standby: &Standby) -> Option<String> {
        let volumes = &group.group.volumes;
        let measured = tokio::try_join!(
            self.link.measure(&group.source, volumes),
            self.link.measure(&standby.node, volumes)
        );
        let (source, target) = measured.ok()?;

        let copies =
            target.side_copies.iter().filter_map(|state| Some((state.copy.as_ref()?, state.size_bytes)));
        copies.filter(|(copy, _)| copy.id == standby.id.as_str()).find_map(|(copy, size)| {
            let name = copy.volume_name();
            let live =
                source.volumes.iter().find(|live| live.name == name && has_shrunk(live.size_bytes, size))?;
            let [left, had] = [live.size_bytes, size].map(|bytes| rounded_bytes(bytes as f32));
            Some(format!("has lost the data of {name}, of which it has {left} and the standby {had}"))
        })
    }
}

fn has_shrunk(left_bytes: u64, earlier_bytes: u64) -> bool {
    earlier_bytes > 0 && left_bytes <= earlier_bytes / 2
}

/// A machine that has joined again leaves an entry with the same name behind.
fn find_node<'a>(view: &'a Tables, name: &str) -> Result<Option<&'a NodeId>, Error> {
    if name.is_empty() {
        return Ok(None);
    }

    let named = view.nodes().iter().filter(|node| groups::has_name(node, name)).map(|node| &node.id);
    named.max_by_key(|id| records::is_ready(view, id)).map(Some).ok_or_else(|| Error::not_found("node", name))
}

fn describe_loss(
    view: &Tables,
    group: &Protected,
    standby: &Standby,
    trouble: &str,
    now: SystemTime,
) -> String {
    let source = source_name(view, group);
    let node = node_name(view, &standby.node);
    let age = status::rounded(standby.age(now).unwrap_or_default());
    let volumes = volume_names(&group.group.volumes);

    let mut sentences = vec![
        format!("Node {source} {trouble}."),
        format!("The standby on {node} is {age} old, so all later writes to {volumes} are lost."),
    ];
    if standby.is_superseded {
        sentences.push("It also predates the last move, restore or revert.".into());
    }
    if standby.history.as_ref().is_some_and(|history| history.missing_bytes() > 0) {
        sentences.push(format!("Its history ends, since {node} has no room to keep it."));
    }
    sentences.push(format!("Whatever {source} still has is set aside, and not deleted."));
    sentences.join(" ")
}

/// The volume remembers the name of a node that was removed.
fn source_name<'a>(view: &'a Tables, group: &Protected) -> &'a str {
    let current = view.volumes().get(&group.anchor).and_then(|volume| volume.current.as_ref());
    current.map_or("", |copy| disks::hostname(view, copy))
}

fn rows(view: &Tables, group: &Protected, now: SystemTime) -> Vec<Listed> {
    let row = |state: status::State| Listed {
        volumes: group.volumes.iter().map(ToString::to_string).collect(),
        source: source_name(view, group).into(),
        interval: group.policy.interval.try_into().ok(),
        state: state.name().into(),
        reason: state.reason().into(),
        failover: failover::status::of(view, group, now).map_or_else(|| "manual".into(), |it| it.to_string()),
        ..Listed::default()
    };

    let present = group.standbys(view).into_iter().map(|standby| Listed {
        id: standby.id.to_string(),
        node: node_name(view, &standby.node),
        age: standby.age(now).and_then(|age| age.try_into().ok()),
        sent_bytes: standby.sent_bytes,
        history: standby.history.as_ref().and_then(|history| history.state.clone().ok()),
        ..row(status::of(view, group, standby, now))
    });
    present.chain(status::shortage(view, group, now).map(row)).collect()
}
