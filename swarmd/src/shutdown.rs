//! Stops all containers of the machine while its network is still up, and removes what they have used in the kernel.

use anyhow::Result;
use engine::Engine;
use netdriver::{Desired, LocalNetworks, Netdriver, Scope};
use proto::with_causes;

use crate::config::Settings;
use crate::membership::Membership;
use crate::systemd;

/// Returns whether no daemon has run since the machine has started, or since the last shutdown.
pub fn is_complete(settings: &Settings) -> bool {
    !settings.netns_dir().exists()
}

/// Returns when all tasks and all containers of users have ended. Each has its own stop signal and grace period.
pub async fn stop_containers(membership: &Membership, engine: &Engine) {
    tracing::info!("swarmd is stopping all containers");
    systemd::notify_long_stop("Stopping all containers");
    tokio::join!(membership.evacuate(), engine.containers.end_all());
}

/// Nothing else may use `netdriver` any more.
pub async fn remove_networks(netdriver: &Netdriver, proxy: &proxy::Config) -> Result<()> {
    proxy::stop(proxy).await;
    let local = LocalNetworks { is_complete: true, ..LocalNetworks::default() };
    for (_, error) in netdriver.ensure(&Desired { local, ..Desired::default() }, Scope::All).await.errors {
        tracing::warn!(error = with_causes(&error), "cannot remove a part of this node's network");
    }
    if let Some(wireguard) = &netdriver.wireguard {
        // A failure is logged.
        let _ = wireguard.set_device(None).await;
    }
    netdriver.namespaces.remove_netns_dir()?;
    tracing::info!("all containers have stopped");
    Ok(())
}
