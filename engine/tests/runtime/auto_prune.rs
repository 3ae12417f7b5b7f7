//! A node removes the images that the swarm has fetched, and no others.

use std::time::Duration;

use engine::image::AutoPrune;
use engine::runtime::{ContainerConfig, Runtime};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::image::Image;
use crate::node::Node;
use crate::registry::Registry;

#[tokio::test(flavor = "multi_thread")]
async fn only_the_unused_images_of_the_swarm_are_removed() {
    let node = Node::start_with(|config| config.insecure_registries = vec!["127.0.0.0/8".into()]).await;
    let registry = Registry::start(node.place.root.join("registry")).await;
    let images = node.images();
    let deploy = async |version: &str| {
        let image = Image::with_marker(json!({}), version);
        registry.push("app:v1", &image).await;
        node.pull(&format!("{}/app:v1@{}", registry.host, image.digest())).await.unwrap().reference
    };

    let old = deploy("old").await;
    images.pull(&deploy("pulled").await, None, &watch::Sender::default()).await.unwrap();
    images.tag(&deploy("tagged").await, "mine:1").await.unwrap();
    let used = ContainerConfig { image: deploy("used").await, ..node.script("used", "/bin/true") };
    node.runtime().create(&used).await.unwrap();
    let newest = deploy("newest").await;

    let names = async || Vec::from_iter(images.names().await.unwrap().into_iter().map(|it| it.reference));
    let mut expected = names().await;
    let mut pruning = AutoPrune::new(images.clone());
    let start = Instant::now();
    for (minutes, disk_percent, removed) in
        [(0, 99, None), (5, 10, Some(&old)), (60, 10, None), (60, 90, Some(&newest)), (9999, 99, None)]
    {
        pruning.prune_images(disk_percent, start + Duration::from_secs(60 * minutes)).await.unwrap();
        expected.retain(|name| Some(name) != removed);
        assert_eq!(names().await, expected, "after {minutes} minutes");
    }
}
