//! Sends the commands of copies to nodes, and reads their answers. It writes nothing to the store.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use proto::copy::command::Kind;
use proto::copy::copy_group::Mode;
use proto::copy::{
    Command, Copied, CopyGroup, Event, HistoryState, Inspect, Inspected, ListPoints, Point, Pull, Receive,
    Rewind, SetAside, SideCopyRef, Span, Thin, VolumeRef, event, outcome,
};
use proto::model::{
    CopyId, CopyPurpose, FILES_IMAGE_LABEL, HistoryPolicy, Node, NodeId, NodeState, Service, ServiceId,
    VolumeName,
};
use proto::printable::abridged_to;
use proto::wire::container_spec::PullOptions;
use raft_store::{Store, Tables};
use tokio::time::timeout;
use tonic::{Code, Status};

use super::activity::Reporter;
use super::describe::{node_name, volume_names};
use super::failure::Failure;
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::features::copies::state::standbys::retention;
use crate::infra::nodes::grants;
use crate::infra::store_wait::until_found;

/// Limits a node's text before it is stored.
const MAX_ERROR_BYTES: usize = 1500;

/// When one end of a copy reports a broken stream, the other end has this long to report the cause.
const CAUSE_TIMEOUT: Duration = Duration::from_millis(500);

type Events = BoxStream<'static, Result<Event, Status>>;
type Answer = Result<Option<outcome::Kind>, Failure>;

/// Delivers one command. Tests replace it.
#[compile_once::async_trait]
pub trait Transport: Send + Sync {
    async fn command(&self, node: &NodeId, command: &Command) -> Result<Events, Status>;
}

#[derive(Clone)]
pub struct Link {
    store: Store,
    transport: Arc<dyn Transport>,
    reporter: Option<Arc<Reporter>>,
}

impl Link {
    pub fn new(store: Store, transport: Arc<dyn Transport>) -> Self {
        Self { store, transport, reporter: None }
    }

    pub(crate) fn reporting_to(&self, reporter: Arc<Reporter>) -> Self {
        Self { reporter: Some(reporter), ..self.clone() }
    }

    /// Fails as soon as the node is down, without waiting for the tunnel to notice.
    pub async fn call(&self, node: &NodeId, kind: Kind) -> Answer {
        tokio::select! {
            biased;
            lost = until_found(&self.store, |view| reachable(view, node).err()) => Err(lost),
            answer = Box::pin(self.exchange(node, kind)) => answer,
        }
    }

    async fn exchange(&self, node: &NodeId, kind: Kind) -> Answer {
        // The sender of a copy knows more about its progress than the receiver.
        let reporter = self.reporter.as_ref().filter(|_| !matches!(kind, Kind::Receive(_)));
        let name = node_name(&self.store.view(), node);

        let mut events = self.transport.command(node, &Command { kind: Some(kind) }).await.map_err(broken)?;
        while let Some(event) = events.next().await {
            match (event.map_err(broken)?.kind, reporter) {
                (Some(event::Kind::Outcome(outcome)), _) => return Ok(outcome.kind),
                (Some(event::Kind::Failure(failure)), _) => return Err(reported(&name, &failure)),
                (Some(event::Kind::Progress(progress)), Some(reporter)) => reporter.show(progress),
                (Some(event::Kind::Progress(_)) | None, _) => {}
            }
        }
        Err(Failure::Transient(format!("the daemon of node {name} has stopped")))
    }

    pub async fn inspect(&self, node: &NodeId, volumes: &[VolumeName]) -> Result<Inspected, Failure> {
        self.inspect_with(node, self.inspection(volumes)).await
    }

    /// Like [`inspect`](Self::inspect), with sizes. The node walks all files.
    pub async fn measure(&self, node: &NodeId, volumes: &[VolumeName]) -> Result<Inspected, Failure> {
        self.inspect_with(node, Inspect { measure: true, ..self.inspection(volumes) }).await
    }

    pub async fn inspect_with(&self, node: &NodeId, command: Inspect) -> Result<Inspected, Failure> {
        match self.call(node, Kind::Inspect(command)).await? {
            Some(outcome::Kind::Inspected(inspected)) => Ok(inspected),
            _ => Err(self.unexpected(node)),
        }
    }

    fn inspection(&self, volumes: &[VolumeName]) -> Inspect {
        let view = self.store.view();
        let reference = |name: &VolumeName| match view.volumes().get(name) {
            Some(volume) => VolumeRef::from(&**volume),
            None => VolumeRef { name: name.to_string(), host_path: String::new() },
        };
        Inspect { volumes: volumes.iter().map(reference).collect(), ..Inspect::default() }
    }

