//! Drains a node with its volumes, or warns about the services that cannot leave it without them.

use std::collections::BTreeSet;

use anyhow::Result;
use proto::model::NodeId;
use proto::operation::DrainRequest;
use proto::stack::GetRevisionRequest;
use proto::volume::ListRequest;

use super::last_writes;
use crate::client::{Answer as _, Client, resolve};
use crate::command::volume::known::{self, Known};
use crate::command::volume::moving::MoveOptions;
use crate::command::volume::progress;
use crate::output::warning::warn;

pub async fn with_volumes(client: &Client, name: &str, options: &MoveOptions, force: bool) -> Result<()> {
    let node = resolve::machine(client, name).await?;
    let request = DrainRequest { node_id: node.id.to_string(), options: Some(options.to_message()?), force };
    let started = client.operations().drain(request).await.answer()?;
    started.notes.iter().for_each(warn);

    if options.detach { Ok(()) } else { progress::follow(client, &started.operation_ids).await }
}

pub async fn warnings(client: &Client, name: &str) -> Result<Vec<String>> {
    let node = resolve::machine(client, name).await?;
    let volumes = known::list(client, ListRequest::default()).await?;

    let warning = |service| {
        format!(
            "service {service} has data on node {name}: tasks that need them stay down until \
             \"swarmctl node update --availability active {name}\", or until a drain with --move-volumes has \
             moved them"
        )
    };
    let of_services = services_with_data(volumes.values(), &node.id).into_iter().map(warning);
    let mut warnings = Vec::from_iter(of_services);

    let stacks = with_data(volumes.values(), &node.id).filter_map(|known| known.volume.owner.as_ref());
    for stack in BTreeSet::from_iter(stacks) {
        if runs_on_one_node(client, stack.as_str()).await {
            warnings
                .push(format!("stack {stack} runs on one node, so all its services stay down with its data"));
        }
    }
    warnings.extend(last_writes::warnings(&volumes, &node));
    Ok(warnings)
}

/// A volume may outlive its stack.
async fn runs_on_one_node(client: &Client, stack: &str) -> bool {
    let request = GetRevisionRequest { name: stack.into(), revision: 0 };
    let spec =
        client.control().get_stack_revision(request).await.ok().and_then(|answer| answer.into_inner().spec);
    spec.is_some_and(|spec| !spec.home_node_id.is_empty())
}

fn services_with_data<'a>(volumes: impl Iterator<Item = &'a Known>, node: &NodeId) -> BTreeSet<&'a String> {
    let mut services = BTreeSet::new();
    for known in volumes {
        let follows = known.volume.node() == Some(node) && known.volume.holds_data();
        let has_own_copy = |service: &String| {
            let mut copies = known.volume.slot_copies.iter();
            copies.any(|copy| copy.service == *service && copy.place.node == *node && copy.place.holds_data())
        };
        services.extend(known.users.iter().filter(|service| follows || has_own_copy(service)));
    }
    services
}

fn with_data<'a>(volumes: impl Iterator<Item = &'a Known>, node: &NodeId) -> impl Iterator<Item = &'a Known> {
    volumes.filter(move |known| known.volume.node() == Some(node) && known.volume.holds_data())
}

#[cfg(test)]
mod tests {
    use proto::model::{Slot, SlotCopy, SlotMount, Volume, VolumeCopy, VolumeKind};

    use super::*;

    fn volume_of(service: &str, kind: VolumeKind, node: &str) -> Known {
        let copy = VolumeCopy {
            node: node.into(),
            hostname: node.into(),
            disk: None,
            has_data: true,
            is_blank: service == "web",
        };
        let volume = Volume { current: Some(copy), ..Volume::new("data".into(), kind) };
        Known { users: vec![service.into()], ..Known::bare(volume) }
    }

    #[test]
    fn each_service_that_is_tied_to_the_node_is_named_once() {
        let cache = SlotMount { service: "web".into(), slot: Slot(1), path: "/cache".into() };
        let mut scattered = volume_of("wiki", VolumeKind::Named, "drained");
        let place = scattered.volume.current.take().unwrap();
        scattered.volume.slot_copies.push(SlotCopy { service: "wiki".into(), slot: Slot(1), place });
        scattered.users.push("elsewhere".into());
        let volumes = [
            scattered,
            volume_of("db", VolumeKind::Named, "drained"),
            volume_of("db", VolumeKind::Named, "drained"),
            volume_of("queue", VolumeKind::Named, "other"),
            volume_of("web", VolumeKind::Unnamed(cache), "drained"),
        ];

        assert_eq!(Vec::from_iter(services_with_data(volumes.iter(), &"drained".into())), ["db", "wiki"]);
    }
}
