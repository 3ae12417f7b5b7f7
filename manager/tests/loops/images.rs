//! The swarm keeps two copies of each image, for as long as something needs it.

use std::collections::BTreeSet;
use std::time::Duration;

use manager::features::images::{self, Holders, Pushed};
use proto::model::*;
use tokio::time::advance;

use crate::support::*;

const LONG: Duration = Duration::from_secs(11 * 60);

fn digest(version: u8) -> String {
    format!("sha256:{version:064}")
}

impl World {
    /// n1 pushes a version of `app`.
    async fn push(&self, version: u8) {
        self.push_for("amd64", version).await;
    }

    async fn push_for(&self, architecture: &str, version: u8) {
        let pushed = Pushed {
            reference: format!("app@{}", digest(version)).parse().unwrap(),
            platform: Platform { architecture: architecture.into(), os: "linux".into() },
            node: "n1".into(),
            build_digest: String::new(),
            owners: images::Owners::Inherited,
        };
        self.write(|tx| images::push(tx, &pushed).unwrap()).await;
    }

    /// The holders of `app` once the loop has run. Those that lack the image have a question mark.
    async fn holders(&self) -> Vec<String> {
        self.settle(&Holders).await;
        let image = self.store.view().swarm_images().resolve("app").unwrap().clone();
        image
            .holders
            .iter()
            .map(|(node, holder)| format!("{node}{}", if *holder == Holder::Has { "" } else { "?" }))
            .collect()
    }

    /// The nodes with a task of `app` once the loops have run.
    async fn nodes_with_tasks(&self) -> Vec<String> {
        self.work().await;
        let nodes = self.live("app").into_iter().map(|task| task.node.as_ref().unwrap().to_string());
        Vec::from_iter(BTreeSet::from_iter(nodes))
    }

    async fn confirm(&self, node: &str) {
        let mut image = SwarmImage::clone(self.store.view().swarm_images().resolve("app").unwrap());
        image.holders.insert(node.into(), Holder::Has);
        self.write(|tx| tx.update(image.clone())).await;
    }
}

/// n2 has another platform, and n4 is a manager.
async fn world() -> World {
    let world = World::new();
    world.put(cluster()).await;
    for name in ["n1", "n2", "n3", "n4"] {
        let mut node = capable_node(name);
        node.role = if name == "n4" { Role::Manager } else { Role::Worker };
        node.description.as_mut().unwrap().platform.architecture =
            if name == "n2" { "aarch64" } else { "x86_64" }.into();
        world.put(node).await;
    }
    world.push(1).await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_is_down_keeps_its_place_until_two_others_have_the_image() {
    let world = world().await;
    assert_eq!(world.holders().await, ["n1", "n4?"]);
    world.confirm("n4").await;

    world.change_node("n1", |node| node.status.state = NodeState::Down).await;
    assert_eq!(world.holders().await, ["n1", "n3?", "n4"]);

    world.confirm("n3").await;
    assert_eq!(world.holders().await, ["n3", "n4"]);
}

#[tokio::test(start_paused = true)]
async fn another_node_helps_out_if_a_copy_does_not_arrive() {
    let world = world().await;
    world.holders().await;

    advance(LONG).await;

    assert_eq!(world.holders().await, ["n1", "n3?", "n4?"]);
}

#[tokio::test(start_paused = true)]
async fn an_image_without_a_name_stays_while_a_service_needs_it() {
    let world = world().await;
    let mut app = service("app", 1);
    set_image(spec_of(&mut app), &format!("app:latest@{}", digest(1)));
    world.put(app).await;
    world.work().await;
    assert_eq!(world.live("app")[0].swarm_image, Some(digest(1).into()));
    let after_a_while = async || {
        for _ in 0..3 {
            world.settle(&Holders).await;
            advance(LONG).await;
        }
        Vec::from_iter(world.store.view().swarm_images().iter().map(|image| image.id.to_string()))
    };

    world.push(2).await;
    world.push(3).await;
    assert_eq!(after_a_while().await, [1, 3].map(digest));

    world.write(|tx| tx.remove(ServiceId::from("app"))).await;
    world.work().await;
    assert_eq!(after_a_while().await, [digest(3)]);
}

#[tokio::test(start_paused = true)]
async fn the_image_of_a_stack_stands_in_for_no_other_and_ends_with_its_services() {
    let world = world().await;
    let reference = format!("{}@{}", SwarmImage::name_in_stack("shop", "example.com/app:1"), digest(7));
    let pushed = Pushed {
        reference: reference.parse().unwrap(),
        platform: Platform::default(),
        node: "n1".into(),
        build_digest: String::new(),
        owners: images::Owners::Inherited,
    };
    world.write(|tx| images::push(tx, &pushed).unwrap()).await;
    let is_held = |name: &str| world.store.view().swarm_images().resolve(name).is_some();
    let wait_long = async || {
        advance(LONG).await;
        world.settle(&Holders).await;
        advance(LONG).await;
        world.settle(&Holders).await;
    };

    assert!(is_held("stack.invalid/example-com-app-1:shop"));
    assert!(!is_held("example.com/app:1"));
    assert!(!is_held(&format!("debian:12@{}", digest(7))));

    let mut app = service("app", 0);
    set_image(spec_of(&mut app), &reference);
    world.put(app).await;
    wait_long().await;
    assert!(is_held(&reference));

    world.write(|tx| tx.remove(ServiceId::from("app"))).await;
    wait_long().await;
    assert!(!is_held(&reference));
}

/// A service as `--no-resolve-image` or an SDK creates it: without a digest and without platforms.
fn unresolved_app() -> Service {
    let mut app = service("app", 8);
    set_image(spec_of(&mut app), "app");
    app
}

#[tokio::test(start_paused = true)]
async fn an_image_stays_on_its_platform_even_if_the_spec_names_none() {
    let world = world().await;

    world.put(unresolved_app()).await;

    assert_eq!(world.nodes_with_tasks().await, ["n1", "n3", "n4"]);
}

#[tokio::test(start_paused = true)]
async fn a_global_service_follows_the_platform_of_its_image_but_a_push_stops_no_task() {
    let world = world().await;
    let mut app = unresolved_app();
    spec_of(&mut app).mode = Mode::Global;
    world.put(app).await;
    assert_eq!(world.nodes_with_tasks().await, ["n1", "n3", "n4"]);

    world.push_for("arm64", 2).await;

    assert_eq!(world.nodes_with_tasks().await, ["n1", "n2", "n3", "n4"]);
}
