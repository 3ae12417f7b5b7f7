//! `service rollback`: restores the settings before the last update.

use anyhow::Result;
use clap::Args;

use super::update::roll_back;
use crate::client::Client;
use crate::input::left_data::LeftData;
use crate::progress::WaitOptions;

#[derive(Debug, Args)]
pub struct Rollback {
    #[command(flatten)]
    left_data: LeftData,
    #[command(flatten)]
    wait_options: WaitOptions,
    #[arg(value_name = "SERVICE")]
    service: String,
}

impl Rollback {
    pub async fn run(self, client: &Client) -> Result<()> {
        roll_back(client, &self.service, &self.left_data, self.wait_options).await
    }
}
