//! A fake manager, which sends what a test sets and records what it receives.

mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use futures_util::{Stream, StreamExt};
use proto::model::ROUTES_LABEL;
use proto::network::directory_server::{Directory, DirectoryServer};
use proto::network::network_update::Kind;
use proto::network::questions_server::QuestionsServer;
use proto::network::{
    AnswerRequest, AttachContainersRequest, AttachContainersResponse, ConfirmRequest, ConfirmResponse,
    Confirmed, DrainRequest, DrainResponse, Encryption, Endpoint, FindAttachableRequest,
    FindAttachableResponse, KeysReport, Known, Member, Moment, NetworkDirectory, NetworkUpdate, Question,
    ReportKeysRequest, ReportKeysResponse, ReportPortsRequest, ReportPortsResponse, WatchRequest,
    WatchResponse,
};
use proto::requests::node_requests_server::NodeRequestsServer;
use proto::wire;
use proto::wire::assignments_message::Type;
use proto::wire::dispatcher_server::{Dispatcher, DispatcherServer};
use proto::wire::log_broker_server::LogBrokerServer;
use proto::wire::{assignment::Item, assignment_change::AssignmentAction};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{oneshot, watch};
use tokio_stream::wrappers::{TcpListenerStream, WatchStream};
use tonic::{Request, Response, Status};

use super::wait::{wait_for, wait_until};

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// When it is dropped, its connections are cut, like those of a manager that is killed.
pub struct Manager {
    pub addr: SocketAddr,
    pub state: Arc<ManagerState>,
    runtime: Option<Runtime>,
}

/// The state that the manager sends, and the messages that it has received.
#[derive(Default)]
pub struct ManagerState {
    name: &'static str,
    tasks: watch::Sender<Vec<wire::Task>>,
    /// The last changes of secrets and configs. Each stream of assignments gets them after its complete set.
    pub data: watch::Sender<Vec<wire::AssignmentChange>>,
    tunnels: requests::Tunnels,
    managers: watch::Sender<Vec<wire::WeightedPeer>>,
    subscriptions: watch::Sender<Option<wire::SubscriptionMessage>>,
    /// The endpoints of every network.
    endpoints: watch::Sender<Vec<Endpoint>>,
    /// The keys of every network, with the node as it has reported itself.
    encryption: watch::Sender<Option<Encryption>>,
    /// The store index of the directory's updates.
    pub directory_index: AtomicU64,
    pub reconnect_window: watch::Sender<Option<prost_types::Duration>>,
    pub question: watch::Sender<Option<Question>>,

    /// The manager has a stream for each kind of request.
    pub is_first_release: AtomicBool,
    /// Published logs are not read.
    pub stalls_logs: AtomicBool,
    /// The directory stream sends nothing.
    pub withholds_directory: AtomicBool,
    /// Heartbeats get no answer.
    pub ignores_heartbeats: AtomicBool,
    /// Sessions are refused, since the node is not part of the swarm.
    pub rejects_node: AtomicBool,
    /// Task statuses are refused.
    pub rejects_statuses: AtomicBool,
    /// The next change of assignments does not follow the last one.
    pub skips_assignments: AtomicBool,
    /// Tasks are not drained.
    pub delays_drains: watch::Sender<bool>,

    pub sessions: watch::Sender<usize>,
    /// The routes of the node, for each session.
    pub routes: watch::Sender<Vec<String>>,
    pub heartbeats: AtomicUsize,
    /// Calls that reported task statuses.
    pub status_calls: watch::Sender<usize>,
    /// Every status that was reported, by task.
    pub statuses: watch::Sender<BTreeMap<String, Vec<wire::TaskStatus>>>,
    /// The highest index that the node had, for each directory stream.
    pub known_indexes: watch::Sender<Vec<u64>>,
    /// The networks that the node had, for each directory stream.
    pub known_networks: watch::Sender<Vec<Vec<Known>>>,
    pub confirmed: watch::Sender<Vec<Confirmed>>,
    /// The tasks that waited to stop.
    pub drain_requests: watch::Sender<Vec<String>>,
    pub key_reports: watch::Sender<Vec<KeysReport>>,
    pub published_logs: watch::Sender<Vec<wire::PublishLogsMessage>>,
    pub answers: watch::Sender<Vec<AnswerRequest>>,
}

