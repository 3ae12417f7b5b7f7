//! `inspect`: prints objects of this machine as JSON.

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde_json::Value;

use crate::client::engine_api::{EngineApi, is_invalid, is_not_found};
use crate::output::format::InspectFormat;

#[derive(Debug, Args)]
pub struct Inspect {
    /// Only look for objects of this type
    #[arg(long = "type", value_enum, ignore_case = true, value_name = "TYPE")]
    kind: Option<Kind>,
    #[command(flatten)]
    objects: InspectObjects,
}

/// In the order in which a name is looked up.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Kind {
    Container,
    Image,
    Network,
    Volume,
}

#[derive(Debug, Args)]
pub struct InspectObjects {
    #[command(flatten)]
    pub format: InspectFormat,
    #[arg(required = true, value_name = "NAME|ID")]
    pub names: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("No such {kind}: {names}")]
pub struct NotFound {
    kind: &'static str,
    names: String,
}

impl Inspect {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let kinds = if self.kind.is_some() { self.kind.as_slice() } else { Kind::value_variants() };
        self.objects.run(api, kinds).await
    }
}

impl InspectObjects {
    /// Prints the objects that exist, and fails afterwards if there are other names.
    pub async fn run(self, api: &EngineApi, kinds: &[Kind]) -> Result<()> {
        let (mut objects, mut missing) = (Vec::new(), Vec::new());
        for name in &self.names {
            match find(api, kinds, name).await? {
                Some(object) => objects.push(object),
                None => missing.push(name.as_str()),
            }
        }
        self.format.print(&objects)?;
        let kind = match kinds {
            _ if missing.is_empty() => return Ok(()),
            [Kind::Container] => "container",
            [Kind::Volume] => "volume",
            _ => "object",
        };
        Err(NotFound { kind, names: missing.join(", ") }.into())
    }
}

pub async fn find(api: &EngineApi, kinds: &[Kind], name: &str) -> Result<Option<Value>> {
    for kind in kinds {
        let request = match kind {
            Kind::Image => api.get(&["images", name, "json"]),
            // Only the name of an image has several parts. For other objects, they would name another endpoint.
            _ if name.trim_start_matches('/').contains('/') => continue,
            Kind::Container => api.get(&["containers", name, "json"]),
            Kind::Network => api.get(&["networks", name]),
            Kind::Volume => api.get(&["volumes", name]),
        };
        match request.json().await {
            Ok(object) => return Ok(Some(object)),
            // The name of a network, such as one with a capital, may be invalid for an image.
            Err(error) if is_not_found(&error) || (kinds.len() > 1 && is_invalid(&error)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}
