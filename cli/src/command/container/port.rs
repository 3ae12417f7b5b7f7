//! `port`: lists the published ports of a container.

use anyhow::{Result, ensure};
use clap::Args;
use serde_json::Value;

use crate::client::engine_api::{EngineApi, items, members};
use go_template::text;

#[derive(Debug, Args)]
pub struct Port {
    container: String,
    /// Only show where this port of the container is published
    #[arg(value_name = "PORT[/PROTOCOL]")]
    port: Option<String>,
}

impl Port {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let container = api.get(&["containers", &self.container, "json"]).json().await?;
        let ports = &container["NetworkSettings"]["Ports"];
        let place = |binding: &Value| socket_address(&text(&binding["HostIp"]), &text(&binding["HostPort"]));
        let Some(port) = self.port else {
            let mut ports = Vec::from_iter(members(ports));
            ports.sort_by_key(|(port, _)| {
                port.split('/').next().and_then(|number| number.parse::<u16>().ok())
            });
            for (port, bindings) in ports {
                items(bindings)
                    .iter()
                    .try_for_each(|binding| try_println!("{port} -> {}", place(binding)))?;
            }
            return Ok(());
        };
        let port = if port.contains('/') { port } else { format!("{port}/tcp") };
        let bindings = items(&ports[&port]);
        ensure!(!bindings.is_empty(), "the port {port} of {} is not published", self.container);
        Ok(bindings.iter().try_for_each(|binding| try_println!("{}", place(binding)))?)
    }
}

pub fn socket_address(address: &str, port: &str) -> String {
    if address.contains(':') { format!("[{address}]:{port}") } else { format!("{address}:{port}") }
}
