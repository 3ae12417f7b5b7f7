//! The pages of a stack and of its configs, with their dialogs.

use std::time::UNIX_EPOCH;

use proto::stack::{
    GetRevisionResponse, ListStacksResponse, RevisionStatus, Rollout, Stack, StackService, StackSpec, rollout,
};
use proto::stats::data_summary::User;
use proto::stats::{DataList, DataSummary, StackList, StackSummary};
use proto::{volume, wire};

use super::service::web;
use super::*;

pub(super) fn shop() -> Answers {
    let state = rollout::State::Deployed as i32;
    let stack = Stack {
        name: "shop".into(),
        history: vec![RevisionStatus {
            number: 1,
            state,
            created_at: Some(UNIX_EPOCH.into()),
            ..Default::default()
        }],
        rollout: Some(Rollout { state, started_at: Some(UNIX_EPOCH.into()), ..Default::default() }),
        ..Default::default()
    };
    let summary = StackSummary { name: "shop".into(), ..Default::default() };
    let services = vec![StackService { spec: Some((&*web().spec).into()), ..Default::default() }];
    let spec = Some(StackSpec { services, ..Default::default() });

    Answers::for_role(Role::Operator)
        .with("Summaries/ListStacks", StackList { stacks: vec![summary], total: 1 })
        .with("Control/ListStacks", ListStacksResponse { stacks: vec![stack], ..Default::default() })
        .with("GetStackRevision", GetRevisionResponse { spec, ..Default::default() })
}

/// The config `site` has version 2, while its service still has version 1.
fn config() -> Answers {
    let users = vec![User { service: "web".into(), version: 1, ..Default::default() }];
    let summary = DataSummary {
        id: "c2".into(),
        name: "site".into(),
        version: 2,
        users,
        total_users: 1,
        ..Default::default()
    };
    let annotations = Some(wire::Annotations { name: "site".into(), ..Default::default() });
    let spec = Some(wire::ConfigSpec { annotations, data: "listen 80".into(), ..Default::default() });
    let config = Some(wire::Config { id: "c2".into(), spec, ..Default::default() });

    Answers::for_role(Role::Operator)
        .with("ListConfigs", DataList { objects: vec![summary], total: 1 })
        .with("GetConfig", wire::GetConfigResponse { config })
}

#[tokio::test]
async fn a_list_marks_a_service_with_another_version() {
    config().view("/configs").await.has("has version 1");
}

#[tokio::test]
async fn an_editor_begins_with_the_text_and_cannot_overwrite_a_later_version() {
    let page = config().view("/configs?action=replace&on=site").await;
    page.has("listen 80</textarea>").has(r#"name="seen" value="c2" data-keep"#);

    config()
        .logged_in(Request::post("/act/configs/site/replace?seen=c1"))
        .await
        .has("has changed to version 2");
}

#[tokio::test]
async fn an_editor_stays_open_if_its_version_is_replaced_between_two_calls() {
    for address in ["/configs?action=replace&on=site", "/configs/site?action=replace"] {
        config().missing_once("GetConfig").view(address).await.has("listen 80</textarea>");
    }
}

#[tokio::test]
async fn the_editor_of_a_variable_has_its_value_only_if_values_are_shown() {
    let address = "/stacks/shop/variables?action=set&name=PASSWORD&services=web";

    shop().view(address).await.lacks("hunter2");
    shop().view(&format!("{address}&values=shown")).await.has("hunter2</textarea>");
}

#[tokio::test]
async fn an_incomplete_command_ends_with_a_placeholder() {
    shop().view("/stacks/shop/variables?action=set&name=LEVEL").await.has("LEVEL=&lt;value&gt;</pre>");
    shop().view("/stacks/shop/variables?action=unset").await.has("--rm &lt;name&gt;</pre>");
    shop().view("/secrets?action=create").await.has("&lt;name&gt; &lt;file&gt;</pre>");
}

#[tokio::test]
async fn the_history_offers_the_current_revision() {
    shop().view("/stacks/shop/history").await.has("Roll back to 1").lacks("Show values");
    shop()
        .view("/stacks/shop/history?action=rollback&value=1")
        .await
        .has("stack rollback shop 1")
        .has("Show values");
}

#[tokio::test]
async fn a_removal_names_the_volumes() {
    let mut listed = volume::Listed::default();
    listed.volume.get_or_insert_default().id = "shop_data".into();
    let answers = shop().with("Volumes/List", volume::ListResponse { volumes: vec![listed], total: 1 });

    let address = "/stacks/shop/history?action=remove";
    answers.view(address).await.has("keeps these volumes: shop_data.");
    answers
        .view(&format!("{address}&volumes=Delete+them+with+their+data"))
        .await
        .has("deletes these volumes: shop_data.");
}
