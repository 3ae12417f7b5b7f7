//! `secret create` and `config create`.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use proto::model::{Annotations, DataKind, DataSpec};

use super::{control, input};
use crate::client::Client;
use crate::units;

#[derive(Debug, Args)]
pub struct Create {
    /// Label of the secret or config
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label: Vec<(String, String)>,
    /// Treat the data as a template, which the node renders for each task
    #[arg(long, value_name = "DRIVER", value_parser = ["golang"], ignore_case = true)]
    template_driver: Option<String>,
    name: String,
    /// File with the data, or - for standard input
    #[arg(value_name = "FILE|-")]
    file: PathBuf,
}

impl Create {
    pub async fn run(self, client: &Client, kind: DataKind) -> Result<()> {
        let spec = DataSpec {
            kind,
            annotations: Annotations { name: self.name, labels: units::map(&self.label).into() },
            data: input::read(kind, &self.file)?,
            is_template: self.template_driver.is_some(),
        };
        let id = control::create(client, &spec).await?;
        input::warn_of_line_break(kind, spec.data.expose());
        Ok(try_println!("{id}")?)
    }
}
