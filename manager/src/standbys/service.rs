//! Serves the clients' calls about standbys and the settings of volumes.

use std::time::{Duration, SystemTime};

use proto::model::{NodeId, Standby, VolumeName, VolumeSettings};
use proto::standby::{
    self as wire, GetSettingsRequest, ListRequest, ListResponse, Listed, PromoteRequest, PromoteResponse,
    UpdateSettingsRequest, UpdateSettingsResponse, standbys_server,
};
use raft_store::{Store, Tables, Transaction, View};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::groups::{self, Protected};
use super::promotion::{self, Loss};
use super::{records, settings, status};
use crate::error::{self, Error};
use crate::failover;
use crate::security::access::caller;
use crate::volumes::disks;
use crate::volumes::operations::describe::{node_name, volume_names};
use crate::volumes::operations::link::Link;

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
        Ok(Response::new(volume.map(|volume| (&settings::of(volume)).into()).unwrap_or_default()))
    }

    async fn update_settings(
        &self,
        request: Request<UpdateSettingsRequest>,
    ) -> Result<Response<UpdateSettingsResponse>, Status> {
        let actor = caller::actor(&request);
        let request = request.into_inner();
        let name = VolumeName::from(request.volume);
        let wanted = VolumeSettings::try_from(request.settings.unwrap_or_default()).map_err(Error::from)?;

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

        let mut volumes = group.volumes.iter().zip(&inspected.volumes);
        match volumes
            .find(|(name, live)| !live.exists || (live.is_empty && standby.filled_volumes.contains(name)))
        {
            Some((name, _)) => Some(format!("has lost the data of {name}")),
            None if records::has_seen_loss(standby) => Some("has lost the data that the standby has".into()),
            None => promotion::failed_handover(view, standby).map(|error| {
                format!(
                    "could not send its latest writes ({error}); \"swarmctl volume move\" tries that again"
                )
            }),
        }
    }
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
        ..row(status::of(view, group, standby, now))
    });
    present.chain(status::shortage(view, group, now).map(row)).collect()
}
