//! Reads secrets and configs. The protocol has one set of calls for each kind.

use proto::model::{DataKind, DataObject};
use proto::stats::{DataList, DataSummary, Query};
use proto::wire::{GetConfigRequest, GetSecretRequest};

use crate::api::{Api, Result, missing, model};
use crate::visit::Visit;

/// The first segment of their addresses.
pub const fn section(kind: DataKind) -> &'static str {
    match kind {
        DataKind::Secret => "secrets",
        DataKind::Config => "configs",
    }
}

pub async fn list(api: &Api, kind: DataKind, query: Query) -> Result<DataList> {
    let answer = match kind {
        DataKind::Secret => api.summaries().list_secrets(query).await?,
        DataKind::Config => api.summaries().list_configs(query).await?,
    };
    Ok(answer.into_inner())
}

pub async fn summary(visit: &Visit, kind: DataKind, name: &str) -> Result<DataSummary> {
    let found = list(&visit.api, kind, visit.only(name)).await?.objects.pop();
    found.ok_or_else(|| missing(kind.name(), name))
}

/// Only a config has its data.
pub async fn version(api: &Api, kind: DataKind, id: &str) -> Result<DataObject> {
    match kind {
        DataKind::Secret => {
            let answer = api.control().get_secret(GetSecretRequest { secret_id: id.into() }).await?;
            model(answer.into_inner().secret.unwrap_or_default())
        }
        DataKind::Config => {
            let answer = api.control().get_config(GetConfigRequest { config_id: id.into() }).await?;
            model(answer.into_inner().config.unwrap_or_default())
        }
    }
}
