//! Passes the output of tasks from their nodes to the clients that have subscribed to it.
//!
//! A node learns of subscriptions from the manager to which it is connected, and that need not be the client's. So the
//! client's manager subscribes at the other managers as well. A node can publish only for its own tasks, and only for
//! those that the subscription selects. The `access_logs` of entry nodes travel the same way, and so do the logs that
//! nodes keep of former tasks.
//!
//! Invariant: buffers are bounded. A client that reads slowly slows the nodes down; when it goes, the nodes stop
//! sending.

mod access_logs;
mod publish;
mod selection;
mod subscribe;

use std::future::ready;
use std::sync::Arc;
use std::time::SystemTime;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use proto::log_pattern::Pattern;
use proto::model::NodeId;
use proto::printable;
use proto::requests::node_request::Kind;
use proto::wire::{
    ListenSubscriptionsRequest, PublishLogsMessage, PublishLogsResponse, SubscribeLogsMessage,
    SubscribeLogsRequest, SubscriptionMessage, log_broker_server, logs_server,
};
use raft_store::Store;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::error::Error;
use crate::infra::caller;
use crate::infra::managers::{Connections, Managers};
use crate::infra::nodes::requests::{Pending, Registry, Scope};
use publish::Publisher;

/// Marks a subscription that a manager makes for a client of its own: it is not relayed further.
const RELAYED: &str = "swarm-logs-relayed";

#[derive(Clone)]
pub struct Logs {
    node: NodeId,
    store: Store,
    connections: Connections,
    registry: Arc<Registry>,
    publishers: Pending<Publisher>,
    stop: CancellationToken,
}

impl Logs {
    /// `node` is the one on which this manager runs. All streams end with `stop`.
    pub fn new(
        node: NodeId,
        store: Store,
        registry: Arc<Registry>,
        connections: Connections,
        stop: CancellationToken,
    ) -> Self {
        Self { node, store, connections, registry, publishers: Pending::default(), stop }
    }

    fn other_managers(&self) -> Vec<String> {
        Managers::of(&self.store).other_addrs(&self.node)
    }
}

type Messages<T> = BoxStream<'static, Result<T, Status>>;

#[compile_once::async_trait]
impl logs_server::Logs for Logs {
    type SubscribeLogsStream = Messages<SubscribeLogsMessage>;

    async fn subscribe_logs(
        &self,
        request: Request<SubscribeLogsRequest>,
    ) -> Result<Response<Self::SubscribeLogsStream>, Status> {
        let relayed = caller::is_relayed(&request, RELAYED);
        let SubscribeLogsRequest { selector, options } = request.into_inner();
        let mut selector = selector.unwrap_or_default();
        let mut options = options.unwrap_or_default();
        selection::resolve(&self.store.view(), &mut selector)?;

        if let Err(error) = options.pattern.parse::<Pattern>() {
            return Err(Error::invalid(
                "options.pattern",
                printable::abridged(&options.pattern),
                error.to_string(),
            )
            .into());
        }

        let time = |until: prost_types::Timestamp| {
            SystemTime::try_from(until)
                .map_err(|_| Error::invalid("options.until", until.seconds, "a time is needed"))
        };
        let until = options.until.map(time).transpose()?;
        let clock = self.store.wall_clock();
        options.follow &= until.is_none_or(|until| until > clock.now());
        let follow = options.follow;
        let stream = subscribe::stream(self.clone(), selector, options, relayed).await;
        Ok(Response::new(match until {
            Some(until) => subscribe::until::limit(stream, until, follow, clock).boxed(),
            None => stream.boxed(),
        }))
    }
}

#[compile_once::async_trait]
impl log_broker_server::LogBroker for Logs {
    type ListenSubscriptionsStream = Messages<SubscriptionMessage>;

    /// Only nodes of version 0.1 call this.
    async fn listen_subscriptions(
        &self,
        request: Request<ListenSubscriptionsRequest>,
    ) -> Result<Response<Self::ListenSubscriptionsStream>, Status> {
        let node = caller::node_id(&request)?;
        let subscription =
            |kind| ready(Ok(if let Kind::Logs(message) = kind { Some(message) } else { None }));
        let requests = self.registry.listen(node, Scope::Logs, self.stop.clone());
        Ok(Response::new(requests.try_filter_map(subscription).boxed()))
    }

    async fn publish_logs(
        &self,
        request: Request<Streaming<PublishLogsMessage>>,
    ) -> Result<Response<PublishLogsResponse>, Status> {
        let node = caller::node_id(&request)?;
        let publishing = publish::run(&self.publishers, &self.store, &node, request.into_inner());
        let stopping = || Status::unavailable("the manager is stopping");
        self.stop.run_until_cancelled(publishing).await.ok_or_else(stopping)??;
        Ok(Response::new(PublishLogsResponse {}))
    }
}
