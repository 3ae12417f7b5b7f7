//! Receives the requests of a session's manager, and hands them to their handlers. See `docs/internals/node-requests.md`.
//!
//! Invariant: a handler that is busy delays no request for another one.

use std::convert::Infallible;

use proto::network::questions_client::QuestionsClient;
use proto::network::{Question, QuestionsRequest};
use proto::requests::WatchRequest;
use proto::requests::node_request::Kind;
use proto::requests::node_requests_client::NodeRequestsClient;
use proto::wire::log_broker_client::LogBrokerClient;
use proto::wire::{ListenSubscriptionsRequest, SubscriptionMessage};
use tokio::sync::mpsc;
use tonic::Code;
use tonic::transport::Channel;

use super::{SessionContext, token_execs};
use crate::diagnosis;
use crate::manager_call::{Error, next_message};
use crate::tunnels::Tunnels;

/// The requests that may wait for one handler.
const MAX_QUEUED: usize = 256;

struct Handlers<'a> {
    subscriptions: mpsc::Sender<SubscriptionMessage>,
    questions: mpsc::Sender<Question>,
    tunnels: &'a Tunnels,
    transfers: &'a Channel,
}

/// Serves until the manager ends the stream of requests. The data of the answers travel on `transfers`.
pub(super) async fn serve(
    context: &SessionContext,
    transfers: Channel,
    channel: Channel,
    session_id: &str,
) -> Result<Infallible, Error> {
    let (subscriptions, queued_subscriptions) = mpsc::channel(MAX_QUEUED);
    let (questions, queued_questions) = mpsc::channel(MAX_QUEUED);
    let handlers = Handlers { subscriptions, questions, tunnels: &context.tunnels, transfers: &transfers };
    tokio::select! {
        ended = handlers.watch(channel.clone(), session_id) => ended,
        never = context.logs.serve(queued_subscriptions, transfers.clone()) => Ok(never),
        never = token_execs::enforce(&context.token_execs, channel.clone()) => Ok(never),
        never = diagnosis::serve(&context.networks, queued_questions, channel.clone(), session_id) => Ok(never),
    }
}

impl Handlers<'_> {
    async fn handle(&self, request: Kind) {
        match request {
            // The publisher takes each subscription at once, as long as the session lasts.
            Kind::Logs(subscription) => _ = self.subscriptions.send(subscription).await,
            Kind::Question(question) => {
                if self.questions.try_send(question).is_err() {
                    tracing::warn!("too many questions for traces at once: this one gets no answer");
                }
            }
            Kind::Blob(request) => self.tunnels.send_blob(request, self.transfers.clone()),
            Kind::Internal(tunnel) => self.tunnels.start_internal(tunnel, self.transfers.clone()),
            Kind::Tunnel(id) => self.tunnels.start(id, self.transfers.clone()),
        }
    }

    async fn watch(&self, channel: Channel, session_id: &str) -> Result<Infallible, Error> {
        const CALL: &str = "NodeRequests.Watch";
        let request = WatchRequest { session_id: session_id.to_owned() };
        let mut requests = match NodeRequestsClient::new(channel.clone()).watch(request).await {
            Ok(requests) => requests.into_inner(),
            // Managers of version 0.1 have a stream for each kind.
            Err(status) if status.code() == Code::Unimplemented => {
                let subscriptions = self.watch_subscriptions(channel.clone());
                let questions = self.watch_questions(channel, session_id);
                return tokio::try_join!(subscriptions, questions).map(|(never, _)| never);
            }
            Err(status) => return Err(Error::failed(CALL, status)),
        };
        loop {
            // Requests of later versions are ignored.
            if let Some(request) = next_message(CALL, &mut requests).await?.kind {
                self.handle(request).await;
            }
        }
    }

    async fn watch_subscriptions(&self, channel: Channel) -> Result<Infallible, Error> {
        const CALL: &str = "ListenSubscriptions";
        let listening =
            LogBrokerClient::new(channel).listen_subscriptions(ListenSubscriptionsRequest {}).await;
        let mut subscriptions = listening.map_err(|status| Error::failed(CALL, status))?.into_inner();
        loop {
            self.handle(Kind::Logs(next_message(CALL, &mut subscriptions).await?)).await;
        }
    }

    async fn watch_questions(&self, channel: Channel, session_id: &str) -> Result<Infallible, Error> {
        const CALL: &str = "Questions.Watch";
        let request = QuestionsRequest { session_id: session_id.to_owned() };
        let mut questions = match QuestionsClient::new(channel).watch(request).await {
            Ok(questions) => questions.into_inner(),
            // Managers of other implementations do not have this call.
            Err(status) if status.code() == Code::Unimplemented => return std::future::pending().await,
            Err(status) => return Err(Error::failed(CALL, status)),
        };
        loop {
            self.handle(Kind::Question(next_message(CALL, &mut questions).await?)).await;
        }
    }
}
