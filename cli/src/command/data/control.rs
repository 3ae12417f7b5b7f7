//! The calls of the managers for secrets and configs. The protocol has one set of messages for each kind.

use anyhow::{Context as _, Result};
use proto::model::{DataKind, DataObject, DataSpec};
use proto::wire::{self, list_configs_request, list_secrets_request};
use tonic::{Code, Response, Status};

use crate::client::{Answer as _, Client, explain, idempotent, resolve};

/// The answer to an update.
pub struct Updated {
    pub id: String,
    /// The ids of the services that have followed to the new version.
    pub services: Vec<String>,
    pub warnings: Vec<String>,
}

/// Lists the present versions without their data, like [`resolve::Named::list`].
pub async fn list(
    client: &Client,
    kind: DataKind,
    names: Vec<String>,
    id_prefixes: Vec<String>,
) -> Result<Vec<DataObject>> {
    match kind {
        DataKind::Secret => {
            let filters = Some(list_secrets_request::Filters { names, id_prefixes, ..Default::default() });
            let answer =
                client.control().list_secrets(wire::ListSecretsRequest { filters }).await.answer()?;
            Ok(resolve::readable(kind.name(), answer.secrets))
        }
        DataKind::Config => {
            let filters = Some(list_configs_request::Filters { names, id_prefixes, ..Default::default() });
            let request = wire::ListConfigsRequest { filters, without_data: true };
            Ok(resolve::readable(kind.name(), client.control().list_configs(request).await.answer()?.configs))
        }
    }
}

/// Finds a present version, without its data.
pub async fn find_optional(client: &Client, kind: DataKind, wanted: &str) -> Result<Option<DataObject>> {
    let list = |names, prefixes| list(client, kind, names, prefixes);
    resolve::find_with(kind.name(), wanted, |object: &DataObject| object.id.as_str(), list).await
}

pub async fn find(client: &Client, kind: DataKind, wanted: &str) -> Result<DataObject> {
    find_optional(client, kind, wanted).await?.with_context(|| format!("no such {}: {wanted}", kind.name()))
}

/// Reads any version, also a retired one. A config has its data.
pub async fn get(client: &Client, kind: DataKind, id: &str) -> Result<Option<DataObject>> {
    let object = match kind {
        DataKind::Secret => {
            let answer = client.control().get_secret(wire::GetSecretRequest { secret_id: id.into() }).await;
            answer.map(|answer| answer.into_inner().secret.map(DataObject::try_from))
        }
        DataKind::Config => {
            let answer = client.control().get_config(wire::GetConfigRequest { config_id: id.into() }).await;
            answer.map(|answer| answer.into_inner().config.map(DataObject::try_from))
        }
    };
    match object {
        Err(status) if status.code() == Code::NotFound => Ok(None),
        object => Ok(object.map_err(explain)?.transpose()?),
    }
}

/// Returns the id.
pub async fn create(client: &Client, spec: &DataSpec) -> Result<String> {
    let id = match spec.kind {
        DataKind::Secret => {
            let request = wire::CreateSecretRequest { spec: Some(spec.into()) };
            let answer =
                idempotent::send(request, async |request| client.control().create_secret(request).await);
            answer.await?.secret.map(|secret| secret.id)
        }
        DataKind::Config => {
            let request = wire::CreateConfigRequest { spec: Some(spec.into()) };
            let answer =
                idempotent::send(request, async |request| client.control().create_config(request).await);
            answer.await?.config.map(|config| config.id)
        }
    };
    id.context("the manager's answer has no id")
}

/// Saves the spec of `object`. Without data, only the labels change.
pub async fn update(client: &Client, object: &DataObject) -> Result<Response<Updated>, Status> {
    let (id, version) = (object.id.to_string(), Some(wire::Version { index: object.meta.version }));
    let updated = match object.spec.kind {
        DataKind::Secret => {
            let spec = Some((&object.spec).into());
            let request = wire::UpdateSecretRequest { secret_id: id, secret_version: version, spec };
            let answer = client.control().update_secret(request).await?.into_inner();
            Updated {
                id: answer.secret.unwrap_or_default().id,
                services: answer.service_ids,
                warnings: answer.warnings,
            }
        }
        DataKind::Config => {
            let spec = Some((&object.spec).into());
            let request = wire::UpdateConfigRequest { config_id: id, config_version: version, spec };
            let answer = client.control().update_config(request).await?.into_inner();
            Updated {
                id: answer.config.unwrap_or_default().id,
                services: answer.service_ids,
                warnings: answer.warnings,
            }
        }
    };
    Ok(Response::new(updated))
}

pub async fn remove(client: &Client, object: &DataObject) -> Result<()> {
    match object.spec.kind {
        DataKind::Secret => {
            let request = wire::RemoveSecretRequest { secret_id: object.id.to_string() };
            idempotent::remove(request, async |request| client.control().remove_secret(request).await).await
        }
        DataKind::Config => {
            let request = wire::RemoveConfigRequest { config_id: object.id.to_string() };
            idempotent::remove(request, async |request| client.control().remove_config(request).await).await
        }
    }
}
