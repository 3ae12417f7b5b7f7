//! `volume create`: creates a volume on this machine.

use anyhow::Result;
use clap::Args;
use docker_json::answer::volume::Volume;
use serde_json::json;

use crate::client::engine_api::EngineApi;
use crate::units;

#[derive(Debug, Args)]
pub struct Create {
    /// Driver of the volume
    #[arg(short, long, default_value = "local")]
    driver: String,
    /// Option for the driver
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = units::pair)]
    opt: Vec<(String, String)>,
    /// Label of the volume
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label: Vec<(String, String)>,
    #[arg(long, hide = true, conflicts_with = "volume")]
    name: Option<String>,
    /// Name of the volume [default: a random one]
    volume: Option<String>,
}

impl Create {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let body = json!({
            "Name": self.volume.or(self.name),
            "Driver": self.driver,
            "DriverOpts": units::map(&self.opt),
            "Labels": units::map(&self.label),
        });
        let volume: Volume = api.post(&["volumes", "create"]).body(&body).json().await?;
        Ok(try_println!("{}", volume.name)?)
    }
}
