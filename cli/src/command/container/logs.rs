//! `logs`: shows the output of a container.

use anyhow::{Result, anyhow};
use clap::Args;

use crate::client::engine_api::frames::Printer;
use crate::client::engine_api::{EngineApi, is_not_found};
use crate::units;

#[derive(Debug, Args)]
pub struct Logs {
    /// Show the labels and environment variables that the log driver's options select
    #[arg(long)]
    details: bool,
    /// Follow the output until the container stops
    #[arg(short, long)]
    follow: bool,
    /// Only show output since this time: a time in RFC 3339, seconds since 1970, or a duration such as 10m
    #[arg(long, value_name = "TIME", value_parser = units::unix_time)]
    since: Option<String>,
    /// Only show output before this time
    #[arg(long, value_name = "TIME", value_parser = units::unix_time)]
    until: Option<String>,
    /// Number of lines to show from the end
    #[arg(short = 'n', long, default_value = "all", value_name = "N", allow_negative_numbers = true)]
    tail: String,
    /// Show the time of each line
    #[arg(short, long)]
    timestamps: bool,
    container: String,
}

impl Logs {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let container = api.inspect_container(&self.container).await.map_err(|error| {
            if is_not_found(&error) {
                anyhow!("{error:#}: for a service, use \"swarmctl stack logs\" or \"swarmctl service logs\"")
            } else {
                error
            }
        })?;
        let request = api
            .get(&["containers", &container.id, "logs"])
            .query("stdout", true)
            .query("stderr", true)
            .query("follow", self.follow)
            .query("timestamps", self.timestamps)
            .query("details", self.details)
            .query("tail", &self.tail)
            .optional("since", self.since.as_ref())
            .optional("until", self.until.as_ref());
        let mut output = request.send().await?;
        let mut printer = Printer::new(container.config.tty);
        while let Some(chunk) = output.chunk().await? {
            printer.print(&chunk).await?;
        }
        Ok(())
    }
}
