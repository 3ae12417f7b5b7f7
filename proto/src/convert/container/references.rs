//! Converts a container's references to secrets and configs. The protocol has a message for each kind.

use crate::convert::scalar::{each, parse_optional};
use crate::field::{Error, Within};
use crate::model::{ContainerSpec, DataKind, DataReference};
use crate::wire::{ConfigReference, FileTarget, SecretReference, config_reference, secret_reference};

pub(super) fn read(
    secrets: Vec<SecretReference>,
    configs: Vec<ConfigReference>,
) -> Result<Vec<DataReference>, Error> {
    let mut references = each("secrets", secrets, secret_in)?;
    references.extend(each("configs", configs, config_in)?);
    Ok(references)
}

fn secret_in(secret: SecretReference) -> Result<DataReference, Error> {
    let reference = DataReference::new(DataKind::Secret, secret.secret_id.into(), secret.secret_name);
    let reference = DataReference { is_pinned: secret.pinned, ..reference };
    match secret.target {
        None => Ok(reference),
        Some(secret_reference::Target::File(file)) => with_file(reference, file).within("file"),
    }
}

fn config_in(config: ConfigReference) -> Result<DataReference, Error> {
    let reference = DataReference::new(DataKind::Config, config.config_id.into(), config.config_name);
    let reference = DataReference { is_pinned: config.pinned, ..reference };
    match config.target {
        None => Ok(reference),
        Some(config_reference::Target::File(file)) => with_file(reference, file).within("file"),
        Some(config_reference::Target::Runtime(_)) => Err(Error::unsupported("runtime", "credential specs")),
    }
}

fn with_file(reference: DataReference, file: FileTarget) -> Result<DataReference, Error> {
    let (uid, gid) = (owner("uid", &file.uid)?, owner("gid", &file.gid)?);
    Ok(DataReference { file: file.name, uid, gid, mode: file.mode, ..reference })
}

fn owner(field: &str, text: &str) -> Result<u32, Error> {
    match parse_optional(field, text, "a number")? {
        // The kernel takes the largest number for "unchanged".
        Some(u32::MAX) => Err(Error::invalid(field, text, "a number below 4294967295")),
        number => Ok(number.unwrap_or_default()),
    }
}

pub(super) fn secrets(container: &ContainerSpec) -> Vec<SecretReference> {
    let secret = |reference: &DataReference| SecretReference {
        secret_id: reference.id.to_string(),
        secret_name: reference.name.clone(),
        target: Some(secret_reference::Target::File(file_out(reference))),
        pinned: reference.is_pinned,
    };
    container.references_of(DataKind::Secret).map(secret).collect()
}

pub(super) fn configs(container: &ContainerSpec) -> Vec<ConfigReference> {
    let config = |reference: &DataReference| ConfigReference {
        config_id: reference.id.to_string(),
        config_name: reference.name.clone(),
        target: Some(config_reference::Target::File(file_out(reference))),
        pinned: reference.is_pinned,
    };
    container.references_of(DataKind::Config).map(config).collect()
}

fn file_out(reference: &DataReference) -> FileTarget {
    let DataReference { file, uid, gid, mode, .. } = reference;
    FileTarget { name: file.clone(), uid: uid.to_string(), gid: gid.to_string(), mode: *mode }
}
