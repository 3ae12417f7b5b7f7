//! Lists, creates, changes and removes secrets and configs.

use docker_json::answer::service::DataCreated;
use docker_json::{data_object, read};
use http::StatusCode;
use proto::model::{DataKind, DataObject};
use proto::wire::{self, list_configs_request, list_secrets_request};
use swarm_client::{Filters, search};
use tonic::{Code, Status};

use crate::daemon::{Daemon, only_one};
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

/// `names` are whole names, by which Docker's client finds the ids for a service.
const FILTERS: [&str; 4] = ["id", "label", "name", "names"];

pub const fn of(daemon: &Daemon, kind: DataKind) -> Objects<'_> {
    Objects { daemon, kind }
}

/// The secrets or the configs of the swarm.
pub struct Objects<'a> {
    daemon: &'a Daemon,
    kind: DataKind,
}

impl Objects<'_> {
    pub async fn list(&self, request: &Request) -> Answer {
        let filters = Filters::parse(request.parameter("filters"), &FILTERS)?;
        let wanted = list_configs_request::Filters {
            names: filters.values("names").to_vec(),
            id_prefixes: filters.values("id").to_vec(),
            name_prefixes: filters.name_prefixes(),
            ..Default::default()
        };
        let mut objects = self.matching(wanted).await?;
        objects.retain(|object| {
            filters.has_text("name", object.name())
                && filters.has_labels("label", &object.spec.annotations.labels)
        });
        Ok(response::long_list(objects, data_object))
    }

    pub async fn inspect(&self, name: &str) -> Answer {
        Ok(response::json(&data_object(&self.find(name).await?)))
    }

    pub async fn create(&self, mut request: Request) -> Answer {
        let json = request.json().await?;
        let (json, mut control) = (read::Object::new(&json)?, self.daemon.control());
        let id = match self.kind {
            DataKind::Secret => {
                let create = wire::CreateSecretRequest { spec: Some(read::secret_spec(&json)?) };
                control.create_secret(create).await?.into_inner().secret.map(|secret| secret.id)
            }
            DataKind::Config => {
                let create = wire::CreateConfigRequest { spec: Some(read::config_spec(&json)?) };
                control.create_config(create).await?.into_inner().config.map(|config| config.id)
            }
        };
        Ok(response::created(&DataCreated { id }))
    }

    pub async fn update(&self, name: &str, mut request: Request) -> Answer {
        let (json, id) = (request.json().await?, self.find(name).await?.id.into());
        let (json, version) = (read::Object::new(&json)?, Some(request.object_version()?));
        let mut control = self.daemon.control();
        match self.kind {
            DataKind::Secret => {
                let spec = Some(read::secret_spec(&json)?);
                control
                    .update_secret(wire::UpdateSecretRequest { secret_id: id, secret_version: version, spec })
                    .await?;
            }
            DataKind::Config => {
                let spec = Some(read::config_spec(&json)?);
                control
                    .update_config(wire::UpdateConfigRequest { config_id: id, config_version: version, spec })
                    .await?;
            }
        }
        Ok(response::empty(StatusCode::OK))
    }

    pub async fn remove(&self, name: &str) -> Answer {
        let (id, mut control) = (self.find(name).await?.id.into(), self.daemon.control());
        match self.kind {
            DataKind::Secret => {
                control.remove_secret(wire::RemoveSecretRequest { secret_id: id }).await?;
            }
            DataKind::Config => {
                control.remove_config(wire::RemoveConfigRequest { config_id: id }).await?;
            }
        }
        Ok(response::empty(StatusCode::NO_CONTENT))
    }

    /// Finds an object by its id, else by its name, else by the beginning of its id.
    async fn find(&self, wanted: &str) -> Result<DataObject, Error> {
        if let Some(object) = self.get(wanted).await? {
            return Ok(object);
        }
        let list = |names, id_prefixes| {
            self.matching(list_configs_request::Filters { names, id_prefixes, ..Default::default() })
        };
        let found = search(wanted, |object: &DataObject| object.id.as_str(), list).await?;
        only_one(self.kind.name(), wanted, found)
    }

    async fn get(&self, id: &str) -> Result<Option<DataObject>, Error> {
        let mut control = self.daemon.control();
        let found: Result<_, Status> = match self.kind {
            DataKind::Secret => {
                let answer = control.get_secret(wire::GetSecretRequest { secret_id: id.into() }).await;
                answer.map(|answer| answer.into_inner().secret.map(DataObject::try_from))
            }
            DataKind::Config => {
                let answer = control.get_config(wire::GetConfigRequest { config_id: id.into() }).await;
                answer.map(|answer| answer.into_inner().config.map(DataObject::try_from))
            }
        };
        match found {
            Err(status) if status.code() == Code::NotFound => Ok(None),
            found => Ok(found?.transpose()?),
        }
    }

    async fn matching(&self, filters: list_configs_request::Filters) -> Result<Vec<DataObject>, Error> {
        let mut control = self.daemon.control();
        let objects: Result<_, _> = match self.kind {
            DataKind::Secret => {
                let list_configs_request::Filters { names, id_prefixes, labels, name_prefixes } = filters;
                let filters =
                    Some(list_secrets_request::Filters { names, id_prefixes, labels, name_prefixes });
                let answer = control.list_secrets(wire::ListSecretsRequest { filters }).await?;
                answer.into_inner().secrets.into_iter().map(DataObject::try_from).collect()
            }
            DataKind::Config => {
                let list = wire::ListConfigsRequest { filters: Some(filters), without_data: false };
                control
                    .list_configs(list)
                    .await?
                    .into_inner()
                    .configs
                    .into_iter()
                    .map(DataObject::try_from)
                    .collect()
            }
        };
        Ok(objects?)
    }
}
