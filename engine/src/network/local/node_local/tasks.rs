//! Gives the swarm's tasks their interfaces on networks with node-local drivers.

use std::net::IpAddr;
use std::sync::Arc;

use netdriver::SandboxKey;
use proto::with_causes;

use crate::Owner;
use crate::network::local::options::DEFAULT_INTERFACE_PREFIX;
use crate::network::local::{EndpointConfig, Shared};
use crate::network::{Error, NodeLocalDrivers};
use crate::network_config::{Attachment, LocalAttachment, SwarmDriver, SwarmNetwork};

#[compile_once::async_trait]
impl NodeLocalDrivers for Shared {
    async fn connect_task(
        self: Arc<Self>,
        task: &SandboxKey,
        attachments: &[Attachment],
    ) -> Result<Vec<LocalAttachment>, Error> {
        // The work outlasts a cancelled caller. It keeps the turn, so that the caller's disconnection comes after it.
        let turn = self.turns.lock(task.as_str()).await;
        let (shared, task, attachments) = (self.clone(), task.clone(), attachments.to_vec());
        let connecting = self.changes.spawn(async move {
            let _turn = turn;
            for attachment in &attachments {
                shared.join_with_task(&task, attachment).await?;
            }
            Ok(shared.adopt_task(&task, &attachments))
        });
        connecting.await.unwrap_or(Err(Error::Stopped))
    }

    /// The first network that offers a gateway of a family, and is not internal, gets the default route.
    fn adopt_task(&self, task: &SandboxKey, attachments: &[Attachment]) -> Vec<LocalAttachment> {
        let mut interfaces: Vec<LocalAttachment> = Vec::new();
        for (position, attachment) in attachments.iter().enumerate() {
            let member = self.adopt_member(task.as_str(), attachment.network.id.as_str());
            let Some((entry, lease)) = member else { continue };
            let (Some(network), Some(mac)) = (entry.kernel, lease.mac) else { continue };
            let is_first = |gateway: &IpAddr| {
                interfaces
                    .iter()
                    .flat_map(|of| &of.gateways)
                    .all(|other| other.is_ipv4() != gateway.is_ipv4())
            };
            let gateways =
                lease.gateways.into_iter().filter(|it| !network.internal && is_first(it)).collect();
            interfaces.push(LocalAttachment {
                network,
                interface: format!("{DEFAULT_INTERFACE_PREFIX}{position}"),
                mac,
                addresses: lease.addresses,
                gateways,
                ports: Vec::new(),
                open_ports: Vec::new(),
                sysctls: Vec::new(),
                device: lease.device,
                routes: lease.routes,
            });
        }
        interfaces
    }

    fn finish_task_adoption(self: Arc<Self>) {
        let shared = self.clone();
        self.changes.spawn(async move { shared.remove_stray_members(Owner::SwarmTask).await });
    }

    async fn disconnect_task(self: Arc<Self>, task: &SandboxKey) {
        let _turn = self.turns.lock(task.as_str()).await;
        self.remove_members(|sandbox, _| sandbox == task.as_str()).await;
    }

    async fn disconnect_all_tasks(self: Arc<Self>) {
        self.remove_members(|sandbox, _| Owner::SwarmTask.has(sandbox)).await;
    }
}

impl Shared {
    async fn join_with_task(&self, task: &SandboxKey, attachment: &Attachment) -> Result<(), Error> {
        let SwarmNetwork { driver: SwarmDriver::NodeLocal, object: Some(network), .. } = &*attachment.network
        else {
            return Ok(());
        };
        let (config, addresses) = (EndpointConfig::default(), attachment.addresses.clone());
        match self.join_instance(task.as_str(), network, &config, addresses).await {
            Ok(_) => Ok(()),
            Err(error) => {
                Err(Error::Driver { network: network.name().to_owned(), reason: with_causes(&error) })
            }
        }
    }
}
