//! The services of a stack whose tag has moved, as far as earlier checks know.

use std::time::SystemTime;

use maud::{Markup, html};
use proto::source::{Outdated, OutdatedRequest};

use crate::actions::newer_images::Subject;
use crate::api::Result;
use crate::parts::list::{ROWS, table};
use crate::parts::{self, ago, image, link, rough_duration, short_digest};
use crate::visit::Visit;

/// A page is loaded every two seconds, so it asks no registry.
pub async fn read(visit: &Visit, stack: &str) -> Result<Subject> {
    let request = OutdatedRequest { stack: stack.into(), is_cached: true };
    let outdated = visit.api.image_updates().list(request).await?.into_inner().services;
    Ok(Subject { stack: stack.into(), outdated })
}

pub fn section(outdated: &[Outdated]) -> Markup {
    let rows = outdated.iter().take(ROWS as usize).map(row);
    let table = table(["Service", "Image", "Runs", "Newest", "Found", "Update"], rows);
    html! { @if !outdated.is_empty() { (parts::section("Newer images", &table)) } }
}

fn row(outdated: &Outdated) -> [Markup; 6] {
    let update_at = outdated.update_at.and_then(|time| SystemTime::try_from(time).ok());
    let update = match update_at.map(|time| time.duration_since(SystemTime::now())) {
        Some(Ok(left)) => format!("automatic, in {}", rough_duration(left)),
        Some(Err(_)) => "automatic, due".into(),
        None if outdated.was_rolled_back => "by hand, since it was tried".into(),
        None => "by hand".into(),
    };

    [
        link("services", &outdated.service, &outdated.service),
        image(&outdated.image),
        short_digest(&outdated.current_digest),
        short_digest(&outdated.newest_digest),
        html! { @if let Some(time) = outdated.seen_at { (ago(time)) } },
        html! { (update) },
    ]
}
