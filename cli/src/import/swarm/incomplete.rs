//! Marks the services whose volumes are being copied, so that `--undo` never copies half of a volume back.
//!
//! The mark is a config in this swarm. A second update of Docker's service would replace its original spec.

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use crate::client::engine_api;
use crate::import::api::service::Service;
use crate::import::{Import, exists};

pub async fn mark(import: &Import, services: &[&Service]) -> Result<()> {
    for service in services {
        if !is_marked(import, service).await? {
            let name = config_name(service);
            let config = json!({ "Name": name, "Data": STANDARD.encode(service.name()) });
            let request = import.client.engine().post(&["configs", "create"]).body(&config);
            request.call().await.with_context(|| format!("cannot create config {name}"))?;
        }
    }
    Ok(())
}

pub async fn unmark(import: &Import, services: &[&Service]) -> Result<()> {
    for name in services.iter().map(|service| config_name(service)) {
        match import.client.engine().delete(&["configs", &name]).call().await {
            Err(error) if engine_api::is_not_found(&error) => {}
            removed => removed.with_context(|| format!("cannot remove config {name}"))?,
        }
    }
    Ok(())
}

pub async fn is_marked(import: &Import, service: &Service) -> Result<bool> {
    exists(import.client.engine(), &["configs", &config_name(service)]).await
}

fn config_name(service: &Service) -> String {
    format!("swarmd-import.{}.incomplete", service.id)
}
