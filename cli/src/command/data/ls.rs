//! `secret ls` and `config ls`.

use std::time::SystemTime;

use anyhow::Result;
use clap::Args;
use proto::model::{DataKind, DataObject};
use serde_json::{Value, json};

use super::control;
use crate::client::Client;
use crate::client::consistency::ReadOptions;
use crate::client::engine_api::pairs;
use crate::filter::Filters;
use crate::output::format::{Column, ListFormat};
use crate::units;

const FILTERS: [&str; 4] = ["id", "label", "name", "names"];
const COLUMNS: [Column; 5] = [
    ("ID", "ID"),
    ("NAME", "Name"),
    ("DRIVER", "Driver"),
    ("CREATED", "CreatedAt"),
    ("UPDATED", "UpdatedAt"),
];

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl Ls {
    pub async fn run(self, client: &Client, kind: DataKind) -> Result<()> {
        let conditions = self.filters.conditions(&FILTERS)?;
        let mut objects = control::list(&client.for_reads(self.read_options), kind, vec![], vec![]).await?;
        objects.retain(|object| {
            conditions.has_text("id", object.id.as_str())
                && conditions.has_text("name", object.name())
                && conditions.any("names", |name| name == object.name())
                && conditions.has_labels("label", &object.spec.annotations.labels)
        });
        objects.sort_by(|a, b| a.name().cmp(b.name()));
        let now = SystemTime::now();
        let columns = COLUMNS.into_iter().filter(|(_, field)| kind == DataKind::Secret || *field != "Driver");
        self.format
            .print(&Vec::from_iter(columns), &Vec::from_iter(objects.iter().map(|object| row(object, now))))
    }
}

fn row(object: &DataObject, now: SystemTime) -> Value {
    json!({
        "ID": object.id.as_str(),
        "Name": object.name(),
        // Docker shows the plugin that has the data.
        "Driver": "",
        "CreatedAt": units::ago(object.meta.created_at, now),
        "UpdatedAt": units::ago(object.meta.updated_at, now),
        "Labels": pairs(&object.spec.annotations.labels.to_map()).join(","),
        "Revision": object.revision,
    })
}
