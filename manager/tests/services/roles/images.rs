//! An image that belongs to a stack is closed to the tokens of other stacks.

use manager::features::images::Lookup;
use proto::image::images_client::ImagesClient;
use proto::image::{ListRequest, PushRequest, RemoveRequest, UploadRequest};
use proto::local::ResolveImageResponse;

use super::*;
use crate::fixtures::{node, node_id};

fn digest(version: u8) -> String {
    format!("sha256:{version:064}")
}

async fn push(swarm: &Swarm, version: u8, stacks: Vec<String>) {
    try_push(swarm, version, stacks).await.unwrap();
}

async fn try_push(swarm: &Swarm, version: u8, stacks: Vec<String>) -> Result<(), Status> {
    let request = PushRequest {
        name: "ledger".into(),
        digest: digest(version),
        node_id: node_id(1).to_string(),
        stacks,
        ..Default::default()
    };
    ImagesClient::new(swarm.local()).push(request).await.map(drop)
}

async fn count(client: &Client) -> usize {
    ImagesClient::new(client.clone()).list(ListRequest::default()).await.unwrap().get_ref().images.len()
}

#[tokio::test]
async fn only_its_stack_lists_and_runs_an_image_in_any_version() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let bank = with_token(&swarm, Role::Operator, "bank").await;
    let shop = with_token(&swarm, Role::Operator, "shop").await;
    push(&swarm, 1, vec!["bank".into()]).await;
    push(&swarm, 2, vec![]).await;
    assert_eq!((count(&bank).await, count(&shop).await), (2, 0));

    let running = |stack, image: &str| spec(stack, |task| task.container.image = image.into());
    let by_digest = format!("other@{}", digest(1));
    let as_files = spec("shop", |task| {
        mount(task, MountType::Volume, "shop_files", &[]);
        let labels = [(FILES_IMAGE_LABEL.into(), by_digest.clone())].into();
        task.container.mounts[0].volume.get_or_insert_default().labels = labels;
    });
    for wanted in [running("shop", "ledger"), running("shop", &by_digest), as_files] {
        assert_refused(create(&shop, &wanted).await, "another stack's image");
    }
    assert_refused(deploy(&shop, &running("shop", "ledger")).await, "another stack's image");
    create(&bank, &running("bank", &by_digest)).await.unwrap();

    ImagesClient::new(swarm.local()).remove(RemoveRequest { name: "ledger".into() }).await.unwrap();
    let pinned = running("shop", &by_digest);
    assert_refused(create(&shop, &pinned).await, &by_digest);
    assert_refused(create(&shop, &pinned).await, "with --stack for each stack");
    push(&swarm, 1, vec!["bank".into(), "shop".into()]).await;
    remove(&shop, &create(&shop, &pinned).await.unwrap()).await;

    ImagesClient::new(swarm.local()).remove(RemoveRequest { name: "ledger".into() }).await.unwrap();
    push(&swarm, 2, vec![]).await;
    create(&shop, &running("shop", "ledger")).await.unwrap();
    swarm.stop().await;
}

/// Looks a name up for the stack `shop`, while the registry has the version `served`.
async fn resolve(swarm: &Swarm, name: &str, served: Option<u8>) -> Option<String> {
    let grant =
        proto::model::Grant { role: AccessRole::Operator, stacks: ["shop".into()].into(), may_exec: false };
    let answer = served.map(|version| ResolveImageResponse { digest: digest(version), platforms: vec![] });
    let registry = async { answer.ok_or_else(|| Status::not_found(name)) };

    let lookup = Lookup { name: name.into(), grant };
    lookup.resolve(&swarm.store, registry).await.ok().map(|answer| answer.digest)
}

