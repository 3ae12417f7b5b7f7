//! `port`: lists the published ports of a container.

use anyhow::{Result, ensure};
use clap::Args;
use docker_json::answer::container::PortBinding;

use crate::client::engine_api::EngineApi;

#[derive(Debug, Args)]
pub struct Port {
    container: String,
    /// Only show where this port of the container is published
    #[arg(value_name = "PORT[/PROTOCOL]")]
    port: Option<String>,
}

impl Port {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let ports = api.inspect_container(&self.container).await?.network_settings.ports;
        let place = |binding: &PortBinding| socket_address(&binding.host_ip, &binding.host_port);
        let Some(port) = self.port else {
            let mut ports = Vec::from_iter(ports);
            ports.sort_by_key(|(port, _)| {
                port.split('/').next().and_then(|number| number.parse::<u16>().ok())
            });
            for (port, bindings) in ports {
                bindings
                    .iter()
                    .flatten()
                    .try_for_each(|binding| try_println!("{port} -> {}", place(binding)))?;
            }
            return Ok(());
        };
        let port = if port.contains('/') { port } else { format!("{port}/tcp") };
        let bindings = ports.get(&port).and_then(Option::as_deref).unwrap_or_default();
        ensure!(!bindings.is_empty(), "the port {port} of {} is not published", self.container);
        Ok(bindings.iter().try_for_each(|binding| try_println!("{}", place(binding)))?)
    }
}

pub fn socket_address(address: &str, port: &str) -> String {
    if address.contains(':') { format!("[{address}]:{port}") } else { format!("{address}:{port}") }
}
