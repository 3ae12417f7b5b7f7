//! `version`: shows the versions of this program and of the daemon.

use anyhow::Result;
use clap::Args;
use proto::local::InfoRequest;
use serde_json::{Value, json};

use crate::client::host::HostOptions;
use crate::client::{Answer as _, Client};
use crate::output::format::TextFormat;

#[derive(Debug, Args)]
pub struct Version {
    #[command(flatten)]
    format: TextFormat,
}

impl Version {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        // The client's version is printed even if the daemon cannot be reached.
        let (server, failure) = match daemon(host).await {
            Ok(server) => (server, Ok(())),
            Err(error) => (Value::Null, Err(error)),
        };
        let version = json!({ "Client": { "Version": env!("CARGO_PKG_VERSION") }, "Server": server });
        self.format.print(&lines(&version), &version)?;
        failure
    }
}

async fn daemon(host: &HostOptions) -> Result<Value> {
    let info = Client::connect(host).await?.node().info(InfoRequest::QUICK).await.answer()?;
    Ok(json!({
        "Version": info.version, "Containerd": info.containerd_version,
        "Os": info.os, "Arch": info.architecture, "KernelVersion": info.kernel_version,
    }))
}

fn lines(version: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    for part in ["Client", "Server"] {
        let Some(facts) = version[part].as_object() else { continue };
        lines.push(format!("{part}:"));
        lines.extend(
            facts.iter().map(|(name, value)| format!(" {name}: {}", value.as_str().unwrap_or_default())),
        );
    }
    lines
}
