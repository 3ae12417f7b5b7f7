//! The newer versions that `stack pull` has found for the services that keep their versions otherwise.
//!
//! Compose remembers them in the tags of its machine. Here they are a config of the stack, so that a deploy from any machine
//! finds them, and no service changes before that.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use proto::model::STACK_LABEL;
use proto::wire::list_configs_request::Filters;
use proto::wire::{Annotations, ConfigSpec, CreateConfigRequest, ListConfigsRequest, RemoveConfigRequest};

use crate::client::{Answer as _, Client, idempotent};

#[derive(Default)]
pub struct Pulled {
    /// The newer version for each deployed one. Both have digests.
    pub successors: BTreeMap<String, String>,
    config_id: Option<String>,
}

impl Pulled {
    pub async fn read(client: &Client, stack: &str) -> Result<Self> {
        let name = config_name(stack);
        let filters = Filters { names: vec![name.clone()], labels: labels(stack), ..Filters::default() };
        let request = ListConfigsRequest { filters: Some(filters), without_data: false };
        let Some(config) = client.control().list_configs(request).await.answer()?.configs.pop() else {
            return Ok(Self::default());
        };

        let successors = serde_json::from_slice(&config.spec.unwrap_or_default().data)
            .with_context(|| format!("the config {name} is not from \"stack pull\": remove it"))?;
        Ok(Self { successors, config_id: Some(config.id) })
    }

    pub async fn replace(
        self,
        client: &Client,
        stack: &str,
        successors: &BTreeMap<String, String>,
    ) -> Result<()> {
        if *successors == self.successors {
            return Ok(());
        }
        if let Some(config_id) = self.config_id {
            client.control().remove_config(RemoveConfigRequest { config_id }).await.answer()?;
        }
        if successors.is_empty() {
            return Ok(());
        }

        let spec = ConfigSpec {
            annotations: Some(Annotations { name: config_name(stack), labels: labels(stack) }),
            data: serde_json::to_vec(successors)?,
            templating: None,
        };
        let request = CreateConfigRequest { spec: Some(spec) };
        idempotent::send(request, async |request| client.control().create_config(request).await).await?;
        Ok(())
    }
}

fn config_name(stack: &str) -> String {
    format!("{stack}_pulled-images")
}

fn labels(stack: &str) -> BTreeMap<String, String> {
    [(STACK_LABEL.into(), stack.into())].into()
}
