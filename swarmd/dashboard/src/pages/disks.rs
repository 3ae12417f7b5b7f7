//! The disk space of all nodes, and what takes the space on one of them.

use std::cmp::Reverse;

use docker_json::answer::system::DiskUsage;
use docker_json::answer::{container, image, volume};
use maud::{Markup, html};
use proto::model::AccessRole;
use proto::stats::{DiskSpace, NodeSummary, Severity};
use swarm_client::shell_word;

use super::Page;
use crate::actions::{self, image::Prune};
use crate::address::Address;
use crate::api::{Api, Result, missing};
use crate::node_api::NodeApi;
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{NONE, badge, callout, empty, link, meter, section, short_digest, size, text};
use crate::visit::Visit;

pub async fn list(visit: &Visit) -> Result<Page> {
    let list = visit.api.summaries().list_nodes(visit.query(ROWS)).await?.into_inner();
    let table = table(["Node", "State", "Used", "Free"], list.nodes.iter().map(row));

    let body = html! {
        (paged(visit, ROWS, list.total, &table, ("No nodes", "")))
        p.muted { "Each row is the file system with the node's data root, as in " code { "swarmctl node df" } "." }
    };
    Ok(Page { title: "Disk space".into(), tools: search(visit, "Search nodes"), body })
}

fn row(node: &NodeSummary) -> [Markup; 4] {
    [
        link("disks", &node.id, &node.name),
        state(node.disk),
        html! { @if let Some(disk) = node.disk { div.load { (used(disk)) } } @else { (NONE) } },
        html! { @if let Some(disk) = node.disk { (size(disk.free_bytes)) } @else { (NONE) } },
    ]
}

fn state(disk: Option<DiskSpace>) -> Markup {
    match disk.map(|disk| disk.severity()) {
        None => badge(Severity::Idle, "no report"),
        Some(Severity::Critical) => badge(Severity::Critical, "full"),
        Some(Severity::Warning) => badge(Severity::Warning, "low"),
        Some(_) => badge(Severity::Healthy, "enough space"),
    }
}

fn used(disk: DiskSpace) -> Markup {
    let used = disk.total_bytes.saturating_sub(disk.free_bytes);
    html! {
        (size(used)) span.muted { " of " (size(disk.total_bytes)) " used" }
        (meter(used as f32 / disk.total_bytes as f32, disk.severity().max(Severity::Changing)))
    }
}

pub async fn one(visit: &Visit, id: &str) -> Result<Page> {
    let found = visit.api.summaries().list_nodes(visit.only(id)).await?.into_inner().nodes.pop();
    let node = found.ok_or_else(|| missing("node", id))?;
    let usage = Address::new(&["disk-usage"]).with("node", &node.id);

    let tools = html! {
        (state(node.disk))
        div.tools {
            a.button href=(Address::new(&["nodes", &node.id])) { "Node" }
            (actions::controls::<Prune>(visit, &node))
        }
    };
    let body = html! {
        (callout(node.condition.as_ref()))
        @if let Some(disk) = node.disk {
            div.card data-key="space" { (used(disk)) small { (size(disk.free_bytes)) " free" } }
        }
        @if visit.user.grant.role == AccessRole::Admin {
            div.disk-usage data-key=(visit.address.get("prunes")) data-load=(usage) data-keep {
                p.loading { "Measuring images, volumes and tasks" }
            }
            p.muted { "The totals on the command line: " code { "swarmctl node df --verbose " (text(&shell_word(&node.name))) } }
        } @else {
            (empty("The details need an admin", "They include images and volumes that do not belong to the swarm."))
        }
    };
    Ok(Page { title: format!("Disk of {}", node.name), tools, body })
}

/// The node reads all files of its volumes for this, so the script loads it only once.
pub async fn usage(api: &Api, address: &Address) -> Result<Markup> {
    let usage: DiskUsage =
        NodeApi::new(api, address.get("node")).get(&Address::new(&["system", "df"])).await?;

    let kinds = [
        ("Images", usage.layers_size, Vec::from_iter(usage.images.iter().map(Item::of_image))),
        ("Volumes", usage.volume_bytes(), Vec::from_iter(usage.volumes.iter().map(Item::of_volume))),
        ("Task files", usage.written_bytes(), Vec::from_iter(usage.containers.iter().map(Item::of_task))),
    ];
    Ok(html! {
        div.tiles {
            @for (title, bytes, _) in &kinds { div.card.tile { span.muted { (title) } strong { (size(*bytes)) } } }
        }
        p.muted { "The rest includes logs, standbys and other copies of volumes, the machine's own files, and the space that is reserved for root." }
        @for (title, _, items) in kinds {
            @if !items.is_empty() { (section(title, &largest(items))) }
        }
    })
}

/// Something that takes space.
struct Item {
    name: Markup,
    is_used: bool,
    bytes: Option<u64>,
}

impl Item {
    fn of_image(image: &image::Summary) -> Self {
        let name = match (&image.repo_tags[..], image.repo_digests.first()) {
            ([], Some(pinned)) => pinned.split('@').next().unwrap_or_default().into(),
            ([], None) => "<none>".into(),
            (tags, _) => tags.join(", "),
        };
        let name = html! {
            span.image { (text(&name)) }
            small {
                (short_digest(&image.id))
                @if let Ok(shared @ 1..) = u64::try_from(image.shared_size) { " · shares " (size(shared)) " with other images" }
            }
        };
        Self { name, is_used: image.containers > 0, bytes: Some(image.size) }
    }

    fn of_volume(volume: &volume::Volume) -> Self {
        let is_used = volume.usage_data.as_ref().is_none_or(|usage| usage.ref_count > 0);
        Self { name: html! { (text(&volume.name)) }, is_used, bytes: volume.size_bytes() }
    }

    fn of_task(task: &container::Summary) -> Self {
        let name = task.names.first().unwrap_or(&task.id).trim_start_matches('/');
        Self { name: html! { (text(name)) }, is_used: task.state != "exited", bytes: task.sizes.written }
    }

    fn row(self) -> [Markup; 3] {
        let state =
            if self.is_used { badge(Severity::Healthy, "in use") } else { badge(Severity::Idle, "unused") };
        [self.name, state, html! { (self.bytes.map_or_else(|| NONE.into(), size)) }]
    }
}

fn largest(mut items: Vec<Item>) -> Markup {
    let left_out = items.len().saturating_sub(ROWS as usize);
    items.sort_by_key(|item| Reverse(item.bytes));
    items.truncate(ROWS as usize);

    html! {
        (table(["Name", "State", "Size"], items.into_iter().map(Item::row)))
        @if left_out > 0 { p.muted { "And " (left_out) " smaller ones." } }
    }
}