impl Manager {
    pub async fn start(name: &'static str) -> Self {
        let state = Arc::new(ManagerState { name, directory_index: AtomicU64::new(1), ..Default::default() });
        let router = tonic::transport::Server::builder()
            .initial_connection_window_size(i32::MAX.unsigned_abs())
            .add_service(DispatcherServer::from_arc(state.clone()))
            .add_service(DirectoryServer::from_arc(state.clone()))
            .add_service(QuestionsServer::from_arc(state.clone()))
            .add_service(NodeRequestsServer::from_arc(state.clone()))
            .add_service(LogBrokerServer::from_arc(state.clone()));
        // The manager has its own runtime, so that its connections end when it is dropped.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (bound, addr) = oneshot::channel();
        runtime.spawn(async move {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            bound.send(listener.local_addr().unwrap()).unwrap();
            router.serve_with_incoming(TcpListenerStream::new(listener)).await.unwrap();
        });
        let addr = addr.await.unwrap();
        Self { addr, state, runtime: Some(runtime) }
    }

    pub fn assign(&self, tasks: Vec<wire::Task>) {
        self.state.tasks.send_replace(tasks);
    }

    pub fn endpoints(&self, endpoints: Vec<Endpoint>) {
        self.state.endpoints.send_replace(endpoints);
    }

    pub fn encryption(&self, encryption: Encryption) {
        self.state.encryption.send_replace(Some(encryption));
    }

    pub fn name_managers(&self, managers: &[&Self]) {
        let peer = |manager: &&Self| {
            let peer = wire::Peer { node_id: manager.state.name.into(), addr: manager.addr.to_string() };
            wire::WeightedPeer { peer: Some(peer), weight: 1 }
        };
        self.state.managers.send_replace(managers.iter().map(peer).collect());
    }

    pub fn subscribe(&self, subscription: wire::SubscriptionMessage) {
        self.state.subscriptions.send_replace(Some(subscription));
    }

    /// The states of all reports of a task.
    pub fn states(&self, task: &str) -> Vec<wire::TaskState> {
        let reports = self.state.statuses.borrow();
        reports.get(task).into_iter().flatten().map(wire::TaskStatus::state).collect()
    }

    /// Waits for the first report of `task` in `state`.
    pub async fn reported(&self, task: &str, state: wire::TaskState) -> wire::TaskStatus {
        let found = |reports: &BTreeMap<String, Vec<wire::TaskStatus>>| {
            reports.get(task).into_iter().flatten().find(|status| status.state() == state).cloned()
        };
        let what = format!("report of {task} as {state:?}, there is {:?}", self.states(task));
        wait_for(&self.state.statuses, &what, found).await
    }

    /// Waits for some more heartbeats of the first session.
    pub async fn keeps_its_session(&self) {
        let heartbeats = || self.state.heartbeats.load(Ordering::Relaxed);
        let before = heartbeats();
        wait_until("heartbeats arrive", || heartbeats() >= before + 5).await;
        assert_eq!(*self.state.sessions.borrow(), 1);
    }

    pub async fn sessions(&self, count: usize) {
        wait_for(&self.state.sessions, "session", |sessions| (*sessions >= count).then_some(())).await;
    }
}

impl Drop for Manager {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl ManagerState {
    fn node(&self) -> wire::Node {
        wire::Node { id: "n1".into(), spec: Some(wire::NodeSpec::default()), ..Default::default() }
    }
}

/// A message of the directory stream with the networks of all assigned tasks.
fn directory(
    tasks: &[wire::Task],
    endpoints: &[Endpoint],
    encryption: &Option<Encryption>,
    index: u64,
) -> WatchResponse {
    let attachments = tasks.iter().flat_map(|task| &task.networks);
    let ids: BTreeSet<String> =
        attachments.filter_map(|attachment| Some(attachment.network.as_ref()?.id.clone())).collect();
    let update = |network_id| NetworkUpdate {
        network_id,
        index,
        kind: Some(Kind::Complete(NetworkDirectory {
            endpoints: endpoints.to_vec(),
            encryption: encryption.clone(),
            ..Default::default()
        })),
        confirm: endpoints.iter().any(|endpoint| !endpoint.ready),
        endpoint_batches: Vec::new(),
    };
    let moment = Some(Moment { index, mark: 1 });
    WatchResponse { updates: ids.into_iter().map(update).collect(), moment }
}

pub fn change(action: AssignmentAction, item: Item) -> wire::AssignmentChange {
    let assignment = Some(wire::Assignment { item: Some(item) });
    wire::AssignmentChange { assignment, action: action.into() }
}

#[compile_once::async_trait]
impl Dispatcher for ManagerState {
    type SessionStream = ResponseStream<wire::SessionMessage>;

