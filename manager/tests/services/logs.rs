//! Tests that the output of tasks gets from the nodes to the client, also across managers.

use std::time::{Duration, SystemTime};

use proto::model::{NodeId, TaskState};
use proto::wire::log_broker_client::LogBrokerClient;
use proto::wire::logs_client::LogsClient;
use proto::wire::{
    ListenSubscriptionsRequest, LogAttr, LogContext, LogMessage, LogSelector, LogSubscriptionOptions,
    PublishLogsMessage, SubscribeLogsMessage, SubscribeLogsRequest, SubscriptionMessage,
};
use tonic::{Code, Status, Streaming};

use crate::fixtures::{in_state, manager, node, node_id, put, remove, service, store, task};
use crate::swarm::{Client, Swarm, soon};

struct Node {
    client: LogBrokerClient<Client>,
    subscriptions: Streaming<SubscriptionMessage>,
}

impl Node {
    async fn listen(swarm: &Swarm, id: &NodeId) -> Self {
        let mut client = LogBrokerClient::new(swarm.worker(id));
        let subscriptions =
            client.listen_subscriptions(ListenSubscriptionsRequest {}).await.unwrap().into_inner();
        Self { client, subscriptions }
    }

    async fn next(&mut self) -> SubscriptionMessage {
        soon("a subscription", self.subscriptions.message()).await.unwrap().unwrap()
    }

    async fn publish(&mut self, subscription: &str, task: &str, data: &str) -> Result<(), Status> {
        self.publish_lines(subscription, task, &[(0, data)]).await
    }

    /// Each line has its time, in seconds.
    async fn publish_lines(
        &mut self,
        subscription: &str,
        task: &str,
        lines: &[(i64, &str)],
    ) -> Result<(), Status> {
        let message = |(seconds, data): &(i64, &str)| LogMessage {
            context: Some(LogContext { task_id: task.into(), ..Default::default() }),
            timestamp: Some(prost_types::Timestamp { seconds: *seconds, nanos: 0 }),
            data: (*data).into(),
            ..Default::default()
        };
        let lines = PublishLogsMessage {
            subscription_id: subscription.into(),
            messages: lines.iter().map(message).collect(),
            close: false,
        };
        let end =
            PublishLogsMessage { subscription_id: subscription.into(), close: true, ..Default::default() };
        self.client.publish_logs(tokio_stream::iter([lines, end])).await.map(drop)
    }
}

fn logs_of(service: &str, follow: bool) -> SubscribeLogsRequest {
    SubscribeLogsRequest {
        selector: Some(LogSelector { service_ids: vec![service.into()], ..Default::default() }),
        options: Some(LogSubscriptionOptions { follow, can_resubscribe: true, ..Default::default() }),
    }
}

/// The text of all that comes until the end, and how it ended.
async fn text(mut lines: Streaming<SubscribeLogsMessage>) -> (String, Option<Status>) {
    soon("the end of the output", async {
        let mut text = String::new();
        loop {
            match lines.message().await {
                Ok(Some(message)) => {
                    text.extend(
                        message.messages.iter().map(|m| String::from_utf8_lossy(&m.data).into_owned()),
                    );
                }
                Ok(None) => return (text, None),
                Err(status) => return (text, Some(status)),
            }
        }
    })
    .await
}

async fn two_tasks(swarm: &Swarm) {
    put(&swarm.store, [node(1), node(2)]).await;
    let web = service(1, &[]);
    put(&swarm.store, [web.clone()]).await;
    let running = |number, node| in_state(task(number, &web, node, &[]), TaskState::Running);
    put(&swarm.store, [running(1, 1), running(2, 2)]).await;
}

#[tokio::test]
async fn output_comes_from_all_nodes_and_ends() {
    let swarm = Swarm::start().await;
    two_tasks(&swarm).await;
    let mut nodes = [Node::listen(&swarm, &node_id(1)).await, Node::listen(&swarm, &node_id(2)).await];
    let mut client = LogsClient::new(swarm.local());
    let lines = client.subscribe_logs(logs_of("service1", false)).await.unwrap().into_inner();
    let output = [("task1", [(1, "a"), (4, "d")]), ("task2", [(2, "b"), (3, "c")])];
    let publishing = async {
        for (node, (id, lines)) in nodes.iter_mut().zip(output) {
            let subscription = node.next().await;
            assert_eq!(subscription.selector.unwrap().service_ids, ["service1"]);
            node.publish_lines(&subscription.id, id, &lines).await.unwrap();
        }
    };
    let ((text, end), ()) = tokio::join!(text(lines), publishing);
    assert_eq!(text, "abcd", "in the order of time");
    assert!(end.is_none(), "{end:?}");
    swarm.stop().await;
}

