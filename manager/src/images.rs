//! The images that the swarm holds itself: their names, and the nodes that have them. See `docs/internals/images.md`.
//!
//! `service` answers operators and nodes, and `upload` receives images from clients. The leader's loop [`Holders`] keeps two copies of each image, and forgets those that
//! nothing needs.

mod holders;
mod own_images;
mod service;
mod upload;

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{Holder, ImageReference, Meta, Node, NodeId, NodeState, Platform, SwarmImage};
use raft_store::{Tables, Transaction};

use crate::capabilities;
use crate::error::Error;
pub use holders::{Action, Holders};
pub use own_images::{ByteChunks, Loaded, OwnImages};
pub(crate) use service::Images;

/// Returns the image that `reference` means, if the swarm holds it. A digest wins over a tag.
pub fn find<'a>(tables: &'a Tables, reference: &str) -> Option<&'a Arc<SwarmImage>> {
    // Most swarms have none, and then no task's image needs to be parsed.
    tables.swarm_images().next()?;
    let reference: ImageReference = reference.parse().ok()?;
    match &reference.digest {
        // An image that a stack has uploaded must not stand in for the image of a registry.
        Some(digest) => tables
            .swarm_image(&digest.as_str().into())
            .filter(|image| !image.is_of_stacks() || reference.registry == SwarmImage::STACK_REGISTRY),
        None => tables.swarm_images_by_tag(&reference.with_tag()).next(),
    }
}

/// An image that one node has.
pub struct Pushed {
    /// It has a tag and a digest.
    pub reference: ImageReference,
    pub platform: Platform,
    pub node: NodeId,
    pub build_digest: String,
}

pub fn push(tx: &mut Transaction, pushed: &Pushed) -> Result<(), Error> {
    capabilities::check(tx, Capability::SwarmImages)?;
    tx.node(&pushed.node).ok_or_else(|| Error::not_found("node", &pushed.node))?;
    let (tag, id) = (pushed.reference.with_tag(), pushed.reference.digest.clone().unwrap_or_default().into());
    untag(tx, &tag);
    let known = tx.swarm_image(&id).map(|image| SwarmImage::clone(image));
    let is_new = known.is_none();
    let mut image = known.unwrap_or_else(|| SwarmImage {
        id,
        meta: Meta::default(),
        repository: pushed.reference.without_tag(),
        tags: BTreeMap::new(),
        platform: pushed.platform.clone(),
        holders: BTreeMap::new(),
    });
    if image.is_of_stacks() && SwarmImage::stack_of_name(&tag).is_none() {
        image.repository = pushed.reference.without_tag();
    }
    image.tags.insert(tag, pushed.build_digest.clone());
    image.holders.insert(pushed.node.clone(), Holder::Has);
    if is_new {
        tx.create(image);
    } else {
        tx.update(image);
    }
    Ok(())
}

/// Returns whether an image had the name.
fn untag(tx: &mut Transaction, tag: &str) -> bool {
    let tagged = Vec::from_iter(tx.swarm_images_by_tag(tag).map(|image| SwarmImage::clone(image)));
    let was_known = !tagged.is_empty();
    for mut image in tagged {
        image.tags.remove(tag);
        tx.update(image);
    }
    was_known
}

/// The holders from which the image can be read.
fn sources<'a>(tables: &'a Tables, image: &'a SwarmImage) -> impl Iterator<Item = &'a Arc<Node>> {
    let having = image.holders.iter().filter(|(_, holder)| **holder == Holder::Has);
    having.filter_map(|(node, _)| tables.node(node)).filter(|node| is_up(node))
}

/// After an election, the state of a node is unknown until it has registered again.
fn is_up(node: &Node) -> bool {
    matches!(node.status.state, NodeState::Ready | NodeState::Unknown)
}
