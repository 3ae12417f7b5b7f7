//! Reads secrets and configs, and the references of a container to them.

use proto::wire::{self, config_reference, secret_reference};

use super::{Error, Object, annotations, driver};

pub fn secret_spec(json: &Object<'_>) -> Result<wire::SecretSpec, Error> {
    let wire::ConfigSpec { annotations, data, templating } = config_spec(json)?;
    Ok(wire::SecretSpec { annotations, data, templating, driver: driver(&json.object("Driver")?)? })
}

pub fn config_spec(json: &Object<'_>) -> Result<wire::ConfigSpec, Error> {
    Ok(wire::ConfigSpec {
        annotations: Some(annotations(json)?),
        data: json.bytes("Data")?,
        templating: driver(&json.object("Templating")?)?,
    })
}

pub(super) fn secret_reference(json: &Object<'_>) -> Result<wire::SecretReference, Error> {
    Ok(wire::SecretReference {
        secret_id: json.get("SecretID")?,
        secret_name: json.get("SecretName")?,
        target: json.nested("File", file)?.map(secret_reference::Target::File),
        pinned: false,
    })
}

pub(super) fn config_reference(json: &Object<'_>) -> Result<wire::ConfigReference, Error> {
    // Such a config is a credential spec of Windows.
    json.nested("Runtime", |_| Err::<(), _>(json.unsupported("Runtime")))?;
    Ok(wire::ConfigReference {
        config_id: json.get("ConfigID")?,
        config_name: json.get("ConfigName")?,
        target: json.nested("File", file)?.map(config_reference::Target::File),
        pinned: false,
    })
}

fn file(json: &Object<'_>) -> Result<wire::FileTarget, Error> {
    let mode = json.optional("Mode")?.unwrap_or(0o444);
    Ok(wire::FileTarget { name: json.get("Name")?, uid: json.get("UID")?, gid: json.get("GID")?, mode })
}
