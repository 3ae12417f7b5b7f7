//! An image that belongs to a stack is closed to the tokens of other stacks.

use proto::image::images_client::ImagesClient;
use proto::image::{ListRequest, PushRequest, RemoveRequest};

use super::*;
use crate::fixtures::{node, node_id};

fn digest(version: u8) -> String {
    format!("sha256:{version:064}")
}

async fn push(swarm: &Swarm, version: u8, stacks: Vec<String>) {
    let request = PushRequest {
        name: "ledger".into(),
        digest: digest(version),
        node_id: node_id(1).to_string(),
        stacks,
        ..Default::default()
    };
    ImagesClient::new(swarm.local()).push(request).await.unwrap();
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