    async fn session(
        &self,
        request: Request<wire::SessionRequest>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let description = request.into_inner().description.unwrap();
        assert!(description.resources.unwrap().nano_cpus > 0);
        let routes = description.engine.unwrap().labels.remove(ROUTES_LABEL).unwrap_or_default();
        self.routes.send_modify(|known| known.push(routes));
        self.sessions.send_modify(|sessions| *sessions += 1);
        if self.rejects_node.load(Ordering::Relaxed) {
            return Err(Status::permission_denied("node n1 is not part of this swarm: it was removed"));
        }
        let (node, name) = (self.node(), self.name);
        let messages = WatchStream::new(self.managers.subscribe()).map(move |managers| {
            Ok(wire::SessionMessage {
                session_id: format!("session-{name}"),
                node: Some(node.clone()),
                managers,
                root_ca: b"root".to_vec(),
                ..Default::default()
            })
        });
        Ok(Response::new(messages.boxed()))
    }

    async fn heartbeat(
        &self,
        request: Request<wire::HeartbeatRequest>,
    ) -> Result<Response<wire::HeartbeatResponse>, Status> {
        assert_eq!(request.into_inner().session_id, format!("session-{}", self.name));
        if self.ignores_heartbeats.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        self.heartbeats.fetch_add(1, Ordering::Relaxed);
        let period = prost_types::Duration { seconds: 0, nanos: 100_000_000 };
        Ok(Response::new(wire::HeartbeatResponse {
            period: Some(period),
            leader_time: None,
            reconnect_window: *self.reconnect_window.borrow(),
        }))
    }

    type StreamHeartbeatsStream = ResponseStream<wire::HeartbeatResponse>;

    async fn stream_heartbeats(
        &self,
        _: Request<tonic::Streaming<wire::HeartbeatRequest>>,
    ) -> Result<Response<Self::StreamHeartbeatsStream>, Status> {
        Err(Status::unimplemented("this manager offers no heartbeat stream"))
    }

    async fn get_usage(
        &self,
        _: Request<wire::GetUsageRequest>,
    ) -> Result<Response<wire::GetUsageResponse>, Status> {
        Err(Status::unimplemented("this manager has no services"))
    }

    async fn report_conditions(
        &self,
        _: Request<wire::ReportConditionsRequest>,
    ) -> Result<Response<wire::ReportConditionsResponse>, Status> {
        Err(Status::unimplemented("this manager takes conditions only at registration"))
    }

    async fn report_removed_volumes(
        &self,
        _: Request<wire::ReportRemovedVolumesRequest>,
    ) -> Result<Response<wire::ReportRemovedVolumesResponse>, Status> {
        Err(Status::unimplemented("this manager has no placements"))
    }

    async fn update_task_status(
        &self,
        request: Request<wire::UpdateTaskStatusRequest>,
    ) -> Result<Response<wire::UpdateTaskStatusResponse>, Status> {
        if self.rejects_statuses.load(Ordering::Relaxed) {
            return Err(Status::unavailable("no quorum"));
        }
        self.status_calls.send_modify(|calls| *calls += 1);
        self.statuses.send_modify(|reports| {
            for update in request.into_inner().updates {
                reports.entry(update.task_id).or_default().push(update.status.unwrap());
            }
        });
        Ok(Response::new(wire::UpdateTaskStatusResponse {}))
    }

    type AssignmentsStream = ResponseStream<wire::AssignmentsMessage>;

