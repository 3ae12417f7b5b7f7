//! `stack outdated`: lists the services whose tag has moved, and updates them.

use std::time::SystemTime;

use anyhow::Result;
use clap::Args;
use proto::model::short_digest;
use proto::source::{Outdated as Row, OutdatedRequest, StackRequest};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client};
use crate::output::format::{Column, ListFormat};
use crate::output::warning::{Lines, warn};
use crate::progress::WaitOptions;
use crate::units;

const COLUMNS: [Column; 5] = [
    ("SERVICE", "Service"),
    ("IMAGE", "Image"),
    ("RUNS", "ShortDigest"),
    ("NEWEST", "ShortNewestDigest"),
    ("UPDATE", "Update"),
];

#[derive(Debug, Args)]
pub struct Outdated {
    /// Name of the stack [default: all stacks]
    stack: Option<String>,
    /// Deploy the newer images, and roll the stack back if a service fails
    #[arg(long, requires = "stack", conflicts_with = "format")]
    update: bool,
    #[command(flatten)]
    format: ListFormat,
}

impl Outdated {
    pub async fn run(self, client: &Client) -> Result<()> {
        let stack = self.stack.unwrap_or_default();
        if self.update {
            return update(client, stack).await;
        }

        let answer =
            client.image_updates().list(OutdatedRequest { stack, is_cached: false }).await.answer()?;
        self.format.print(&COLUMNS, &Vec::from_iter(answer.services.iter().map(row)))?;
        if answer.errors.is_empty() { Ok(()) } else { Err(Lines(answer.errors).into()) }
    }
}

async fn update(client: &Client, stack: String) -> Result<()> {
    let answer = client.image_updates().apply(StackRequest { stack: stack.clone() }).await.answer()?;
    answer.warnings.iter().for_each(warn);
    if answer.services.is_empty() {
        return Ok(try_println!("stack {stack} is up to date")?);
    }

    for Row { service, image, newest_digest, .. } in &answer.services {
        try_println!("update service {service}: {image} to {}", short_digest(newest_digest))?;
    }
    WaitOptions::default().wait_for_numbered_rollout(client, &stack, answer.rollout).await
}

fn row(service: &Row) -> Value {
    let time = |time: Option<prost_types::Timestamp>| SystemTime::try_from(time?).ok();
    let update = match time(service.update_at).map(|time| time.duration_since(SystemTime::now())) {
        Some(Ok(left)) => format!("in {}", units::age(left).to_lowercase()),
        Some(Err(_)) => "due".into(),
        None if service.was_rolled_back => "by hand, since it was tried".into(),
        None => "by hand".into(),
    };

    json!({
        "Stack": service.stack,
        "Service": service.service,
        "Image": service.image,
        "Digest": service.current_digest,
        "ShortDigest": short_digest(&service.current_digest),
        "NewestDigest": service.newest_digest,
        "ShortNewestDigest": short_digest(&service.newest_digest),
        "SeenAt": time(service.seen_at).map(units::timestamp).unwrap_or_default(),
        "Update": update,
    })
}
