//! Finds the mounts that services inherit with `volumes_from`.
//!
//! An unnamed volume that others inherit is mounted by the name that it has in its slot, so that it keeps its data.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use compose::Node;
use proto::model::{Slot, SlotMount, VolumeName};

use super::project_files::has_one_task;
use super::{Context, Result, Service, is_set};

pub(super) struct Declared<'a> {
    pub node: &'a Node,
    pub read_only: bool,
    /// The name of an unnamed volume that several services have.
    pub shared_name: Option<VolumeName>,
}

/// The service's own mounts and the inherited ones, by their targets.
pub(super) fn mounts<'a>(
    context: &mut Context<'a>,
    service: &Service<'a>,
) -> Result<BTreeMap<&'a str, Declared<'a>>> {
    let mut mounts = BTreeMap::new();
    let mut seen = BTreeSet::new();
    let mut unread = VecDeque::from([(service.key, service.node, false)]);

    while let Some((key, service, read_only)) = unread.pop_front() {
        for node in service.items("volumes") {
            let target = node.text_of("target").unwrap_or_default();
            let is_wanted = || has_heirs(context.root(), key) || !service.items("pre_start").is_empty();
            let is_shared = is_unnamed(node) && has_one_task(service) && is_wanted();
            let slot =
                || SlotMount { service: context.service_name(key), slot: Slot(1), path: target.into() };

            mounts.entry(target).or_insert(Declared {
                node,
                read_only: read_only || is_set(node, "read_only"),
                shared_name: is_shared.then(|| slot().volume_name()),
            });
        }

        for source in service.items("volumes_from") {
            let (key, access) = split(source);
            let other = find(context, source, key)?;
            if seen.insert(key) {
                unread.push_back((key, other, read_only || access == "ro"));
            }
        }
    }
    Ok(mounts)
}

/// Returns the service that `source` names, and warns if it has volumes that cannot be shared.
fn find<'a>(context: &mut Context<'a>, source: &Node, key: &str) -> Result<&'a Node> {
    let service = context.root().at(&["services", key]).filter(|_| key != "container");
    let service =
        service.ok_or_else(|| source.says("it cannot work on a swarm: name a service of the project"))?;

    let mounts = service.items("volumes");
    if mounts.is_empty() {
        (context.warn)(source.says(format!(
            "the volumes of an image are not shared: list their paths under the volumes of {key}"
        )));
    } else if mounts.iter().any(is_unnamed) && !has_one_task(service) {
        (context.warn)(
            source.says(format!("each task of {key} has its own unnamed volumes, so they are not shared")),
        );
    }
    Ok(service)
}

/// `SERVICE[:ro|:rw]`
fn split(source: &Node) -> (&str, &str) {
    let text = source.text().unwrap_or_default();
    text.split_once(':').unwrap_or((text, "rw"))
}

fn is_unnamed(mount: &Node) -> bool {
    mount.text_of("type") == Some("volume") && mount.text_of("source").is_none()
}

fn has_heirs(project: &Node, key: &str) -> bool {
    let mut sources = project.entries("services").flat_map(|(_, service)| service.items("volumes_from"));
    sources.any(|source| split(source).0 == key)
}
