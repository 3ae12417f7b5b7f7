//! Finds out why packets do not arrive: traces the path from a task to a task or service, and names the first step that
//! is wrong. See `docs/operate/network-diagnosis.md`.
//!
//! A node answers questions about its own tasks only. If it has its session with another manager, that manager relays
//! the questions.
//!
//! Invariant: a trace ends in bounded time, whichever node does not answer, and nothing runs between traces.

mod checks;
mod destination;
mod flows;
mod multicast;
mod overlay;
mod policy;
mod published_port;
mod route;
pub(crate) mod target;
mod trace;
mod url;
mod wireguard;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{BoxStream, FuturesUnordered};
use futures_util::{StreamExt as _, TryStreamExt as _};
use proto::capabilities::Capability;
use proto::model::NodeId;
use proto::network::questions_client::QuestionsClient;
use proto::network::{
    Answer, AnswerRequest, AnswerResponse, CheckOverlayRequest, CheckOverlayResponse, Flows, FlowsRequest,
    Question, QuestionsRequest, RelayRequest, RelayResponse, TraceRequest, TraceResponse, answer,
    diagnosis_server, question, questions_server,
};
use proto::requests::node_request::Kind;
use raft_store::Store;
use tokio::sync::{Semaphore, oneshot};
use tonic::{Request, Response, Status};

use crate::infra::caller;
use crate::infra::managers::{Connections, Managers};
use crate::infra::nodes::requests::{Pending, Registry, Scope, Unanswered};
use crate::infra::nodes::sessions::Sessions;

/// The number of traces at the same time.
const MAX_TRACES: usize = 8;
/// A node reads its own configuration within this time.
const LOOK_TIMEOUT: Duration = Duration::from_secs(5);
/// A node sends its probes and waits for the answers within this time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
/// The additional time for a question that another manager relays.
const RELAY_MARGIN: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Diagnosis {
    node: NodeId,
    store: Store,
    sessions: Arc<Sessions>,
    connections: Connections,
    registry: Arc<Registry>,
    callers: Pending<oneshot::Sender<Answer>>,
    traces: Arc<Semaphore>,
    flow_lists: Arc<Semaphore>,
}

impl Diagnosis {
    /// `node` is the one on which this manager runs.
    pub fn new(
        node: NodeId,
        store: Store,
        sessions: Arc<Sessions>,
        registry: Arc<Registry>,
        connections: Connections,
    ) -> Self {
        Self {
            node,
            store,
            sessions,
            connections,
            registry,
            callers: Pending::default(),
            traces: Arc::new(Semaphore::new(MAX_TRACES)),
            flow_lists: Arc::new(Semaphore::new(1)),
        }
    }

    /// Asks a node about one of its tasks. The error says why there is no answer.
    async fn ask(&self, node: &NodeId, task: &str, kind: question::Kind) -> Result<answer::Kind, String> {
        self.store.view().node(node).map_or(Ok(()), |node| node.require(Capability::Diagnosis))?;
        let timeout = timeout(&kind);
        let question = Question { id: 0, task_id: task.to_owned(), kind: Some(kind) };
        let answer = match self.ask_here(node, question.clone(), timeout).await {
            Err(Unanswered::NotConnected) => self.relay(node, question, timeout).await?,
            answer => answer.map_err(|unanswered| explain(&unanswered, timeout))?,
        };
        match answer {
            Answer { kind: Some(kind), .. } => Ok(kind),
            Answer { refusal, .. } => Err(refusal),
        }
    }

    async fn ask_here(
        &self,
        node: &NodeId,
        question: Question,
        timeout: Duration,
    ) -> Result<Answer, Unanswered> {
        let (id, (caller, answer)) = (rand::random::<u64>(), oneshot::channel());
        let _ticket = self.callers.insert(node, &id.to_string(), caller);
        self.registry.send(node, Kind::Question(Question { id, ..question }))?;
        tokio::time::timeout(timeout, answer).await.ok().and_then(Result::ok).ok_or(Unanswered::TimedOut)
    }