    /// The generation that all the copies have.
    pub async fn generation(&self, copies: &CopySet) -> Result<u64, Failure> {
        let inspected = self.inspect(&copies.node, &copies.volumes).await?;
        let view = self.store.view();
        let generation_of = |name: &VolumeName| {
            let is_wanted =
                |copy: &SideCopyRef| copy.id == copies.id.as_str() && copy.volume_name() == name.as_str();
            let state = inspected.side_copies.iter().find(|state| state.copy.as_ref().is_some_and(is_wanted));
            // An earlier attempt may have activated the copy, and can repeat that.
            let activated = || view.volumes().get(name)?.side_copy(&copies.id).filter(|it| it.may_be_live());
            state.map(|state| state.generation).or_else(|| Some(activated()?.generation))
        };

        let mut generations = Vec::from_iter(copies.volumes.iter().map(generation_of));
        generations.dedup();
        match generations[..] {
            [Some(generation @ 1..)] => Ok(generation),
            _ => Err(Failure::Permanent(format!(
                "the copy {} of {} on node {} is missing or incomplete",
                copies.id,
                volume_names(&copies.volumes),
                node_name(&view, &copies.node)
            ))),
        }
    }

    /// Brings the copies up to date, with the settings of their volumes.
    pub async fn copy(&self, source: &NodeId, copies: &CopySet, mode: Mode) -> Result<Copied, Failure> {
        self.copy_with(source, copies, self.copy_command(copies, mode)?).await
    }

    /// The command that [`copy`](Self::copy) sends, for callers that change it.
    pub fn copy_command(&self, copies: &CopySet, mode: Mode) -> Result<CopyGroup, Failure> {
        let view = self.store.view();
        if copies.records(&view).count() < copies.volumes.len() {
            return Err(Failure::Permanent(format!(
                "the copy of {} was removed",
                volume_names(&copies.volumes)
            )));
        }

        let options =
            (mode == Mode::Frozen).then(|| side_copies::options(&view, &copies.volumes)).transpose()?;
        Ok(CopyGroup {
            copies: copies.refs(&view),
            mode: mode.into(),
            options: options.as_ref().map(Into::into),
            bytes_per_second: side_copies::bytes_per_second(&view, &copies.volumes),
            ..CopyGroup::default()
        })
    }

    pub async fn copy_with(
        &self,
        source: &NodeId,
        copies: &CopySet,
        command: CopyGroup,
    ) -> Result<Copied, Failure> {
        let outcome = if *source == copies.node {
            self.call(source, Kind::Copy(command)).await?
        } else {
            Box::pin(self.copy_between(source, copies, command)).await?
        };

        match outcome {
            Some(outcome::Kind::Copied(copied)) => Ok(copied),
            _ => Err(self.unexpected(source)),
        }
    }

    async fn copy_between(&self, source: &NodeId, copies: &CopySet, command: CopyGroup) -> Answer {
        let view = self.store.view();
        let (to_send, to_receive) =
            grants::pair(&view, reachable(&view, source)?, reachable(&view, &copies.node)?);
        let receive = Receive {
            copies: command.copies.clone(),
            is_journalled: copies.has_purpose(&view, CopyPurpose::Standby),
            peer: Some(to_receive),
            history_time: retention::of_copy(&view, &copies.id).map(|_| self.store.clock().now().into()),
        };
        drop(view);

        let mut sending =
            Box::pin(self.call(source, Kind::Copy(CopyGroup { peer: Some(to_send), ..command })));
        let mut receiving = Box::pin(self.call(&copies.node, Kind::Receive(receive)));
        tokio::select! {
            sent = &mut sending => match sent {
                Ok(outcome) => receiving.await.map(|_| outcome),
                Err(failure) => Err(cause(failure, receiving).await),
            },
            received = &mut receiving => match received {
                Ok(_) => sending.await,
                Err(failure) => Err(cause(failure, sending).await),
            },
        }
    }

    pub async fn thin(&self, copies: &CopySet, policy: HistoryPolicy) -> Result<HistoryState, Failure> {
        let view = self.store.view();
        let timeline = view.timeline();
        let now = timeline.map_or_else(|| self.store.clock().now(), |timeline| timeline.seen_until);
        let gaps = timeline.iter().flat_map(|timeline| &timeline.gaps);

        let command = Thin {
            copies: copies.refs(&view),
            policy: Some(policy.into()),
            now: Some(now.into()),
            unseen: gaps.map(|gap| Span { from: Some(gap.from.into()), to: Some(gap.to.into()) }).collect(),
        };
        drop(view);

        match self.call(&copies.node, Kind::Thin(command)).await? {
            Some(outcome::Kind::History(state)) => Ok(state),
            _ => Err(self.unexpected(&copies.node)),
        }
    }

