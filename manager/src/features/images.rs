//! The images that the swarm holds itself: their names, and the nodes that have them. See `docs/internals/images.md`.
//!
//! `service` answers operators and nodes, and `upload` receives images from clients. The leader's loop
//! [`Holders`] keeps two `copies` of each image, and forgets the images that nothing needs.

mod copies;
mod holders;
mod lookup;
mod own_images;
mod service;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{
    Holder, ImageDigest, ImageReference, Meta, Node, NodeId, NodeState, Platform, SwarmImage,
};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::rules::capabilities;
use crate::rules::rights::uploads;
pub use holders::{Action, Holders};
pub use lookup::Lookup;
pub use own_images::{ByteChunks, Loaded, OwnImages};
pub(crate) use service::Images;

/// An image that one node has.
pub struct Pushed {
    /// It has a tag and a digest.
    pub reference: ImageReference,
    pub platform: Platform,
    pub node: NodeId,
    pub build_digest: String,
    pub owners: Owners,
}

/// The stacks to which a pushed image belongs.
pub enum Owners {
    /// The owners of the name's previous image, and this image's owners under other names.
    Inherited,
    /// Also this stack, which has built it.
    Including(String),
    Exactly(BTreeSet<String>),
}

pub fn push(tx: &mut Transaction, pushed: &Pushed) -> Result<(), Error> {
    capabilities::check(tx, Capability::SwarmImages)?;
    tx.node(&pushed.node).ok_or_else(|| Error::not_found("node", &pushed.node))?;
    let (tag, id) = (pushed.reference.with_tag(), pushed.reference.digest.clone().unwrap_or_default().into());
    let stacks = owners(tx, pushed, &id)?;

    // An admin's deploy may build an image that other stacks follow. For a token, `uploads` refuses that.
    if !stacks.is_empty() && !matches!(pushed.owners, Owners::Including(_)) {
        check_outsiders(tx, &tag, &stacks)?;
    }

    untag(tx, &tag);
    let known = tx.swarm_images().get(&id).map(|image| SwarmImage::clone(image));
    let is_new = known.is_none();
    let mut image = known.unwrap_or_else(|| SwarmImage {
        id,
        meta: Meta::default(),
        repository: pushed.reference.without_tag(),
        tags: BTreeMap::new(),
        platform: pushed.platform.clone(),
        holders: BTreeMap::new(),
        stacks: BTreeSet::new(),
        readers: BTreeSet::new(),
    });
    image.stacks = stacks;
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

fn owners(tables: &Tables, pushed: &Pushed, id: &ImageDigest) -> Result<BTreeSet<String>, Error> {
    let is_supported = capabilities::check(tables, Capability::StackRights);
    let builder = match &pushed.owners {
        Owners::Exactly(stacks) => return is_supported.map(|()| stacks.clone()),
        _ if is_supported.is_err() => return Ok(BTreeSet::new()),
        Owners::Including(stack) => Some(stack.as_str()),
        Owners::Inherited => None,
    };

    let tag = pushed.reference.with_tag();
    let is_upload = SwarmImage::stack_of_name(&tag).is_some();
    let mut owners = BTreeSet::from_iter(builder);

    if let Some(known) = tables.swarm_images().get(id) {
        // A token must not take a shared image away from the other stacks.
        if is_upload && !known.is_of_stacks() && known.stacks.is_empty() {
            return Ok(BTreeSet::new());
        }
        // An admin shares an image again by removing its names and pushing it.
        if builder.is_some() || known.tags.keys().any(|name| SwarmImage::stack_of_name(name).is_none()) {
            owners.extend(known.owners());
        }
    }
    if !is_upload {
        owners.extend(tables.swarm_images().by_tag(&tag).flat_map(|last| last.owners()));
    }
    Ok(owners.into_iter().map(String::from).collect())
}

/// The next task of another stack must not get a private image in place of the registry's.
fn check_outsiders(tables: &Tables, tag: &str, owners: &BTreeSet<String>) -> Result<(), Error> {
    for service in uploads::followers(tables, tag) {
        if let Some(stack) = service.spec.annotations.stack().filter(|stack| !owners.contains(*stack)) {
            return Err(Error::Precondition(format!(
                "service {} finds its image by the name {tag}, so it would run this one: choose another \
                 name, or give the image to stack {stack} too",
                service.name()
            )));
        }
    }
    Ok(())
}

/// Returns whether an image had the name.
fn untag(tx: &mut Transaction, tag: &str) -> bool {
    let tagged = Vec::from_iter(tx.swarm_images().by_tag(tag).map(|image| SwarmImage::clone(image)));
    let was_known = !tagged.is_empty();
    for mut image in tagged {
        image.tags.remove(tag);
        tx.update(image);
    }
    was_known
}

/// The holders from which the image can be read.
pub(crate) fn sources<'a>(tables: &'a Tables, image: &'a SwarmImage) -> impl Iterator<Item = &'a Arc<Node>> {
    let having = image.holders.iter().filter(|(_, holder)| **holder == Holder::Has);
    having.filter_map(|(node, _)| tables.node(node)).filter(|node| is_up(node))
}

/// After an election, the state of a node is unknown until it has registered again.
fn is_up(node: &Node) -> bool {
    matches!(node.status.state, NodeState::Ready | NodeState::Unknown)
}