    /// Sends the question through the other managers: one of them has the session of the node.
    async fn relay(&self, node: &NodeId, question: Question, timeout: Duration) -> Result<Answer, String> {
        let others = Managers::of(&self.store).other_addrs(&self.node);
        let relays = others.into_iter().map(|addr| {
            let request = RelayRequest { node_id: node.to_string(), question: Some(question.clone()) };
            let channel = self.connections.channel(&addr);
            async move {
                let call = async { QuestionsClient::new(channel).relay(request).await };
                let answer = tokio::time::timeout(timeout + RELAY_MARGIN, call).await;
                answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("")))
            }
        });
        let mut relays: FuturesUnordered<_> = relays.collect();
        let mut reason = "it has no session with any manager that answers".to_owned();
        while let Some(answer) = relays.next().await {
            match answer {
                Ok(answer) => {
                    return answer.into_inner().answer.ok_or_else(|| explain(&Unanswered::TimedOut, timeout));
                }
                Err(status) if status.code() == tonic::Code::DeadlineExceeded => {
                    reason = explain(&Unanswered::TimedOut, timeout);
                }
                Err(status) => tracing::debug!(%node, %status, "another manager does not relay a question"),
            }
        }
        Err(Managers::of(&self.store).quorum_problem().map_or(reason, Into::into))
    }
}

fn timeout(kind: &question::Kind) -> Duration {
    match kind {
        question::Kind::Probe(_) | question::Kind::ProbeOverlay(_) => PROBE_TIMEOUT,
        _ => LOOK_TIMEOUT,
    }
}

fn explain(unanswered: &Unanswered, timeout: Duration) -> String {
    match unanswered {
        Unanswered::NotConnected => "it has no session with any manager that answers".into(),
        Unanswered::Busy => "it has too many questions to answer already".into(),
        Unanswered::TimedOut => format!("it did not answer within {} s", timeout.as_secs()),
    }
}

#[compile_once::async_trait]
impl diagnosis_server::Diagnosis for Diagnosis {
    async fn trace(&self, request: Request<TraceRequest>) -> Result<Response<TraceResponse>, Status> {
        let busy = || Status::resource_exhausted(format!("{MAX_TRACES} traces are under way: try again"));
        let _trace = self.traces.try_acquire().map_err(|_| busy())?;
        Ok(Response::new(Box::pin(trace::run(self, request.into_inner())).await?))
    }

    async fn check_overlay(
        &self,
        request: Request<CheckOverlayRequest>,
    ) -> Result<Response<CheckOverlayResponse>, Status> {
        let _trace = self.traces.acquire().await;
        Ok(Response::new(overlay::check(self, request.into_inner().node_ids).await?))
    }

    async fn list_flows(&self, request: Request<FlowsRequest>) -> Result<Response<Flows>, Status> {
        let _only_one = self.flow_lists.acquire().await;
        Ok(Response::new(flows::list(self, request.get_ref()).await?))
    }
}

type QuestionStream = BoxStream<'static, Result<Question, Status>>;

#[compile_once::async_trait]
impl questions_server::Questions for Diagnosis {
    type WatchStream = QuestionStream;

    /// Only nodes of version 0.1 call this.
    async fn watch(&self, request: Request<QuestionsRequest>) -> Result<Response<QuestionStream>, Status> {
        let node = caller::node_id(&request)?;
        let ended = self.sessions.find(&node, &request.get_ref().session_id)?;
        let question =
            |kind| ready(Ok(if let Kind::Question(question) = kind { Some(question) } else { None }));
        Ok(Response::new(
            self.registry.listen(node, Scope::Questions, ended).try_filter_map(question).boxed(),
        ))
    }

    async fn answer(&self, request: Request<AnswerRequest>) -> Result<Response<AnswerResponse>, Status> {
        let node = caller::node_id(&request)?;
        let AnswerRequest { session_id, question_id, answer } = request.into_inner();
        self.sessions.find(&node, &session_id)?;
        if let Some(caller) = self.callers.take(&node, &question_id.to_string()) {
            // The caller may have given up.
            let _ = caller.send(answer.unwrap_or_default());
        }
        Ok(Response::new(AnswerResponse {}))
    }

    async fn relay(&self, request: Request<RelayRequest>) -> Result<Response<RelayResponse>, Status> {
        let RelayRequest { node_id, question } = request.into_inner();
        let (node, question) = (NodeId::from(node_id), question.unwrap_or_default());
        let kind =
            question.kind.as_ref().ok_or_else(|| Status::invalid_argument("question.kind is missing"))?;
        let timeout = timeout(kind);
        match self.ask_here(&node, question, timeout).await {
            Ok(answer) => Ok(Response::new(RelayResponse { answer: Some(answer) })),
            Err(Unanswered::NotConnected) => {
                Err(Status::not_found(format!("node {node} has no session here")))
            }
            Err(Unanswered::TimedOut) => {
                Err(Status::deadline_exceeded(explain(&Unanswered::TimedOut, timeout)))
            }
            Err(Unanswered::Busy) => Err(Status::resource_exhausted(explain(&Unanswered::Busy, timeout))),
        }
    }
}