#[tokio::test]
async fn a_node_can_publish_only_selected_output_of_its_own_tasks() {
    let swarm = Swarm::start().await;
    two_tasks(&swarm).await;
    let mut node = Node::listen(&swarm, &node_id(1)).await;
    let mut client = LogsClient::new(swarm.local());
    let _lines = client.subscribe_logs(logs_of("service1", true)).await.unwrap();
    let subscription = node.next().await;
    let foreign = node.publish(&subscription.id, "task2", "x").await.unwrap_err();
    assert_eq!(foreign.code(), Code::PermissionDenied);
    let unknown = node.publish("no-such-subscription", "task1", "x").await.unwrap_err();
    assert_eq!(unknown.code(), Code::NotFound);
    swarm.stop().await;
}

#[tokio::test]
async fn a_following_client_gets_output_of_new_tasks_until_it_disconnects() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let web = service(1, &[]);
    put(&swarm.store, [web.clone()]).await;
    let mut node = Node::listen(&swarm, &node_id(1)).await;
    let mut client = LogsClient::new(swarm.local());
    let mut lines = client.subscribe_logs(logs_of("service1", true)).await.unwrap().into_inner();
    put(&swarm.store, [task(1, &web, 1, &[])]).await;
    // The client has to listen for the manager to move on.
    let subscription = tokio::select! {
        subscription = node.next() => subscription,
        line = lines.message() => panic!("nothing was published: {line:?}"),
    };
    let (published, line) =
        tokio::join!(node.publish(&subscription.id, "task1", "hello"), soon("a line", lines.message()));
    published.unwrap();
    let message = line.unwrap().unwrap().messages.remove(0);
    assert_eq!(message.context.unwrap().node_id, "node1");
    drop(lines);
    let end = node.next().await;
    assert!(end.close && end.id == subscription.id);
    swarm.stop().await;
}

#[tokio::test]
async fn output_of_nodes_at_another_manager_is_relayed() {
    let store = store().await;
    let first = Swarm::start_on(store.clone(), "node11").await;
    let second = Swarm::start_on(store, "node12").await;
    two_tasks(&first).await;
    for (number, swarm) in [(11, &first), (12, &second)] {
        first.store.membership().add(node_id(number), swarm.addr.to_string()).await.unwrap();
    }
    // Whom a call without a certificate comes from here.
    let mut relay = manager(13, "127.0.0.1:1");
    relay.id = "relay".into();
    put(&first.store, [relay]).await;

    let mut here = Node::listen(&first, &node_id(1)).await;
    let mut there = Node::listen(&second, &node_id(2)).await;
    let mut client = LogsClient::new(first.local());
    let (lines, ()) = tokio::join!(client.subscribe_logs(logs_of("service1", false)), async {
        let subscription = there.next().await;
        there.publish(&subscription.id, "task2", "there;").await.unwrap();
        let subscription = here.next().await;
        here.publish(&subscription.id, "task1", "here;").await.unwrap();
    });
    let (text, end) = text(lines.unwrap().into_inner()).await;
    assert!(text == "here;there;" || text == "there;here;", "{text}");
    assert!(end.is_none(), "{end:?}");
    first.stop().await;
    second.stop().await;
}

#[tokio::test]
async fn no_output_is_expected_from_a_node_that_is_no_longer_a_member() {
    let swarm = Swarm::start().await;
    let web = service(1, &[]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [node(1)]).await;
    put(&swarm.store, [in_state(task(1, &web, 1, &[]), TaskState::Shutdown)]).await;
    remove(&swarm.store, node_id(1)).await;

    let lines = LogsClient::new(swarm.local()).subscribe_logs(logs_of("service1", false)).await.unwrap();
    let (_, error) = text(lines.into_inner()).await;
    assert!(error.is_none(), "{error:?}");
    swarm.stop().await;
}

#[tokio::test]
async fn missing_output_is_reported() {
    let swarm = Swarm::start().await;
    two_tasks(&swarm).await;
    let mut client = LogsClient::new(swarm.local());
    let lines = client.subscribe_logs(logs_of("service1", false)).await.unwrap().into_inner();
    let (text, end) = text(lines).await;
    assert_eq!(text, "");
    assert!(end.unwrap().message().ends_with("host1, host2"));
    for (request, message) in [
        (logs_of("nope", false), "service \"nope\" was not found"),
        (
            SubscribeLogsRequest::default(),
            "selector has the value \"\": a service, a node or a task is needed",
        ),
    ] {
        let refused = client.subscribe_logs(request).await.unwrap_err();
        assert_eq!(refused.message(), message);
    }
    swarm.stop().await;
}

