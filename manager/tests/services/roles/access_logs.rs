//! The requests of a stack are hidden from the tokens of other stacks.

use proto::wire::logs_client::LogsClient;
use proto::wire::{AccessLogSelector, LogSelector, SubscribeLogsRequest};

use super::*;

#[tokio::test]
async fn no_selector_reaches_the_requests_of_another_stack() {
    let swarm = Swarm::start().await;
    let mut web = service(1, &[]);
    let spec = Arc::make_mut(&mut web.spec);
    spec.annotations = in_stack("shop", "web");
    spec.routes = vec!["shop:80".parse().unwrap()];
    put(&swarm.store, [web]).await;

    let all = AccessLogSelector::default;
    let shop = || vec!["shop".to_owned()];
    for (token, requests, expected) in [
        ("shop", all(), Code::Ok),
        ("blog", all(), Code::FailedPrecondition),
        ("blog", AccessLogSelector { routes: shop(), ..all() }, Code::NotFound),
        (
            "blog",
            AccessLogSelector { service_ids: vec!["service1".into()], ..all() },
            Code::FailedPrecondition,
        ),
        ("blog", AccessLogSelector { more_stacks: shop(), ..all() }, Code::FailedPrecondition),
        ("blog", AccessLogSelector { stack: "shop".into(), ..all() }, Code::PermissionDenied),
        (
            "blog",
            AccessLogSelector { stack: "blog".into(), more_stacks: shop(), ..all() },
            Code::PermissionDenied,
        ),
    ] {
        let mut client = LogsClient::new(with_token(&swarm, Role::Viewer, token).await);
        let selector = Some(LogSelector { access_log: Some(requests.clone()), ..LogSelector::default() });

        let answer = client.subscribe_logs(SubscribeLogsRequest { selector, options: None }).await;
        assert_eq!(answer.err().map_or(Code::Ok, |status| status.code()), expected, "{token}: {requests:?}");
    }
    swarm.stop().await;
}
