//! `stack logs`: prints the output of a stack's services. It follows those that exist when the command starts.

use anyhow::Result;
use clap::Args;
use proto::model::Service;
use proto::wire::KeptLogSelector;

use super::selection;
use crate::client::Client;
use crate::command::service::logs::LogOptions;

#[derive(Debug, Args)]
pub struct Logs {
    #[command(flatten)]
    options: LogOptions,
    /// The stack [default: the project in the current directory], and some of its services [default: all]
    #[arg(value_name = "STACK|SERVICE")]
    words: Vec<String>,
}

impl Logs {
    pub async fn run(self, client: &Client) -> Result<()> {
        self.options.check()?;
        let services = match selection::services(client, &self.words).await {
            Ok(services) => services,
            Err(missing) => {
                let Some(kept) = self.of_removed_services() else { return Err(missing) };
                return self.options.print_removed(client, vec![kept], missing).await;
            }
        };

        let stack = services.first().and_then(Service::member_of).unwrap_or_default();
        let is_whole_stack = self.words.is_empty() || self.words == [stack];
        let named = services.iter().filter(|_| !is_whole_stack).map(|service| service.name().to_owned());
        let kept =
            KeptLogSelector { stack: stack.into(), service_names: named.collect(), ..Default::default() };
        self.options.print_services(client, &services, kept).await
    }

    fn of_removed_services(&self) -> Option<KeptLogSelector> {
        let stack =
            selection::stack_or_project(self.words.first().cloned()).ok().filter(|name| !name.is_empty())?;
        let names =
            self.words.iter().skip(1).flat_map(|word| [translate::service_name(&stack, word), word.clone()]);
        Some(KeptLogSelector { service_names: names.collect(), stack, ..Default::default() })
    }
}
