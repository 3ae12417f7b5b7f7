//! `stack ps`: lists the tasks of a stack.

use anyhow::Result;
use clap::Args;

use super::selection;
use crate::client::Client;
use crate::command::service;
use crate::command::task::table::TaskTable;

#[derive(Debug, Args)]
pub struct Ps {
    #[command(flatten)]
    table: TaskTable,
    /// The stack [default: the project in the current directory], and some of its services [default: all]
    #[arg(value_name = "STACK|SERVICE")]
    words: Vec<String>,
}

impl Ps {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &self.table.client(client);
        service::ps::print(client, &self.table, &selection::services(client, &self.words).await?).await
    }
}
