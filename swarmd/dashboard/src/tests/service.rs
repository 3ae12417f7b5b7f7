//! The page of one service, with its dialogs.

use std::sync::Arc;

use http::Request;
use proto::account::Role;
use proto::model::{DataKind, DataReference, Service, UpdateState, UpdateStatus};
use proto::stats::{Count, DataList, DataSummary, RollbackPreview, ServiceList, ServiceSummary, TaskList};
use proto::wire::service_spec::Mode;
use proto::wire::task_spec::Runtime;
use proto::wire::{self, GetServiceResponse};

use super::{Answers, ESCAPED, MARKUP};

pub(super) fn web() -> Service {
    let container = wire::ContainerSpec {
        image: "web:2".into(),
        env: vec!["PASSWORD=hunter2".into()],
        ..Default::default()
    };
    let mut annotations = wire::Annotations { name: "web".into(), ..Default::default() };
    annotations.labels.insert("note".into(), MARKUP.into());

    let spec = wire::ServiceSpec {
        annotations: Some(annotations),
        task: Some(wire::TaskSpec {
            runtime: Some(Runtime::Container(container.into())),
            ..Default::default()
        }),
        mode: Some(Mode::Replicated(wire::ReplicatedService { replicas: 3 })),
        ..Default::default()
    };
    wire::Service { id: "s1".into(), spec: Some(spec), ..Default::default() }.try_into().unwrap()
}

fn update(state: UpdateState, message: &str) -> Option<Box<UpdateStatus>> {
    Some(Box::new(UpdateStatus { state, message: message.into(), ..UpdateStatus::default() }))
}

fn answers(role: Role, service: &Service) -> Answers {
    let summary = ServiceSummary {
        id: service.id.to_string(),
        name: service.name().into(),
        tasks: Some(Count { healthy: 3, total: 3 }),
        ..ServiceSummary::default()
    };
    Answers::for_role(role)
        .with("ListServices", ServiceList { services: vec![summary], total: 1 })
        .with("GetService", GetServiceResponse { service: Some(service.into()) })
}

#[tokio::test]
async fn even_an_admin_has_to_ask_for_the_values_of_environment_variables() {
    let page = answers(Role::Admin, &web()).view("/services/web").await;
    page.has("<code>PASSWORD=[hidden]</code>").lacks("hunter2").has(&format!("<code>note={ESCAPED}</code>"));
    page.has("<dt>deploy.update_config</dt>").has("<code>order=stop-first</code>");

    answers(Role::Admin, &web()).view("/services/web?values=shown").await.has("PASSWORD=hunter2");
}

#[tokio::test]
async fn only_an_operator_gets_a_dialog_with_the_effect_and_the_command() {
    let address = "/services/web?action=scale&value=1";

    let page = answers(Role::Operator, &web()).view(address).await;
    page.has("This stops 2 of its tasks").has("<pre>swarmctl service scale web=1</pre>");
    page.has(r#"action="/act/services/s1/scale""#);

    answers(Role::Viewer, &web()).view(address).await.has("<h1>web</h1>").lacks("Scale").lacks("<dialog");
}

#[tokio::test]
async fn an_update_shows_its_progress() {
    let service = Service { update_status: update(UpdateState::Updating, ""), ..web() };
    let answers =
        answers(Role::Viewer, &service).with("ListTasks", TaskList { up_to_date: 1, ..TaskList::default() });

    answers.view("/services/web").await.has("Rolling out").has("1 of 3 tasks replaced");
}

#[tokio::test]
async fn a_rollback_is_offered_only_to_settings_that_have_not_failed() {
    let mut service = web();
    answers(Role::Operator, &service).view("/services/web").await.lacks("Roll back");

    service.previous_spec = Some(service.spec.clone());
    answers(Role::Operator, &service).view("/services/web").await.has("Roll back");

    service.update_status = update(UpdateState::RollbackStarted, "update rolled back due to a failure");
    service.update_status.as_mut().unwrap().is_automatic_rollback = true;
    answers(Role::Operator, &service).view("/services/web").await.lacks("Roll back");
}

fn web_with_secret(id: &str, variable: &str) -> Service {
    let mut service = web();
    let container = &mut Arc::make_mut(&mut Arc::make_mut(&mut service.spec).task).container;
    container.env = vec![variable.into()];
    container.data_references = vec![DataReference {
        kind: DataKind::Secret,
        id: id.into(),
        name: "key".into(),
        file: "key".into(),
        uid: 0,
        gid: 0,
        mode: 0o444,
        is_pinned: false,
    }];
    service
}

#[tokio::test]
async fn a_rollback_shows_the_settings_and_secrets_that_go_back() {
    let previous_spec = Some(web_with_secret("k1", "PASSWORD=hunter1").spec);
    let answers =
        answers(Role::Operator, &Service { previous_spec, ..web_with_secret("k2", "PASSWORD=hunter2") });
    answers.view("/services/web?action=rollback").await.has("/preview/service-rollback/s1");

    let hidden = answers.logged_in(Request::get("/preview/service-rollback/s1")).await;
    hidden.has("Secret key goes back").has("[changed]").lacks("hunter");
    answers
        .logged_in(Request::get("/preview/service-rollback/s1?values=shown"))
        .await
        .has("PASSWORD: hunter1");
}

#[tokio::test]
async fn a_rollback_warns_beforehand_of_a_protection_that_it_loses() {
    let service = Service { previous_spec: Some(web().spec), ..web() };
    let warnings = vec!["route shop.test loses a protection".into()];
    let answers = answers(Role::Operator, &service).with("PreviewRollback", RollbackPreview { warnings });

    let preview = answers.logged_in(Request::get("/preview/service-rollback/s1")).await;
    preview.has(r#"<p class="callout warning">Route shop.test loses a protection</p>"#);
}

#[tokio::test]
async fn an_older_version_of_a_secret_is_marked() {
    for (id, is_marked) in [("k1", true), ("k2", false)] {
        let objects = vec![DataSummary { id: "k2".into(), name: "key".into(), ..DataSummary::default() }];
        let answers = answers(Role::Operator, &web_with_secret(id, "A=1"))
            .with("ListSecrets", DataList { objects, total: 1 });

        assert_eq!(answers.view("/services/web").await.html.contains("outdated"), is_marked);
    }
}
