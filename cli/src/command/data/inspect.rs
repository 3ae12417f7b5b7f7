//! `secret inspect` and `config inspect`.

use anyhow::{Context as _, Result};
use clap::Args;
use proto::model::{DataKind, DataObject};

use super::control;
use crate::client::Client;
use crate::client::consistency::ReadOptions;
use crate::output::format::PrettyFormat;
use crate::output::pretty::Page;
use crate::units;

#[derive(Debug, Args)]
pub struct Inspect {
    #[command(flatten)]
    format: PrettyFormat,
    #[command(flatten)]
    read_options: ReadOptions,
    /// Names or ids; a retired version is found by its whole id
    #[arg(required = true, value_name = "NAME|ID")]
    names: Vec<String>,
}

impl Inspect {
    pub async fn run(self, client: &Client, kind: DataKind) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let mut objects = Vec::new();
        for name in &self.names {
            let present = control::find_optional(client, kind, name).await?;
            let id = present.as_ref().map_or(name.as_str(), |object| object.id.as_str());
            let object = control::get(client, kind, id).await?;
            objects.push(object.with_context(|| format!("no such {}: {name}", kind.name()))?);
        }
        self.format.print(&objects, docker_json::data_object, page)
    }
}

fn page(object: &DataObject) -> Page {
    let mut page = Page::new(24);
    page.field("ID", &object.id);
    page.field("Name", object.name());
    page.labels("Labels", " - ", &object.spec.annotations.labels);
    page.field(
        "Revision",
        format_args!("{}{}", object.revision, if object.is_retired { " (retired)" } else { "" }),
    );
    page.optional("Template driver", object.spec.is_template.then_some("golang"));
    page.field("Created at", units::timestamp(object.meta.created_at));
    page.field("Updated at", units::timestamp(object.meta.updated_at));
    if object.spec.kind == DataKind::Config {
        let data = String::from_utf8_lossy(object.spec.data.expose());
        page.section("Data", |page| data.lines().for_each(|line| page.line(line)));
    }
    page
}
