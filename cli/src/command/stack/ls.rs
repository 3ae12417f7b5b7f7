//! `stack ls`: lists the stacks.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use proto::model::Service;
use serde_json::json;

use crate::client::Client;
use crate::client::consistency::ReadOptions;
use crate::client::resolve::Named as _;
use crate::output::format::{Column, ListFormat};

const COLUMNS: [Column; 2] = [("NAME", "Name"), ("SERVICES", "Services")];

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        let services = Service::list(&client.for_reads(self.read_options), vec![], vec![]).await?;
        let mut stacks = BTreeMap::<&str, usize>::new();
        for stack in services.iter().filter_map(Service::member_of) {
            *stacks.entry(stack).or_default() += 1;
        }
        // Docker's client prints the number as a string too.
        let rows = stacks.iter().map(|(name, count)| json!({ "Name": name, "Services": count.to_string() }));
        self.format.print(&COLUMNS, &Vec::from_iter(rows))
    }
}
