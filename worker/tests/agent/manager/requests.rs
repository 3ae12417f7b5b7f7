//! The requests of the fake manager to its node, on one stream or on those of the first release.

use std::sync::atomic::Ordering;

use futures_util::stream::select_all;
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use proto::network::questions_server::Questions;
use proto::network::{
    AnswerRequest, AnswerResponse, Question, QuestionsRequest, RelayRequest, RelayResponse,
};
use proto::requests::node_request::Kind;
use proto::requests::node_requests_server::NodeRequests;
use proto::requests::{Chunk, NodeRequest, TokenIds, WatchRequest};
use proto::wire;
use proto::wire::log_broker_server::LogBroker;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_stream::wrappers::{ReceiverStream, WatchStream};
use tonic::{Request, Response, Status, Streaming};

use super::{Manager, ManagerState, ResponseStream};
use crate::wait::within;

/// The call ends when both halves are dropped.
type Halves = (mpsc::Sender<Chunk>, Streaming<Chunk>);

/// The manager opens one tunnel at a time.
#[derive(Default)]
pub struct Tunnels {
    announced: watch::Sender<Option<String>>,
    waiting: Mutex<Option<oneshot::Sender<Halves>>>,
}

impl Manager {
    pub async fn open_tunnel(&self, id: &str) -> Halves {
        let (waiting, accepted) = oneshot::channel();
        *self.state.tunnels.waiting.lock() = Some(waiting);
        self.state.tunnels.announced.send_replace(Some(id.into()));
        within("accepted tunnel", accepted).await.unwrap()
    }
}

fn sent<T: Clone + Send + Sync + 'static>(
    latest: &watch::Sender<Option<T>>,
) -> impl Stream<Item = T> + use<T> {
    WatchStream::new(latest.subscribe()).filter_map(std::future::ready)
}

#[compile_once::async_trait]
impl NodeRequests for ManagerState {
    type WatchStream = ResponseStream<NodeRequest>;
    type AcceptStream = ResponseStream<Chunk>;
    type OpenStream = ResponseStream<Chunk>;

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        if self.is_first_release.load(Ordering::Relaxed) {
            return Err(Status::unimplemented("this is not a call that a manager serves"));
        }
        assert_eq!(request.into_inner().session_id, format!("session-{}", self.name));
        let known = select_all([
            sent(&self.subscriptions).map(Kind::Logs).boxed(),
            sent(&self.question).map(Kind::Question).boxed(),
            sent(&self.tunnels.announced).map(Kind::Tunnel).boxed(),
        ]);
        // The first request is of a kind that the node does not know.
        let kinds = futures_util::stream::iter([None]).chain(known.map(Some));
        Ok(Response::new(kinds.map(|kind| Ok(NodeRequest { kind })).boxed()))
    }

    async fn accept(
        &self,
        request: Request<Streaming<Chunk>>,
    ) -> Result<Response<Self::AcceptStream>, Status> {
        let mut incoming = request.into_inner();
        let id = incoming.message().await?.unwrap().target;
        assert_eq!(Some(id), *self.tunnels.announced.borrow());
        let (outgoing, chunks) = mpsc::channel(1);
        self.tunnels.waiting.lock().take().unwrap().send((outgoing, incoming)).unwrap();
        Ok(Response::new(ReceiverStream::new(chunks).map(Ok).boxed()))
    }

    async fn find_revoked(&self, _: Request<TokenIds>) -> Result<Response<TokenIds>, Status> {
        Err(Status::unimplemented("no token starts an exec here"))
    }

    async fn open(&self, _: Request<Streaming<Chunk>>) -> Result<Response<Self::OpenStream>, Status> {
        Err(Status::unimplemented("only operators call this"))
    }
}

#[compile_once::async_trait]
impl LogBroker for ManagerState {
    type ListenSubscriptionsStream = ResponseStream<wire::SubscriptionMessage>;

    async fn listen_subscriptions(
        &self,
        _: Request<wire::ListenSubscriptionsRequest>,
    ) -> Result<Response<Self::ListenSubscriptionsStream>, Status> {
        assert!(self.is_first_release.load(Ordering::Relaxed));
        Ok(Response::new(sent(&self.subscriptions).map(Ok).boxed()))
    }

    async fn publish_logs(
        &self,
        request: Request<Streaming<wire::PublishLogsMessage>>,
    ) -> Result<Response<wire::PublishLogsResponse>, Status> {
        let mut messages = request.into_inner();
        while let Some(message) = messages.message().await? {
            self.published_logs.send_modify(|published| published.push(message));
            if self.stalls_logs.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
        }
        Ok(Response::new(wire::PublishLogsResponse {}))
    }
}

#[compile_once::async_trait]
impl Questions for ManagerState {
    type WatchStream = ResponseStream<Question>;

    async fn watch(&self, request: Request<QuestionsRequest>) -> Result<Response<Self::WatchStream>, Status> {
        assert_eq!(request.into_inner().session_id, format!("session-{}", self.name));
        assert!(self.is_first_release.load(Ordering::Relaxed));
        Ok(Response::new(sent(&self.question).map(Ok).boxed()))
    }

    async fn answer(&self, request: Request<AnswerRequest>) -> Result<Response<AnswerResponse>, Status> {
        self.answers.send_modify(|answers| answers.push(request.into_inner()));
        Ok(Response::new(AnswerResponse {}))
    }

    async fn relay(&self, _: Request<RelayRequest>) -> Result<Response<RelayResponse>, Status> {
        Err(Status::unimplemented("only managers call this"))
    }
}
