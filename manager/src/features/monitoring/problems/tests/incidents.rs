//! Problems name the failure behind them.

use proto::stats::{NodeReport, RouteReport};

use super::*;
use crate::fixtures::node_id;

#[tokio::test]
async fn a_busy_route_neither_hides_a_dead_port_nor_shares_the_blame() {
    let mut web = service(1, &[]);
    Arc::make_mut(&mut web.spec).routes =
        ["shop:80", "shop/admin:81"].map(|route| route.parse().unwrap()).into();
    let store = store().await;
    put(&store, [node(1)]).await;
    put(&store, [web.clone()]).await;
    put(&store, [in_state(task(1, &web, 1, &[]), TaskState::Running)]).await;

    let route = |location: &str, responses, errors| RouteReport {
        service_name: web.name().into(),
        location: location.into(),
        responses,
        errors,
        last_cause: "connect_refused".into(),
        last_failed_task: "task1".into(),
        ..RouteReport::default()
    };
    let report = NodeReport {
        node_id: node_id(1).into(),
        routes: vec![route("shop", 1000, 0), route("shop/admin", 3, 3)],
        routes_seconds: 10.0,
        ..NodeReport::default()
    };
    let snapshot = snapshot(&store, 0);
    snapshot.stats.record(&snapshot.tables, &report, snapshot.now);

    assert_eq!(routes::errors(&snapshot, &web, &web.spec.routes[0]), None);
    let failing = routes::errors(&snapshot, &web, &web.spec.routes[1]).unwrap();
    assert!(failing.reason.ends_with("connect_refused in task task1"), "{failing:?}");
    assert!(failing.remedy.contains("listens on port 81"), "{failing:?}");
    assert_eq!(failing.incident.unwrap().route, "shop/admin");
}

#[tokio::test]
async fn a_failing_service_points_to_its_task_if_that_has_output() {
    for (state, expected) in [(TaskState::Failed, Some("task1")), (TaskState::Rejected, None)] {
        let web = service(1, &[]);
        let store = store().await;
        put(&store, [node(1)]).await;
        put(&store, [web.clone()]).await;
        put(&store, [in_state(task(1, &web, 1, &[]), state)]).await;

        let incident = find(&snapshot(&store, 0), ProblemCode::TasksFailing).condition.unwrap().incident;
        assert_eq!(incident.map(|incident| incident.task_id).as_deref(), expected);
    }
}