    /// The history of the first volume, the oldest point first.
    pub async fn points(&self, copies: &CopySet) -> Result<Vec<Point>, Failure> {
        let command = ListPoints { copies: copies.refs(&self.store.view()) };
        match self.call(&copies.node, Kind::ListPoints(command)).await? {
            Some(outcome::Kind::Points(listed)) => Ok(listed.points),
            _ => Err(self.unexpected(&copies.node)),
        }
    }

    /// Rebuilds a point in the side copies `into`, which must be recorded. Without one, they get the latest state and
    /// the history.
    pub async fn rewind(
        &self,
        copies: &CopySet,
        point: Option<NonZeroU64>,
        into: &CopyId,
    ) -> Result<Copied, Failure> {
        self.rebuild(copies, point, Rewind { into: into.to_string(), ..Rewind::default() }).await
    }

    /// Like [`rewind`](Self::rewind), from the copy of one volume into a side copy of another.
    pub async fn extract(
        &self,
        copy: &CopySet,
        point: Option<NonZeroU64>,
        into: &CopyId,
        volume: &VolumeName,
    ) -> Result<Copied, Failure> {
        let target = Rewind { into: into.to_string(), into_volume: volume.to_string(), ..Rewind::default() };
        self.rebuild(copy, point, target).await
    }

    async fn rebuild(
        &self,
        copies: &CopySet,
        point: Option<NonZeroU64>,
        target: Rewind,
    ) -> Result<Copied, Failure> {
        let point = point.map_or(0, NonZeroU64::get);
        let command = Rewind { copies: copies.refs(&self.store.view()), point, ..target };
        match self.call(&copies.node, Kind::Rewind(command)).await? {
            Some(outcome::Kind::Copied(copied)) => Ok(copied),
            _ => Err(self.unexpected(&copies.node)),
        }
    }

    /// Sends an activation or a retirement.
    pub(super) async fn set_aside(&self, node: &NodeId, kind: Kind) -> Result<SetAside, Failure> {
        match self.call(node, kind).await? {
            Some(outcome::Kind::SetAside(set_aside)) => Ok(set_aside),
            _ => Err(self.unexpected(node)),
        }
    }

    pub async fn pull_images(&self, node: &NodeId, services: &[ServiceId]) -> Result<(), Failure> {
        let view = self.store.view();
        let mut pulls =
            Vec::from_iter(services.iter().filter_map(|id| view.service(id)).flat_map(|it| pulls(&view, it)));
        pulls.sort_by(|a, b| a.image.cmp(&b.image));
        pulls.dedup();

        for pull in pulls {
            self.call(node, Kind::Pull(pull)).await?;
        }
        Ok(())
    }

    fn unexpected(&self, node: &NodeId) -> Failure {
        Failure::Transient(format!("node {} gives no valid answer", node_name(&self.store.view(), node)))
    }
}

pub(super) fn reachable<'a>(view: &'a Tables, id: &NodeId) -> Result<&'a Node, Failure> {
    match view.node(id) {
        None => Err(Failure::Permanent(format!("node {id} was removed"))),
        Some(node) if node.status.state == NodeState::Down => {
            Err(Failure::Transient(format!("node {} is down", node.name())))
        }
        Some(node) => Ok(node),
    }
}

/// Prefers the failure of the other end, such as a full disk, to the broken stream that it causes.
async fn cause(first: Failure, other_end: impl Future<Output = Answer>) -> Failure {
    if let Failure::Transient(_) = first
        && let Ok(Err(cause @ Failure::Permanent(_))) = timeout(CAUSE_TIMEOUT, other_end).await
    {
        return cause;
    }
    first
}

fn broken(status: Status) -> Failure {
    let message = abridged_to(status.message(), MAX_ERROR_BYTES).into();
    if status.code() == Code::Unimplemented {
        Failure::Permanent(message)
    } else {
        Failure::Transient(message)
    }
}

fn reported(node: &str, failure: &proto::copy::Failure) -> Failure {
    let message = format!("node {node}: {}", abridged_to(&failure.message, MAX_ERROR_BYTES));
    if failure.is_transient { Failure::Transient(message) } else { Failure::Permanent(message) }
}

/// The service's image, and those that carry the files of its project.
fn pulls(view: &Tables, service: &Service) -> Vec<Pull> {
    let container = &service.spec.task.container;
    let pull = |image: &str| Pull {
        image: image.into(),
        options: container
            .registry_auth
            .as_ref()
            .map(|auth| PullOptions { registry_auth: auth.expose().clone() }),
        swarm_image: view.swarm_images().resolve(image).map(|held| held.id.to_string()).unwrap_or_default(),
    };

    let of_files = container.mounts.iter().filter_map(|mount| mount.volume_label(FILES_IMAGE_LABEL));
    of_files.chain([container.image.as_str()]).map(pull).collect()
}
