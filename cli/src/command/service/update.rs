//! `service update`: changes a service.

mod lists;

use std::time::SystemTime;

use anyhow::{Result, bail};
use clap::Args;
use clap::builder::BoolishValueParser;
use proto::model::{Network, NetworkMode, Service};
use proto::wire;
use proto::wire::update_service_request::Rollback;
use swarm_client::service_image;

use super::name_resolution::NameResolution;
use super::options::{self, Options};
use super::{image, restart};
use crate::client::save::save;
use crate::client::{Client, resolve};
use crate::input::left_data::LeftData;
use crate::input::list_changes::{change_by_key, change_environment, change_map};
use crate::input::publish::{self, Publish};
use crate::input::settings;
use crate::output::warning::{note, warn};
use crate::progress::{Change, WaitOptions, service_of};
use crate::units;

#[derive(Debug, Args)]
#[command(args_override_self = true, mut_args = options::with_any_value)]
pub struct Update {
    /// New image
    #[arg(long)]
    image: Option<String>,
    /// Arguments for the image's entry point
    #[arg(long, value_name = "COMMAND", value_parser = settings::words)]
    args: Option<std::vec::Vec<String>>,
    /// Replace all tasks even if nothing else changes; a job runs again
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", hide_default_value = true, value_name = "BOOL", value_parser = BoolishValueParser::new(), action = clap::ArgAction::Set)]
    force: bool,
    /// Restore the settings from before the last update; cannot be combined with other changes
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", hide_default_value = true, value_name = "BOOL", value_parser = BoolishValueParser::new(), action = clap::ArgAction::Set)]
    rollback: bool,
    #[command(flatten)]
    options: Options,
    /// Attach to a network: a name, host, none, or name=<network>,alias=<name>
    #[arg(long, value_name = "NETWORK", value_parser = settings::network)]
    network_add: Vec<wire::NetworkAttachmentConfig>,
    /// Detach from a network
    #[arg(long, value_name = "NETWORK")]
    network_rm: Vec<String>,
    /// Publish a port, or replace the one with the same published port; written as for "service create --publish"
    #[arg(long, value_name = "PORT", value_parser = publish::parse)]
    publish_add: Vec<Publish>,
    /// Remove the ports with this target, or with <published>:<target> exactly one
    #[arg(long, value_name = "PORT", value_parser = publish::parse_filter)]
    publish_rm: Vec<Publish>,
    #[command(flatten)]
    traffic: options::TrafficChanges,
    /// Add or change an environment variable
    #[arg(long, value_name = "KEY=VALUE", value_parser = settings::environment)]
    env_add: Vec<String>,
    /// Remove an environment variable
    #[arg(long, value_name = "KEY")]
    env_rm: Vec<String>,
    /// Add or change a label of the service
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label_add: Vec<(String, String)>,
    /// Remove a label of the service
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Add or change a label of the containers
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    container_label_add: Vec<(String, String)>,
    /// Remove a label of the containers
    #[arg(long, value_name = "KEY")]
    container_label_rm: Vec<String>,
    #[command(flatten)]
    files: lists::Files,
    #[command(flatten)]
    process: lists::Process,
    #[command(flatten)]
    placement: lists::Placement,
    #[command(flatten)]
    name_resolution: NameResolution,
    #[command(flatten)]
    left_data: LeftData,
    #[command(flatten)]
    wait_options: WaitOptions,
    #[arg(value_name = "SERVICE")]
    service: String,
}

/// Restores the settings that the service `name` had before its last update.
pub async fn roll_back(
    client: &Client,
    name: &str,
    left_data: &LeftData,
    wait_options: WaitOptions,
) -> Result<()> {
    let mut undone: Option<Service> = None;
    let answer = save(async || {
        let service: Service = resolve::find(client, name).await?;
        if service.previous_spec.is_none() {
            bail!(
                "service {name} has not been updated yet, or was already rolled back: there is nothing to return to"
            );
        }
        if undone.get_or_insert_with(|| service.clone()).spec_version != service.spec_version {
            bail!(
                "service {name} was updated by somebody else meanwhile: look at it, and repeat the rollback"
            );
        }
        let request = wire::UpdateServiceRequest {
            service_id: service.id.to_string(),
            service_version: Some(wire::Version { index: service.meta.version }),
            spec: None,
            rollback: Rollback::Previous.into(),
            left_data: left_data.names.clone(),
            may_be_deploy: false,
        };
        Ok(client.control().update_service(request).await)
    });
    let answer = answer.await?;
    answer.warnings.iter().for_each(warn);

    let service = service_of(answer.service)?;
    try_println!("{name}")?;
    wait_options.wait_for_change(client, &Change::new(undone, service)).await
}

