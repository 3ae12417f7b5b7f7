//! `secret update` and `config update`: make a new version, and wait for the services that follow it.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Result, ensure};
use clap::Args;
use proto::model::{DataKind, Service};

use super::{control, input};
use crate::client::Client;
use crate::client::resolve::{self, Named as _};
use crate::client::save::save;
use crate::exit::Exit;
use crate::input::list_changes::change_map;
use crate::output::warning::{note, warn};
use crate::progress::WaitOptions;
use crate::progress::interrupt::Interrupted;
use crate::units;

#[derive(Debug, Args)]
pub struct Update {
    /// Add or change a label
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label_add: Vec<(String, String)>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    #[command(flatten)]
    wait_options: WaitOptions,
    name: String,
    /// File with the new data, or - for standard input [default: only the labels change]
    #[arg(value_name = "FILE|-")]
    file: Option<PathBuf>,
}

impl Update {
    pub async fn run(self, client: &Client, kind: DataKind) -> Result<()> {
        let (what, name) = (kind.name(), &self.name);
        ensure!(
            self.file.is_some() || !self.label_add.is_empty() || !self.label_rm.is_empty(),
            "nothing to change in {what} {name}: give a file, - for standard input, --label-add or --label-rm"
        );
        let data = self.file.as_deref().map(|path| input::read(kind, path)).transpose()?.unwrap_or_default();
        let mut is_new = false;
        let updated = save(async || {
            let mut object = control::find(client, kind, name).await?;
            object.spec.annotations.labels.edit(|labels| change_map(labels, &self.label_add, &self.label_rm));
            object.spec.data = Arc::clone(&data);
            let answer = control::update(client, &object).await;
            is_new = answer.as_ref().is_ok_and(|answer| answer.get_ref().id != object.id.as_str());
            Ok(answer)
        });
        let updated = updated.await?;
        updated.warnings.iter().for_each(warn);
        input::warn_of_line_break(kind, data.expose());
        try_println!("{}", updated.id)?;
        if self.file.is_some() && !is_new {
            note(format_args!("The data are the same as before: {what} {name} has no new version."));
        }
        if updated.services.is_empty() {
            return Ok(());
        }
        let mut services = Service::list(client, vec![], updated.services).await?;
        services.sort_by(|a, b| a.name().cmp(b.name()));
        let names = Vec::from_iter(services.iter().map(Service::name));
        note(format_args!("Services that follow: {}", names.join(", ")));
        self.wait_for_all(client, &services, &updated.id).await
    }

    /// The services are updated side by side, so the failure of one does not end the waiting for the others.
    async fn wait_for_all(&self, client: &Client, services: &[Service], version: &str) -> Result<()> {
        let mut failures = Vec::new();
        // A job gets the new version with its next run.
        for service in services.iter().filter(|service| !service.spec.mode.is_job()) {
            match self.wait_for(client, service, version).await {
                Err(error) if error.is::<Interrupted>() => return Err(error),
                Err(error) => {
                    let cause = error.downcast_ref::<Exit>().and_then(|exit| exit.cause.as_ref());
                    failures.push(format!("{:#}", cause.unwrap_or(&error)));
                }
                Ok(()) => {}
            }
        }
        resolve::fail_with(&failures)
    }

    async fn wait_for(&self, client: &Client, service: &Service, version: &str) -> Result<()> {
        Box::pin(self.wait_options.wait_for(client, service.id.as_str())).await?;
        // It may have gone back while the command waited for another service.
        let Some(now) = resolve::find_optional::<Service>(client, service.id.as_str()).await? else {
            return Ok(());
        };
        let name = service.name();
        ensure!(
            now.spec.task.container.data_references.iter().any(|reference| reference.id.as_str() == version),
            "service {name} does not have the new version of {} any more; see \"swarmctl service inspect --pretty {name}\"",
            self.name
        );
        Ok(())
    }
}
