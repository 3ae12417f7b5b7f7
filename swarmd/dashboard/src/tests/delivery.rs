//! New stacks, their repositories, and their newer images.

use std::time::UNIX_EPOCH;

use proto::source::{
    DeployFileResponse, FollowResponse, ListResponse, Outdated, OutdatedResponse, Source, SourceSpec,
    SourceStatus,
};
use proto::stats::{DataList, DataSummary, StackList, StackSummary};

use super::stack::shop;
use super::*;

const COMMIT: &str = "0123456789abcdef0123456789abcdef01234567";

fn following(status: SourceStatus) -> Answers {
    let spec = Some(SourceSpec { url: "https://git.test/shop.git".into(), ..Default::default() });
    let source =
        Source { stack: "shop".into(), spec, aligned_at: Some(UNIX_EPOCH.into()), ..Default::default() };
    let status = SourceStatus { source: Some(source), deployed_commit: COMMIT.into(), ..status };
    shop().with("Sources/List", ListResponse { sources: vec![status] })
}

#[tokio::test]
async fn only_an_operator_gets_the_dialog_and_chooses_among_secrets() {
    let objects = vec![DataSummary { name: "shop_git".into(), ..Default::default() }];
    let answers =
        |role| Answers::for_role(role).with("ListSecrets", DataList { objects: objects.clone(), total: 1 });
    let address = "/stacks?action=repository&name=shop&secret=shop_git&compose-file=a+b.yaml";

    let page = answers(Role::Operator).view(address).await;
    page.has(r#"value="shop_git" selected"#).has(r#"<input name="git" required data-private"#);
    page.has("follow shop --compose-file 'a b.yaml' --secret shop_git --git &lt;url&gt;</pre>");
    answers(Role::Viewer).view(address).await.lacks("New from").lacks("shop_git");
}

#[tokio::test]
async fn a_plan_stays_text_and_says_if_the_stack_exists() {
    let planned = FollowResponse { commit: COMMIT.into(), plan: MARKUP.into(), ..Default::default() };
    let plan = Answers::default()
        .with("Follow", planned)
        .post("/plan/new-stack/repository?name=shop", "git=a&host-key=&ca=")
        .await;
    plan.has("commit 01234567<").has(ESCAPED).lacks("exists already");

    let answers = shop().with("DeployFile", DeployFileResponse { output: "update service".into() });
    answers.post("/plan/new-stack/file?name=shop", "compose=a&env=").await.has("Stack shop exists already");
}

#[tokio::test]
async fn a_new_source_replaces_no_other_and_has_one_reference() {
    let answers = following(SourceStatus::default());
    let address = "/act/new-stack/any/repository?name=shop";

    answers.post(address, "git=a&host-key=&ca=").await.has("already follows a repository");
    answers
        .post(&format!("{address}&branch=main&tag=v1"), "git=a&host-key=&ca=")
        .await
        .has("a branch or a tag");
}

#[tokio::test]
async fn a_sync_names_the_changes_that_it_replaces() {
    let differences = vec![MARKUP.to_owned()];
    let answers = following(SourceStatus {
        state: "differs".into(),
        reason: MARKUP.into(),
        differences,
        ..Default::default()
    });

    let page = answers.view("/stacks/shop?action=sync").await;
    page.has(r#"<span class="badge warning">differs</span>"#).has(">01234567</code>");
    page.has(&format!("replaces these changes by hand: {ESCAPED}"));
    shop().view("/stacks/shop").await.lacks("Sync");
}

#[tokio::test]
async fn newer_images_are_counted_listed_and_offered() {
    let summary =
        StackSummary { name: "shop".into(), commit: COMMIT.into(), newer_images: 2, ..Default::default() };
    let list = Answers::default().with("Summaries/ListStacks", StackList { stacks: vec![summary], total: 1 });
    assert!(list.view("/stacks").await.rows()[0].starts_with("shop|2 newer images|01234567|"));

    let outdated = Outdated {
        service: "shop_web".into(),
        image: "web:2".into(),
        current_digest: "sha256:aa".into(),
        newest_digest: "sha256:bb".into(),
        was_rolled_back: true,
        ..Default::default()
    };
    let answers =
        shop().with("ImageUpdates/List", OutdatedResponse { services: vec![outdated], errors: Vec::new() });
    let page = answers.view("/stacks/shop").await;
    assert_eq!(page.has("Update images").rows(), ["shop_web|web:2|aa|bb|by hand, since it was tried"]);
    shop().view("/stacks/shop").await.has("Check images").lacks("Update images");
}

#[tokio::test]
async fn a_check_that_has_failed_does_not_say_up_to_date() {
    let failed = OutdatedResponse { services: Vec::new(), errors: vec!["the registry is down".into()] };
    let result =
        shop().with("ImageUpdates/List", failed).post("/act/newer-images/shop/check-images", "").await;
    result.has("the registry is down").lacks("up to date");
}
