//! The images that services run, and the images that the swarm holds itself.

use std::collections::BTreeMap;

use maud::{Markup, html};
use proto::image::{ListRequest, Listed};
use proto::model::{AccessRole, SwarmImage};
use proto::stats::{Query, ServiceSummary, Severity};
use swarm_client::image_name::without_hub;

use super::Page;
use crate::actions::{self, image::Remove};
use crate::api::{Result, model};
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{NONE, ago, badge, chips, link, number, short_digest, text};
use crate::visit::Visit;

/// The services whose images are listed, so that a refresh stays cheap in any swarm.
const MAX_SERVICES: u32 = 1000;
const MAX_NAMED_USERS: usize = 5;

/// One version of an image.
#[derive(Default)]
struct Image {
    /// As a service names it.
    name: String,
    digest: String,
    users: Vec<String>,
    held: Option<Held>,
}

struct Held {
    image: SwarmImage,
    available_on: Vec<String>,
    is_spreading: bool,
}

pub async fn page(visit: &Visit) -> Result<Page> {
    let query = Query { limit: MAX_SERVICES, ..visit.scope() };
    let services = visit.api.summaries().list_services(query).await?.into_inner();
    let held = visit.api.images().list(ListRequest::default()).await?.into_inner().images;

    let mut images = join(services.services, held)?;
    images.retain(|it| {
        [&it.name, &it.digest].into_iter().chain(&it.users).any(|text| visit.searches_for(text))
    });

    let rows = visit.page_of(&images, ROWS).map(|image| row(visit, image));
    let table = table(["Image", "Services", "Location", "Pushed", "Actions"], rows);
    let advice = "The images of services appear here, and so does each `swarmctl image push --swarm`.";

    let body = html! {
        (paged(visit, ROWS, images.len() as u32, &table, ("No images", advice)))
        @if services.total > MAX_SERVICES {
            p.muted { "This covers " (number(MAX_SERVICES.into())) " of " (number(services.total.into())) " services." }
        }
        @if visit.user.grant.role == AccessRole::Admin {
            p { a href="/disks" { "See and prune the images on each node" } }
        }
    };
    Ok(Page { title: "Images".into(), tools: search(visit, "Search images"), body })
}

/// Returns an entry for each name and digest, sorted by name.
fn join(services: Vec<ServiceSummary>, held: Vec<Listed>) -> Result<Vec<Image>> {
    let mut images = BTreeMap::<(String, String), Image>::new();
    for service in services {
        let (name, digest) = service.image.split_once('@').unwrap_or((&service.image, ""));
        entry(&mut images, name, digest).users.push(service.name);
    }

    for Listed { image, mut available_on, is_spreading } in held {
        available_on.sort();
        let image: SwarmImage = model(image.unwrap_or_default())?;
        let digest = image.id.as_str();

        // A service may still run it under a name that has moved on.
        let in_use = images.values().filter(|known| known.digest == digest).map(|known| &known.name);
        let mut names = Vec::from_iter(in_use.chain(image.tags.keys()).cloned());
        if names.is_empty() {
            names.push(format!("{}:<none>", image.repository));
        }

        for name in names {
            let held = Held { image: image.clone(), available_on: available_on.clone(), is_spreading };
            entry(&mut images, &name, digest).held = Some(held);
        }
    }
    Ok(images.into_values().collect())
}

fn entry<'a>(images: &'a mut BTreeMap<(String, String), Image>, name: &str, digest: &str) -> &'a mut Image {
    let key = (without_hub(name).into(), digest.into());
    images.entry(key).or_insert_with_key(|(name, digest)| Image {
        name: name.clone(),
        digest: digest.clone(),
        ..Image::default()
    })
}

fn row(visit: &Visit, Image { name, digest, users, held }: &Image) -> [Markup; 5] {
    let owns_name = held.iter().flat_map(|held| held.image.tags.keys()).any(|tag| without_hub(tag) == name);

    [
        html! {
            span.image { (text(name)) }
            small { @if digest.is_empty() { "not pinned to a digest" } @else { (short_digest(digest)) } }
        },
        html! {
            @for user in users.iter().take(MAX_NAMED_USERS) { div { (link("services", user, user)) } }
            @if users.len() > MAX_NAMED_USERS { small { "and " (users.len() - MAX_NAMED_USERS) " more" } }
            @if users.is_empty() { (NONE) }
        },
        html! { @if let Some(held) = held { (location(held)) } @else { span.muted { "its registry" } } },
        html! { @if let Some(held) = held { (ago(held.image.meta.created_at)) } },
        html! { @if owns_name { (actions::row_controls::<Remove>(visit, name)) } },
    ]
}

fn location(held: &Held) -> Markup {
    let owners = Vec::from_iter(held.image.owners());

    html! {
        @if held.available_on.is_empty() {
            (badge(Severity::Warning, "no ready node holds it"))
        } @else {
            "held by " (chips(held.available_on.iter().cloned()))
            @if held.is_spreading { (badge(Severity::Changing, "copying")) }
        }
        @if !owners.is_empty() { small { "only for " (text(&owners.join(", "))) } }
    }
}