    async fn assignments(
        &self,
        _: Request<wire::AssignmentsRequest>,
    ) -> Result<Response<Self::AssignmentsStream>, Status> {
        let mut before: Vec<wire::Task> = Vec::new();
        let tasks = WatchStream::new(self.tasks.subscribe()).map(move |tasks| {
            let gone = before.iter().filter(|old| !tasks.iter().any(|task| task.id == old.id));
            let gone = gone.cloned().map(|task| change(AssignmentAction::Remove, Item::Task(task)));
            let updates =
                tasks.iter().cloned().map(|task| change(AssignmentAction::Update, Item::Task(task)));
            let changes: Vec<_> = updates.chain(gone).collect();
            before = tasks;
            changes
        });
        let data =
            WatchStream::new(self.data.subscribe()).filter(|data| std::future::ready(!data.is_empty()));
        let skip = self.skips_assignments.load(Ordering::Relaxed);
        // The first item is that of the tasks.
        let messages = futures_util::stream::select(tasks, data).enumerate().map(move |(number, changes)| {
            Ok(wire::AssignmentsMessage {
                r#type: if number == 0 { Type::Complete } else { Type::Incremental }.into(),
                applies_to: if skip && number > 0 { "elsewhere".into() } else { number.to_string() },
                results_in: (number + 1).to_string(),
                changes,
                desired_states: Vec::new(),
            })
        });
        Ok(Response::new(messages.boxed()))
    }
}

#[compile_once::async_trait]
impl Directory for ManagerState {
    type WatchStream = ResponseStream<WatchResponse>;

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let WatchRequest { index, known, .. } = request.into_inner();
        self.known_networks.send_modify(|networks| networks.push(known));
        self.known_indexes.send_modify(|indexes| indexes.push(index));
        if self.withholds_directory.load(Ordering::Relaxed) {
            return Ok(Response::new(futures_util::stream::pending().boxed()));
        }
        let (tasks, endpoints) = (self.tasks.subscribe(), self.endpoints.subscribe());
        let encryption = self.encryption.subscribe();
        let index = self.directory_index.load(Ordering::Relaxed);
        let first = directory(&tasks.borrow(), &endpoints.borrow(), &encryption.borrow(), index);
        let (by_task, by_endpoint, by_key) = (tasks.clone(), endpoints.clone(), encryption.clone());
        let changes = futures_util::stream::select(
            WatchStream::from_changes(tasks).map(|_| ()),
            WatchStream::from_changes(endpoints).map(|_| ()),
        );
        let changes =
            futures_util::stream::select(changes, WatchStream::from_changes(encryption).map(|_| ()));
        let later = changes
            .map(move |()| directory(&by_task.borrow(), &by_endpoint.borrow(), &by_key.borrow(), index));
        Ok(Response::new(futures_util::stream::iter([first]).chain(later).map(Ok).boxed()))
    }

    async fn confirm(&self, request: Request<ConfirmRequest>) -> Result<Response<ConfirmResponse>, Status> {
        self.confirmed.send_modify(|confirmed| confirmed.extend(request.into_inner().confirmed));
        Ok(Response::new(ConfirmResponse {}))
    }

    async fn drain(&self, request: Request<DrainRequest>) -> Result<Response<DrainResponse>, Status> {
        self.drain_requests.send_modify(|requests| requests.push(request.into_inner().task_id));
        self.delays_drains.subscribe().wait_for(|delays| !delays).await.unwrap();
        Ok(Response::new(DrainResponse::default()))
    }

    async fn report_ports(
        &self,
        _: Request<ReportPortsRequest>,
    ) -> Result<Response<ReportPortsResponse>, Status> {
        Ok(Response::new(ReportPortsResponse {}))
    }

    async fn find_attachable(
        &self,
        _: Request<FindAttachableRequest>,
    ) -> Result<Response<FindAttachableResponse>, Status> {
        Err(Status::unimplemented("this manager has no attachable networks"))
    }

    async fn attach_containers(
        &self,
        _: Request<AttachContainersRequest>,
    ) -> Result<Response<AttachContainersResponse>, Status> {
        Err(Status::unimplemented("this manager has no attachable networks"))
    }

    async fn report_keys(
        &self,
        request: Request<ReportKeysRequest>,
    ) -> Result<Response<ReportKeysResponse>, Status> {
        let ReportKeysRequest { session_id, reports, .. } = request.into_inner();
        assert_eq!(session_id, format!("session-{}", self.name));
        for report in &reports {
            let member = Member {
                node_id: "n1".into(),
                vtep: "127.0.0.1".into(),
                incarnation: report.incarnation.clone(),
                ..Default::default()
            };
            self.encryption.send_if_modified(|encryption| {
                let Some(encryption) = encryption else { return false };
                if encryption.members.contains(&member) {
                    return false;
                }
                encryption.members.retain(|known| known.node_id != member.node_id);
                encryption.members.push(member.clone());
                true
            });
        }
        self.key_reports.send_modify(|all| all.extend(reports));
        Ok(Response::new(ReportKeysResponse {}))
    }
}
