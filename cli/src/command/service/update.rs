//! `service update`: changes a service.

use anyhow::{Result, bail};
use clap::Args;
use proto::model::{Network, Service};
use proto::wire;
use proto::wire::update_service_request::Rollback;

use super::name_resolution::NameResolution;
use super::options::{Options, container};
use super::{image, restart};
use crate::client::Client;
use crate::list_changes::{change_environment, change_list, change_map};
use crate::progress::WaitOptions;
use crate::publish::{self, Publish};
use crate::save::save;
use crate::warning::warn;
use crate::{resolve, settings, units};

#[derive(Debug, Args)]
pub struct Update {
    /// New image
    #[arg(long)]
    image: Option<String>,
    /// Arguments for the image's program
    #[arg(long, value_name = "COMMAND", value_parser = settings::words)]
    args: Option<std::vec::Vec<String>>,
    /// Replace all tasks even if nothing else changes
    #[arg(long)]
    force: bool,
    /// Restore the settings before the last update; no other settings can be changed with it
    #[arg(long)]
    rollback: bool,
    #[command(flatten)]
    options: Options,
    /// Attach to a network: a name, or name=<network>,alias=<name>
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
    /// Add a mount, or replace the one with the same target
    #[arg(long, value_name = "MOUNT", value_parser = settings::mount)]
    mount_add: Vec<wire::Mount>,
    /// Remove the mount with this target
    #[arg(long, value_name = "TARGET")]
    mount_rm: Vec<String>,
    /// Add a placement constraint, such as node.labels.zone==east
    #[arg(long, value_name = "EXPRESSION")]
    constraint_add: Vec<String>,
    /// Remove a placement constraint
    #[arg(long, value_name = "EXPRESSION")]
    constraint_rm: Vec<String>,
    #[command(flatten)]
    name_resolution: NameResolution,
    #[command(flatten)]
    wait_options: WaitOptions,
    #[arg(value_name = "SERVICE")]
    service: String,
}

/// Restores the settings that the service `name` had before its last update.
pub async fn roll_back(client: &Client, name: &str, wait_options: WaitOptions) -> Result<()> {
    let mut undone = None;
    let answer = save(async || {
        let service: Service = resolve::find(client, name).await?;
        if service.previous_spec.is_none() {
            bail!("service {name} has not been updated yet: there is nothing to return to");
        }
        if *undone.get_or_insert(service.spec_version) != service.spec_version {
            bail!(
                "service {name} was updated by somebody else meanwhile: look at it, and repeat the rollback"
            );
        }
        let request = wire::UpdateServiceRequest {
            service_id: service.id.to_string(),
            service_version: Some(wire::Version { index: service.meta.version }),
            spec: None,
            rollback: Rollback::Previous.into(),
        };
        Ok(client.control().update_service(request).await)
    });
    let id = answer.await?.service.unwrap_or_default().id;
    try_println!("{name}")?;
    wait_options.wait_for(client, &id).await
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
            return roll_back(client, &self.service, self.wait_options).await;
        }
        let mut resolved = None;
        let answer = save(async || {
            let service: Service = resolve::find(client, &self.service).await?;
            let mut spec = wire::ServiceSpec::from(service.spec.as_ref());
            self.change(client, &service, &mut spec).await?;
            if self.image.is_some() {
                let container = container(spec.task.get_or_insert_default());
                self.resolve_image(client, container, &service.spec.task.container.image, &mut resolved)
                    .await;
            }
            let request = wire::UpdateServiceRequest {
                service_id: service.id.to_string(),
                service_version: Some(wire::Version { index: service.meta.version }),
                spec: Some(spec),
                rollback: Rollback::None.into(),
            };
            Ok(client.control().update_service(request).await)
        });
        let id = {
            let service = answer.await?.service.unwrap_or_default();
            restart::warning(&service).into_iter().for_each(warn);
            service.id
        };
        if let Some((_, warning)) = resolved {
            warning.show();
        }
        try_println!("{}", self.service)?;
        self.wait_options.wait_for(client, &id).await
    }

    async fn change(&self, client: &Client, service: &Service, spec: &mut wire::ServiceSpec) -> Result<()> {
        self.change_ports(service, spec);
        let annotations = spec.annotations.get_or_insert_default();
        change_map(&mut annotations.labels, &self.label_add, &self.label_rm);
        let task = spec.task.get_or_insert_default();
        if self.force {
            task.force_update += 1;
        }
        let placement = task.placement.get_or_insert_default();
        change_list(&mut placement.constraints, &self.constraint_add, &self.constraint_rm);
        self.change_networks(client, &mut task.networks).await?;
        self.change_container(container(task));
        self.options.apply(spec)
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
        container: &mut wire::ContainerSpec,
        current: &str,
        resolved: &mut Option<(String, image::Warning)>,
    ) {
        match resolved {
            Some((image, _)) => container.image.clone_from(image),
            None => {
                let warning = self.options.image.resolve(client, container, current).await;
                *resolved = Some((container.image.clone(), warning));
            }
        }
    }

    async fn change_networks(
        &self,
        client: &Client,
        networks: &mut Vec<wire::NetworkAttachmentConfig>,
    ) -> Result<()> {
        for name in &self.network_rm {
            let network: Network = resolve::find(client, name).await?;
            let before = networks.len();
            networks.retain(|attachment| attachment.target != network.id.as_str());
            if networks.len() == before {
                bail!("--network-rm {name}: the service is not attached to it");
            }
        }
        for added in &self.network_add {
            let network: Network = resolve::find(client, &added.target).await?;
            networks.retain(|attachment| attachment.target != network.id.as_str());
            networks.push(wire::NetworkAttachmentConfig { target: network.id.to_string(), ..added.clone() });
        }
        Ok(())
    }

    fn change_container(&self, container: &mut wire::ContainerSpec) {
        if let Some(image) = &self.image {
            image::change(container, image);
        }
        if let Some(args) = &self.args {
            container.args.clone_from(args);
        }
        change_environment(&mut container.env, &self.env_add, &self.env_rm);
        change_map(&mut container.labels, &self.container_label_add, &self.container_label_rm);
        let replaced = |mount: &wire::Mount| {
            self.mount_rm.contains(&mount.target)
                || self.mount_add.iter().any(|added| added.target == mount.target)
        };
        container.mounts.retain(|mount| !replaced(mount));
        container.mounts.extend(self.mount_add.iter().cloned());
        self.name_resolution.change(container);
    }
}
