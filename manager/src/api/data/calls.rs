//! The five calls for secrets, and the same five for configs.

/// Defines the calls for one kind, from the names of its messages and of their fields.
macro_rules! calls {
    (
        $kind:expr, $one:ident, $many:ident, $id:ident, $version:ident;
        $get:ident -> $got:ident,
        $list:ident -> $listed:ident with data if $with_data:expr,
        $create:ident -> $created:ident,
        $update:ident -> $updated:ident,
        $remove:ident -> $removed:ident,
    ) => {
        pub(in crate::api) mod $many {
            use proto::model::DataKind;
            use proto::wire::{
                $create, $created, $get, $got, $list, $listed, $remove, $removed, $update, $updated,
            };
            use tonic::Status;

            use crate::api::data::{self, shown};
            use crate::api::filter::common;
            use crate::api::{Control, RequestId};
            use crate::rules::routes::certificate_secrets::update_warning;
            use crate::rules::validate;

            pub async fn get(api: &Control, request: $get) -> Result<$got, Status> {
                let view = api.store.view();
                Ok($got { $one: Some(shown(data::find(&view, $kind, &request.$id)?, true)) })
            }

            pub async fn list(api: &Control, request: $list) -> Result<$listed, Status> {
                let wants_data: fn(&$list) -> bool = $with_data;
                let with_data = wants_data(&request);
                let (view, filters) = (api.store.view(), request.filters.unwrap_or_default());
                let found = data::list(&view, $kind, &common!(filters));
                Ok($listed { $many: found.into_iter().map(|version| shown(version, with_data)).collect() })
            }

            pub async fn create(api: &Control, id: RequestId, request: $create) -> Result<$created, Status> {
                let created = data::create(api, id, validate::data_spec(request.spec)?).await?;
                Ok($created { $one: created.map(|version| shown(&version, true)) })
            }

            pub async fn update(api: &Control, request: $update) -> Result<$updated, Status> {
                let spec = validate::data_spec(request.spec)?;
                let version = request.$version.unwrap_or_default().index;
                let (present, service_ids) = data::update(api, &request.$id, version, spec).await?;
                let warning = present.as_ref().and_then(|version| update_warning(&api.store.view(), version));
                let warnings = Vec::from_iter(warning);
                Ok($updated { $one: present.map(|version| shown(&version, true)), service_ids, warnings })
            }

            pub async fn remove(api: &Control, request: $remove) -> Result<$removed, Status> {
                data::remove(api, $kind, &request.$id).await?;
                Ok($removed {})
            }
        }
    };
}

calls! {
    DataKind::Secret, secret, secrets, secret_id, secret_version;
    GetSecretRequest -> GetSecretResponse,
    ListSecretsRequest -> ListSecretsResponse with data if |_| false,
    CreateSecretRequest -> CreateSecretResponse,
    UpdateSecretRequest -> UpdateSecretResponse,
    RemoveSecretRequest -> RemoveSecretResponse,
}

calls! {
    DataKind::Config, config, configs, config_id, config_version;
    GetConfigRequest -> GetConfigResponse,
    ListConfigsRequest -> ListConfigsResponse with data if |request| !request.without_data,
    CreateConfigRequest -> CreateConfigResponse,
    UpdateConfigRequest -> UpdateConfigResponse,
    RemoveConfigRequest -> RemoveConfigResponse,
}