#[tokio::test]
async fn the_error_names_a_node_that_goes_before_it_has_sent_everything() {
    let swarm = Swarm::start().await;
    two_tasks(&swarm).await;
    for follow in [false, true] {
        let (mut stays, mut goes) =
            (Node::listen(&swarm, &node_id(1)).await, Node::listen(&swarm, &node_id(2)).await);
        let mut client = LogsClient::new(swarm.local());
        let lines = client.subscribe_logs(logs_of("service1", follow)).await.unwrap().into_inner();
        let subscription = stays.next().await;
        stays.publish(&subscription.id, "task1", "kept").await.unwrap();
        goes.next().await;
        drop(goes);
        let (_, end) = text(lines).await;
        let end = end.unwrap();
        assert_eq!(end.code(), Code::Unavailable);
        assert!(end.message().contains("host2"), "{end}");
    }
    swarm.stop().await;
}

/// Clients of version 0.1 do not subscribe again.
#[tokio::test]
async fn a_follower_that_cannot_subscribe_again_gets_the_output_of_a_node_that_is_back() {
    let swarm = Swarm::start().await;
    two_tasks(&swarm).await;
    let node = Node::listen(&swarm, &node_id(1)).await;
    let mut client = LogsClient::new(swarm.local());
    let mut request = logs_of("service1", true);
    request.options.as_mut().unwrap().can_resubscribe = false;
    let mut lines = client.subscribe_logs(request).await.unwrap().into_inner();
    drop(node);
    let mut back = Node::listen(&swarm, &node_id(1)).await;
    let subscription = back.next().await;
    let (published, line) =
        tokio::join!(back.publish(&subscription.id, "task1", "more"), soon("a line", lines.message()));
    published.unwrap();
    assert_eq!(line.unwrap().unwrap().messages[0].data, b"more");
    swarm.stop().await;
}

/// The node ignores `until`, as those of version 0.1 do.
#[tokio::test]
async fn the_output_ends_at_the_time_that_the_client_names() {
    let swarm = Swarm::start().await;
    two_tasks(&swarm).await;
    let mut node = Node::listen(&swarm, &node_id(1)).await;
    let mut client = LogsClient::new(swarm.local());
    for until in [SystemTime::now() - Duration::from_secs(60), SystemTime::now() + Duration::from_secs(1)] {
        let (mut request, until) = (logs_of("service1", true), prost_types::Timestamp::from(until));
        request.selector = Some(LogSelector { task_ids: vec!["task1".into()], ..Default::default() });
        request.options.as_mut().unwrap().until = Some(until);
        let lines = client.subscribe_logs(request).await.unwrap().into_inner();
        let subscription = node.next().await;
        assert_eq!(subscription.options.unwrap().until, Some(until));
        let output = [(until.seconds - 1, "before"), (until.seconds + 1, "after")];
        node.publish_lines(&subscription.id, "task1", &output).await.unwrap();
        let (text, end) = text(lines).await;
        assert_eq!((text.as_str(), end.map(|end| end.to_string())), ("before", None));
        assert!(node.next().await.close);
    }
    swarm.stop().await;
}

#[tokio::test]
async fn attributes_arrive_up_to_a_limit() {
    let swarm = Swarm::start().await;
    two_tasks(&swarm).await;
    let mut node = Node::listen(&swarm, &node_id(1)).await;
    let mut client = LogsClient::new(swarm.local());
    let mut lines = client.subscribe_logs(logs_of("service1", false)).await.unwrap().into_inner();
    let attrs = [10, 10_000].map(|bytes| LogAttr { key: "k".into(), value: "v".repeat(bytes) });
    let context = Some(LogContext { task_id: "task1".into(), ..Default::default() });
    let messages = vec![LogMessage { context, attrs: attrs.to_vec(), ..Default::default() }];
    let published = PublishLogsMessage { subscription_id: node.next().await.id, messages, close: true };
    node.client.publish_logs(tokio_stream::iter([published])).await.unwrap();
    assert_eq!(soon("a line", lines.message()).await.unwrap().unwrap().messages[0].attrs, attrs[..1]);
    swarm.stop().await;
}
