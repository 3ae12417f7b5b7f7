//! `stack ps`: lists the tasks of a stack.

use anyhow::Result;
use clap::Args;

use super::members;
use crate::client::Client;
use crate::command::service;
use crate::command::task::table::TaskTable;

#[derive(Debug, Args)]
pub struct Ps {
    #[command(flatten)]
    table: TaskTable,
    stack: String,
}

impl Ps {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &self.table.client(client);
        service::ps::print(client, &self.table, &members::services(client, &self.stack).await?).await
    }
}
