//! Refuses the settings that need a network of the task's own, if the service has the network `host` or `none`.

use proto::model::{NetworkMode, PortConfig, ServiceSpec};

use super::port_refusal;
use crate::error::Error;

pub fn check(spec: &ServiceSpec) -> Result<(), Error> {
    let container = &spec.task.container;
    match spec.task.network_mode {
        NetworkMode::Attached => Ok(()),
        NetworkMode::None => {
            if let Some(config) = spec.ports.first() {
                return Err(port_refusal(
                    config,
                    "a task with --network none has no ports: leave one of them out",
                ));
            }
            match container.host_gateway_entry() {
                Some(entry) => {
                    let remedy = "it needs a route to the node, which a task with --network none lacks";
                    Err(Error::invalid("spec.task.container.hosts", entry, remedy))
                }
                None => Ok(()),
            }
        }
        NetworkMode::Host => {
            spec.ports.iter().try_for_each(check_port_of_host)?;
            match container.sysctls.keys().find(|name| name.starts_with("net.") || name.starts_with("net/")) {
                Some(name) => {
                    let remedy =
                        "with --network host it would change the node's network: set it on the nodes";
                    Err(Error::invalid("spec.task.container.sysctls", name, remedy))
                }
                None => Ok(()),
            }
        }
    }
}

/// The task listens on its node itself, so a published port can only keep other tasks with that port away.
fn check_port_of_host(config: &PortConfig) -> Result<(), Error> {
    let port = config.target;
    if config.is_in_mesh() || config.published != Some(port) {
        let remedy = format!(
            "a task with --network host listens on its node itself: publish nothing, or \
             mode=host,published={port},target={port}"
        );
        return Err(port_refusal(config, remedy));
    }
    if config.host_ip.is_some() || !config.allow.is_empty() {
        let remedy =
            "with --network host the task itself chooses its address and its clients: leave them out";
        return Err(port_refusal(config, remedy));
    }
    Ok(())
}