#[tokio::test]
async fn other_stacks_get_only_what_the_images_registry_serves() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let shop = with_token(&swarm, Role::Operator, "shop").await;
    let unpinned = spec("shop", |task| task.container.image = "ledger".into());
    let pinned = |version| spec("shop", |task| task.container.image = format!("ledger@{}", digest(version)));

    let follower = create(&shop, &unpinned).await.unwrap();
    let refusal = try_push(&swarm, 1, vec!["bank".into()]).await.unwrap_err();
    assert!(refusal.message().contains("shop_web finds its image by the name"), "{refusal}");
    remove(&shop, &follower).await;
    push(&swarm, 1, vec!["bank".into()]).await;

    assert_eq!(resolve(&swarm, "ledger", None).await, None);
    assert_eq!(resolve(&swarm, "ledger", Some(9)).await, Some(digest(9)));
    resolve(&swarm, "other.test/ledger", Some(1)).await.unwrap();
    assert_refused(create(&shop, &pinned(1)).await, "another stack's image");

    resolve(&swarm, "ledger", Some(1)).await.unwrap();
    remove(&shop, &create(&shop, &pinned(1)).await.unwrap()).await;
    assert_refused(create(&shop, &unpinned).await, "another stack's image");

    push(&swarm, 2, vec![]).await;
    assert_refused(create(&shop, &pinned(2)).await, "another stack's image");
    assert_eq!(count(&shop).await, 0);

    create(&swarm.local(), &pinned(2)).await.unwrap();
    assert_eq!(resolve(&swarm, "ledger", None).await, Some(digest(2)));
    swarm.stop().await;
}

const UPLOAD_NAME: &str = "stack.invalid/app:shop";

/// Succeeds if the manager would load the archive. It has no image store to do so.
async fn begin_upload(client: &Client) -> Result<(), Status> {
    let head = UploadRequest { stack: "shop".into(), name: "app".into(), ..Default::default() };
    let status = ImagesClient::new(client.clone()).upload(tokio_stream::iter([head])).await.unwrap_err();
    if status.message().contains("has no image store") { Ok(()) } else { Err(status) }
}

#[tokio::test]
async fn a_token_cannot_replace_the_image_of_a_service_that_it_may_not_change() {
    let swarm = Swarm::start().await;
    let admin = swarm.local();
    let shop = with_token(&swarm, Role::Operator, "shop").await;
    let following = |stack| spec(stack, |task| task.container.image = UPLOAD_NAME.into());

    let mut without_stack = following("plain");
    without_stack.annotations.labels.clear();
    let mut privileged = following("shop");
    mount(Arc::make_mut(&mut privileged.task), MountType::Bind, "/srv", &[]);

    for (follower, reason) in [
        (following("bank"), "a service outside of the stack finds its image"),
        (without_stack, "a service outside of the stack finds its image"),
        (privileged, "the privileged service shop_web finds its image"),
    ] {
        let follower = create(&admin, &follower).await.unwrap();
        assert_refused(begin_upload(&shop).await, reason);
        begin_upload(&admin).await.unwrap();
        remove(&admin, &follower).await;
    }

    let pinned = spec("bank", |task| task.container.image = format!("{UPLOAD_NAME}@{}", digest(1)));
    create(&admin, &pinned).await.unwrap();
    create(&shop, &following("shop")).await.unwrap();
    begin_upload(&shop).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_token_cannot_follow_the_name_of_another_stacks_next_upload() {
    let swarm = Swarm::start().await;
    let bank = with_token(&swarm, Role::Operator, "bank").await;
    let follower = spec("bank", |task| task.container.image = UPLOAD_NAME.into());

    assert_refused(create(&bank, &follower).await, "another stack's image name");
    swarm.stop().await;
}

#[tokio::test]
async fn an_admins_deploy_may_build_an_image_that_another_stack_follows() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    create(&swarm.local(), &spec("bank", |task| task.container.image = "ledger".into())).await.unwrap();

    let built = PushRequest {
        name: "ledger".into(),
        digest: digest(1),
        node_id: node_id(1).to_string(),
        built_for: "shop".into(),
        ..Default::default()
    };
    ImagesClient::new(swarm.local()).push(built).await.unwrap();
    swarm.stop().await;
}
