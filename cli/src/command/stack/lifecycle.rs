//! `stack stop`, `stack start` and `stack restart`.

use anyhow::Result;
use clap::Args;
use proto::stack::StackServicesRequest;

use super::selection::StackOptions;
use crate::client::{Client, idempotent};
use crate::progress::WaitOptions;

#[derive(Clone, Copy, Debug)]
pub enum Verb {
    Stop,
    Start,
    Restart,
}

#[derive(Debug, Args)]
#[command(mut_arg("detach", |flag| flag.help("Do not wait for the tasks")))]
pub struct Services {
    #[command(flatten)]
    stack: StackOptions,
    #[command(flatten)]
    wait_options: WaitOptions,
    /// Services of the stack [default: all]; outside of a project's folder, the first word names the stack
    #[arg(value_name = "SERVICE")]
    words: Vec<String>,
}

impl Services {
    pub async fn run(self, client: &Client, verb: Verb) -> Result<()> {
        let (members, wanted) = self.stack.split(client, &self.words).await?;
        let services = wanted.iter().map(|name| Ok(members.require(name)?.name().to_owned()));
        let request =
            StackServicesRequest { services: services.collect::<Result<_>>()?, name: members.stack };

        let call = async |request| match verb {
            Verb::Stop => client.control().stop_stack(request).await,
            Verb::Start => client.control().start_stack(request).await,
            Verb::Restart => client.control().restart_stack(request).await,
        };
        let progress = idempotent::send(request, call).await?.progress.unwrap_or_default();

        let result = match verb {
            Verb::Stop => "stopped",
            Verb::Start => "started",
            Verb::Restart => "restarted",
        };
        self.wait_options.wait_for_services(client, &progress, result).await
    }
}
