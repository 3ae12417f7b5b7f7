//! The protections of routes, and their actions.

use proto::model::{Route, Service};
use proto::stats::{RouteList, RouteSummary, ServiceList, ServiceSummary};
use proto::wire::GetServiceResponse;

use super::service::web;
use super::stack::shop;
use super::*;

/// Each route has a service of its own.
fn with_routes(answers: Answers, routes: &[&str]) -> Answers {
    let summary = |(text, service): (&&str, &str)| {
        let route: Route = text.parse().unwrap();
        RouteSummary {
            url: route.url(),
            service_name: service.into(),
            spec: Some((&route).into()),
            ..Default::default()
        }
    };
    let routes = Vec::from_iter(routes.iter().zip(["blue", "green"]).map(summary));
    answers.with("ListRoutes", RouteList { total: routes.len() as u32, routes, ..Default::default() })
}

#[tokio::test]
async fn every_list_tells_a_protected_route_from_an_open_one() {
    let answers =
        with_routes(shop(), &["a.test:80,allow=10.0.0.0/8,basic-auth=secret:users,sticky", "b.test:80"]);

    for address in ["/", "/routes", "/stacks/shop"] {
        let rows = answers.view(address).await.rows();
        assert!(rows[0].contains("|basic-auth|allow|") && !rows[0].contains("everybody"), "{rows:?}");
        assert!(rows[1].contains("|everybody|"), "{rows:?}");
    }
}

#[tokio::test]
async fn a_route_has_only_the_actions_that_apply() {
    let page = async |role, routes: &[&str]| {
        with_routes(Answers::for_role(role), routes).view("/routes/a.test").await
    };

    let plain = page(Role::Operator, &["a.test:80,tls=none", "a.test/admin:80,tls=none,maintenance"]).await;
    plain.has("Begin maintenance").lacks("End maintenance").lacks("Set weights").lacks("Renew");

    let split = ["a.test:80,maintenance", "a.test:80,weight=5,maintenance"];
    page(Role::Operator, &split).await.has("End maintenance").lacks("Begin").has("Set weights").has("Renew");
    page(Role::Viewer, &split).await.lacks("End maintenance").lacks("Set weights");
}

#[tokio::test]
async fn wrong_weights_are_named() {
    let answers = Answers::default();
    answers
        .post("/act/routes/a.test/weights?value=blue", "")
        .await
        .has(r#""blue": expected a service and a number"#);
    answers.post("/act/routes/a.test/weights?value=a%3D1+a%3D2", "").await.has("one weight");
}

#[tokio::test]
async fn a_new_route_cannot_replace_a_protected_one() {
    let mut service: Service = web();
    Arc::make_mut(&mut service.spec).routes = vec!["a.test:80,allow=10.0.0.0/8".parse().unwrap()];
    let services = vec![ServiceSummary { name: "web".into(), ..Default::default() }];
    let answers = Answers::default()
        .with("ListServices", ServiceList { services, total: 1 })
        .with("GetService", GetServiceResponse { service: Some((&service).into()) });

    let address = "/act/new-route/any/add?service=web";
    answers.post(&format!("{address}&site=A.test&port=81"), "").await.has("has the route a.test already");
    answers.post(&format!("{address}&site=b.test&port=x"), "").await.has("route b.test:x: expected");
    answers.post(&format!("{address}&site=b.test&port=80"), "").await.has("https://b.test leads to web");
}