impl Update {
    pub async fn run(self, client: &Client) -> Result<()> {
        if self.rollback {
            let service: Service = resolve::find(client, &self.service).await?;
            let before = wire::ServiceSpec::from(service.spec.as_ref());
            let mut spec = before.clone();
            self.change(client, &service, &mut spec).await?;
            if spec != before {
                bail!("--rollback restores the previous settings: it cannot be combined with changes");
            }
            return roll_back(client, &self.service, &self.left_data, self.wait_options).await;
        }
        let (mut resolved, mut before) = (None, None);
        let answer = save(async || {
            let service: Service = resolve::find(client, &self.service).await?;
            let mut spec = wire::ServiceSpec::from(service.spec.as_ref());
            self.change(client, &service, &mut spec).await?;
            if self.image.is_some() {
                self.resolve_image(client, spec.task.get_or_insert_default(), &service, &mut resolved).await;
            }
            let request = wire::UpdateServiceRequest {
                service_id: service.id.to_string(),
                service_version: Some(wire::Version { index: service.meta.version }),
                spec: Some(spec),
                rollback: Rollback::None.into(),
                left_data: self.left_data.names.clone(),
                may_be_deploy: false,
            };
            before = Some(service);
            Ok(client.control().update_service(request).await)
        });
        let answer = answer.await?;
        let service = service_of(answer.service)?;
        answer.warnings.iter().for_each(warn);
        restart::warning(&service.spec.task.restart).into_iter().for_each(warn);
        if let Some(resolved) = resolved {
            resolved.show_warning();
        }
        try_println!("{}", self.service)?;
        options::announcement(before.as_ref(), &service, SystemTime::now()).into_iter().for_each(note);
        self.wait_options.wait_for_change(client, &Change::new(before, service)).await
    }

    async fn change(&self, client: &Client, service: &Service, spec: &mut wire::ServiceSpec) -> Result<()> {
        self.change_networks(client, &mut spec.task.get_or_insert_default().networks).await?;
        self.change_settings(service, spec)
    }

    /// Makes the changes that need no other objects.
    pub(super) fn change_settings(&self, service: &Service, spec: &mut wire::ServiceSpec) -> Result<()> {
        self.change_ports(service, spec);
        self.traffic.change(spec)?;
        let annotations = spec.annotations.get_or_insert_default();
        change_map(&mut annotations.labels, &self.label_add, &self.label_rm);
        let task = spec.task.get_or_insert_default();
        if self.force {
            task.force_update += 1;
        }
        self.placement.change(task)?;
        self.change_container(task.container_mut())?;
        self.options.apply(service.spec.mode, spec)
    }

    /// Docker removes nothing if no port matches, and scripts rely on that.
    fn change_ports(&self, service: &Service, spec: &mut wire::ServiceSpec) {
        let chosen = &service.endpoint.ports;
        if self.publish_rm.iter().any(|filter| !chosen.iter().any(|config| filter.matches(config))) {
            warn("--publish-rm: the service has no such port; one number means the target port, and TCP");
        }
        let ports = publish::change(&service.spec.ports, chosen, &self.publish_add, &self.publish_rm);
        spec.endpoint.get_or_insert_default().ports = ports.iter().map(Into::into).collect();
    }

    /// Adds the digest to the new image. The registry is asked only once, even if the change has to be repeated.
    async fn resolve_image(
        &self,
        client: &Client,
        task: &mut wire::TaskSpec,
        service: &Service,
        resolved: &mut Option<image::Resolved>,
    ) {
        let answer = match resolved.take() {
            Some(answer) => answer,
            None => {
                self.options
                    .image
                    .resolve(client, task.container_mut(), &service.spec.task.container.image)
                    .await
            }
        };
        resolved.insert(answer).apply(task);
    }

    async fn change_networks(
        &self,
        client: &Client,
        networks: &mut Vec<wire::NetworkAttachmentConfig>,
    ) -> Result<()> {
        for name in &self.network_rm {
            let target = network_target(client, name).await?;
            let before = networks.len();
            networks.retain(|attachment| attachment.target != target);
            if networks.len() == before {
                bail!("--network-rm {name}: the service is not attached to it");
            }
        }
        for added in &self.network_add {
            let target = network_target(client, &added.target).await?;
            let added = wire::NetworkAttachmentConfig { target, ..added.clone() };
            change_by_key(networks, [added], |attachment| attachment.target.clone());
        }
        Ok(())
    }

    fn change_container(&self, container: &mut wire::ContainerSpec) -> Result<()> {
        if let Some(image) = &self.image {
            service_image::change(container, image);
        }
        if let Some(args) = &self.args {
            container.args.clone_from(args);
        }
        change_environment(&mut container.env, &self.env_add, &self.env_rm);
        change_map(&mut container.labels, &self.container_label_add, &self.container_label_rm);
        self.name_resolution.change(container);
        self.process.change(container);
        self.files.change(container)
    }
}

/// Returns the id of the network. `host` and `none` have none, and a spec has them by name.
async fn network_target(client: &Client, name: &str) -> Result<String> {
    if NetworkMode::of_network(name) != NetworkMode::Attached {
        return Ok(name.into());
    }
    Ok(resolve::find::<Network>(client, name).await?.id.to_string())
}
