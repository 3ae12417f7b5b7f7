//! Translates secrets and configs, and reads their content.

use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

use compose::Node;
use proto::model::{Annotations, ContainerSpec, DataKind, DataReference, DataSpec, ENV_TARGET, Sensitive};
use sops::Encrypted;

use super::{Context, Result, Service, choice, is_set, names, parsed};

const SECTIONS: [(&str, DataKind); 2] = [("secrets", DataKind::Secret), ("configs", DataKind::Config)];

pub(super) fn specs(context: &Context<'_>) -> Result<Vec<DataSpec>> {
    let mut specs = Vec::new();
    for (section, kind) in SECTIONS {
        let grants = context.root().entries("services").flat_map(|(_, service)| service.items(section));
        // The others are for builds.
        let mut granted =
            std::collections::BTreeSet::from_iter(grants.filter_map(|grant| grant.text_of("source")));
        granted.extend(context.route_data.iter().filter(|(of, _)| *of == kind).map(|(_, key)| key.as_str()));

        for key in granted {
            if let Some(node) = context.project.declared(section, key).filter(|it| !is_set(it, "external")) {
                specs.push(DataSpec {
                    kind,
                    annotations: context.annotations(section, node),
                    data: Arc::new(Sensitive::new(content(context, (section, kind), key, node)?)),
                    is_template: choice(node, "template_driver", &[("golang", ())])?.is_some(),
                });
            }
        }
    }

    for (key, _) in context.root().entries("services") {
        specs.extend(context.project.secret_variables(key).map(|(name, value)| DataSpec {
            kind: DataKind::Secret,
            annotations: Annotations {
                name: names::secret_variable(context.stack, key, name),
                labels: context.labels(None).into(),
            },
            data: Arc::new(Sensitive::new(value.into())),
            is_template: false,
        }));
    }
    Ok(specs)
}

fn content(
    context: &Context<'_>,
    (section, kind): (&'static str, DataKind),
    key: &str,
    node: &Node,
) -> Result<Vec<u8>> {
    if let Some(name) = node.text_of("environment") {
        let value = context.project.variable_of(section, key);
        return value.map(Into::into).ok_or_else(|| node.says(format!("the variable {name} is not set")));
    }
    let Some((place, path)) = node.get("file").zip(node.text_of("file")) else {
        return Ok(node.text_of("content").unwrap_or_default().into());
    };

    let limit = kind.max_bytes();
    let bytes = read(context, kind, Path::new(path))
        .map_err(|error| place.says(format!("cannot read {path}: {error}")))?;
    if bytes.len() > limit {
        return Err(place.says(format!("{path} is larger than {}", proto::units::bytes(limit as u64))));
    }
    Ok(bytes)
}

/// Decrypts a secret. A config stays as it is, since operators can read it.
fn read(context: &Context<'_>, kind: DataKind, path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    context.tree.open(path)?.take(compose::MAX_FILE_BYTES as u64).read_to_end(&mut bytes)?;

    match Encrypted::recognize(path, &bytes).filter(|_| kind == DataKind::Secret) {
        Some(encrypted) => context.tree.decrypt(&encrypted),
        None => Ok(bytes),
    }
}

pub(super) fn grant(
    context: &Context<'_>,
    service: &Service<'_>,
    container: &mut ContainerSpec,
) -> Result<()> {
    for (name, _) in context.project.secret_variables(service.key) {
        let secret = names::secret_variable(context.stack, service.key, name);
        let reference = DataReference::new(DataKind::Secret, "".into(), secret);
        container.data_references.push(DataReference { file: format!("{ENV_TARGET}{name}"), ..reference });
    }

    for (section, kind) in SECTIONS {
        for grant in service.node.items(section) {
            let key = grant.text_of("source").unwrap_or_default();
            let default = DataReference::new(kind, "".into(), context.object(section, key).0);
            let mode = grant.text_of("mode").and_then(|mode| u32::from_str_radix(mode, 8).ok());
            container.data_references.push(DataReference {
                file: grant.text_of("target").unwrap_or(key).into(),
                uid: parsed(grant, "uid", "a number")?.unwrap_or(default.uid),
                gid: parsed(grant, "gid", "a number")?.unwrap_or(default.gid),
                mode: mode.unwrap_or(default.mode),
                ..default
            });
        }
    }
    Ok(())
}
