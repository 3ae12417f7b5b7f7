//! Takes services back to Docker, with what they have written. After an interruption, it can be run again.

mod plan;

use anyhow::{Context as _, Result, anyhow};
use docker_json::answer::volume::List;
use proto::model::Volume;
use proto::volume::ListRequest;

use self::plan::{Plan, Stock};
use super::survey::Survey;
use super::{incomplete, step};
use crate::client::{Answer as _, resolve};
use crate::import::Import;
use crate::import::api::service::Service;
use crate::import::copy_back::{self, CopyBack, WITHOUT_COPY};
use crate::import::volumes::is_directory;
use crate::output::warning::warn;

pub struct Undo<'a> {
    /// As Docker has them.
    services: Vec<&'a Service>,
    /// `None` with `--no-copy-back`.
    plan: Option<Plan>,
}

impl<'a> Undo<'a> {
    /// Changes nothing.
    pub async fn plan(
        import: &Import,
        survey: &Survey,
        services: Vec<&'a Service>,
        may_copy_back: bool,
    ) -> Result<Self> {
        if !may_copy_back {
            return Ok(Self { services, plan: None });
        }

        let mut copied = Vec::new();
        for &service in &services {
            if !incomplete::is_marked(import, service).await? {
                copied.push(service);
            }
        }

        let stock = Box::pin(observe(import, survey)).await?;
        let plan =
            plan::plan(survey, &stock, &copied).map_err(|error| anyhow!("{error:#}; {WITHOUT_COPY}"))?;
        plan.warnings.iter().for_each(warn);
        Ok(Self { services, plan: Some(plan) })
    }

    pub fn names(&self) -> String {
        Vec::from_iter(self.services.iter().map(|service| service.name())).join(", ")
    }

    pub fn announcement(&self) -> String {
        let removal = format!("This removes {} from this swarm", self.names());
        match &self.plan {
            None => format!("{removal}. In Docker, they lack all data written since the import."),
            Some(plan) if plan.copies.is_empty() => format!("{removal}, and starts them in Docker again."),
            Some(_) => format!("{removal}, copies their volumes back, and starts them in Docker again."),
        }
    }

    pub async fn run(&self, import: &Import) -> Result<()> {
        let mut machines = Vec::new();
        for (machine, copies) in self.plan.iter().flat_map(|plan| &plan.copies) {
            let prepared = CopyBack::prepare(import, machine, copies).await;
            machines
                .push(prepared.map_err(|error| anyhow!("on {}: {error:#}; {WITHOUT_COPY}", machine.name))?);
        }

        step::remove_ours(import, &self.services).await?;
        let copied = copy_back::run(import, machines).await;
        copied.with_context(|| format!("the services are down: run --undo again, or {WITHOUT_COPY}"))?;

        step::start_in_docker(import, &self.services).await?;
        incomplete::unmark(import, &self.services).await
    }
}

async fn observe(import: &Import, survey: &Survey) -> Result<Stock> {
    let mut stock = Stock::default();
    for machine in survey.machines.values() {
        let listed = machine.api(&import.client).get(&["volumes"]).json::<List>().await;
        let listed = listed.with_context(|| format!("cannot list the volumes of {}", machine.name))?;

        let directories = listed.volumes.into_iter().filter(is_directory);
        stock.on_disks.extend(directories.map(|volume| (machine.clone(), volume.name)));
    }

    let listed = import.client.volumes().list(ListRequest::default()).await.answer()?.volumes;
    let records: Vec<Volume> = resolve::model(listed.into_iter().filter_map(|it| it.volume).collect())?;
    for record in records {
        if record.is_undecided() {
            stock.undecided.insert(record.id.to_string());
        } else if let Some(node) = record.node().filter(|_| record.has_data()) {
            stock.current.insert(record.id.to_string(), node.to_string());
        }
    }
    Ok(stock)
}
