//! Adds to a merged project what its files leave out.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::json;

use crate::diagnostic::Result;
use crate::env_file::Syntax;
use crate::interpolate::Variables;
use crate::node::{Node, Value};
use crate::paths::{self, Scope};
use crate::reader::Reader;
use crate::schema::{Missing, PROJECT, SECRETS_DIRECTORY, Type};
use crate::{env_file, references};

/// Adds the defaults that an included project gets too, from its own directory and variables.
pub(crate) fn add_defaults(reader: &mut Reader<'_>, project: &mut Node, scope: &Scope) -> Result<()> {
    add_from_table(project, PROJECT)?;
    for (_, service) in project.entries_mut("services") {
        take_variables(reader, service, "environment", &scope.variables)?;
        if let Some(build) = service.get_mut("build") {
            build.or_insert("context", scope.directory.to_string_lossy());
            take_variables(reader, build, "args", &scope.variables)?;
        }
    }
    for section in ["configs", "secrets"] {
        for (key, object) in project.entries(section) {
            if let Some(value) = object.text_of("environment").and_then(|name| scope.variables.get(name)) {
                reader.charge(value.len(), &object.place)?;
                reader.contents.entry((section, key.clone())).or_insert_with(|| value.clone());
            }
        }
    }
    for (_, volume) in
        project.entries_mut("volumes").filter(|(_, volume)| volume.text_of("driver") == Some("local"))
    {
        let options = volume.get_mut("driver_opts").filter(|options| options.text_of("o") == Some("bind"));
        if let Some(device) = options.and_then(|options| options.get_mut("device")) {
            let path = paths::resolve(device.text().unwrap_or_default(), &scope.directory, &scope.variables);
            device.value = Value::Text(path.map_err(|error| device.place.says(error))?);
        }
    }
    Ok(())
}

fn add_from_table(node: &mut Node, kind: Type) -> Result<()> {
    match (kind.long(), &mut node.value) {
        (Type::Object(keys) | Type::Either(_, &Type::Object(keys)), Value::Map(map)) => {
            keys.iter().try_for_each(|key| {
                let default = match (map.get_mut(key.name), key.missing) {
                    (Some(child), _) => return add_from_table(child, key.kind),
                    (None, Missing::Allowed) => return Ok(()),
                    (None, Missing::Refused) => {
                        return Err(node.place.says(format!("the key {:?} is missing", key.name)));
                    }
                    (None, Missing::Text(text)) => Value::Text(text.into()),
                    (None, Missing::True) => Value::Bool(true),
                };
                map.insert(key.name.into(), Node::new(default, &node.place));
                Ok(())
            })
        }
        (Type::Named(kind, _), Value::Map(map)) => {
            map.values_mut().try_for_each(|child| add_from_table(child, *kind))
        }
        (Type::List(kind, _), Value::List(items)) => {
            items.iter_mut().try_for_each(|item| add_from_table(item, *kind))
        }
        _ => Ok(()),
    }
}

/// Gives each name without a value under `key` the value of the variable with that name.
fn take_variables(reader: &mut Reader<'_>, node: &mut Node, key: &str, variables: &Variables) -> Result<()> {
    for (name, node) in node.entries_mut(key).filter(|(_, node)| node.is_null()) {
        if let Some(value) = variables.get(name) {
            reader.charge(value.len(), &node.place)?;
            node.value = Value::Text(value.clone());
        }
    }
    Ok(())
}

/// Adds what follows from other keys: dependencies, the default network, and the names of objects.
pub(crate) fn add_implied(project: &mut Node, name: &str) -> Result<()> {
    project.remove("name");
    project.or_insert("name", name);
    project.or_insert("services", json!({}));
    project.entries_mut("services").for_each(|(_, service)| add_to_service(service));
    project.or_insert("networks", json!({})).or_insert("default", ());
    for section in ["configs", "networks", "secrets", "volumes"] {
        for (key, object) in project.entries_mut(section) {
            expand_external(object)?;
            let is_external = object.bool_of("external") == Some(true);
            object.or_insert("name", if is_external { key.clone() } else { format!("{name}_{key}") });
        }
    }
    Ok(())
}

/// Turns the old form `external: {name: …}` into the keys `external` and `name`.
fn expand_external(object: &mut Node) -> Result<()> {
    let Some(external) =
        object.get_mut("external").filter(|external| matches!(external.value, Value::Map(_)))
    else {
        return Ok(());
    };
    let old = external.remove("name");
    external.value = Value::Bool(true);
    match old {
        Some(old) if object.or_insert("name", old.text()).text() != old.text() => Err(old
            .place
            .says("the key \"name\" has another value; keep only that one, with \"external: true\"")),
        _ => Ok(()),
    }
}

fn add_to_service(service: &mut Node) {
    let implied = references::implied_dependencies(service).into_iter().map(|(name, place, restart)| {
        let dependency = json!({ "condition": "service_started", "required": true, "restart": restart });
        (name.to_owned(), Node::from_json(dependency, place))
    });
    for (name, dependency) in Vec::from_iter(implied) {
        service.or_insert("depends_on", ()).map_mut().entry(name).or_insert(dependency);
    }
    let has_networks = service.entries("networks").next().is_some();
    if !has_networks && service.get("network_mode").or(service.get("provider")).is_none() {
        service.or_insert("networks", ()).or_insert("default", ());
    }
    if let Some(policy) =
        service.get_mut("pull_policy").filter(|policy| policy.text() == Some("if_not_present"))
    {
        policy.value = Value::Text("missing".into());
    }
    if let Some(build) = service.get_mut("build") {
        if build.get("dockerfile_inline").is_none() {
            build.or_insert("dockerfile", "Dockerfile");
        }
        build.get_mut("args").into_iter().for_each(|args| args.map_mut().retain(|_, value| !value.is_null()));
    }
    for secret in service.items_mut("secrets") {
        secret.or_insert(
            "target",
            format!("{SECRETS_DIRECTORY}/{}", secret.text_of("source").unwrap_or_default()),
        );
    }
    if let Some(image) = service.text_of("image").map(String::from) {
        service
            .items_mut("pre_start")
            .iter_mut()
            .for_each(|hook| _ = hook.or_insert("image", image.as_str()));
    }
    if let (Some(scale), Some(deploy)) = (service.get("scale").cloned(), service.get_mut("deploy")) {
        deploy.map_mut().entry("replicas".into()).or_insert(scale);
    }
    request_all_devices(service.items_mut("gpus"));
    let reservations = ["deploy", "resources", "reservations"].into_iter().try_fold(service, Node::get_mut);
    reservations.into_iter().for_each(|reservations| request_all_devices(reservations.items_mut("devices")));
}

fn request_all_devices(requests: &mut [Node]) {
    for request in requests.iter_mut().filter(|request| request.get("device_ids").is_none()) {
        request.or_insert("count", -1);
    }
}

/// Adds the content of each service's `env_file` and `label_file`, below what the service sets itself.
pub(crate) fn read_variable_files(
    reader: &mut Reader<'_>,
    project: &mut Node,
    variables: &Variables,
) -> Result<()> {
    for (_, service) in project.entries_mut("services") {
        let own = service
            .entries("environment")
            .filter_map(|(name, value)| Some((name.clone(), value.text()?.into())));
        let (own, mut environment, mut labels) =
            (BTreeMap::from_iter(own), Variables::new(), Variables::new());
        for entry in service.items("env_file") {
            let (path, place) = (Path::new(entry.text_of("path").unwrap_or_default()), Some(&entry.place));
            let file = match entry.bool_of("required") {
                Some(false) => reader.read_optional(path, place)?,
                _ => Some(reader.read(path, place)?),
            };
            let syntax = if entry.text_of("format") == Some("raw") { Syntax::Raw } else { Syntax::Dotenv };
            if let Some(file) = file {
                env_file::read(reader, &file, syntax, &[variables, &own], &mut environment)?;
            }
        }
        for entry in service.items("label_file") {
            let file = reader.read(Path::new(entry.text().unwrap_or_default()), Some(&entry.place))?;
            env_file::read(reader, &file, Syntax::Dotenv, &[], &mut labels)?;
        }
        service.remove("env_file");
        for (key, values) in [("environment", environment), ("labels", labels)] {
            values
                .into_iter()
                .for_each(|(name, value)| _ = service.or_insert(key, ()).or_insert(&name, value));
        }
    }
    Ok(())
}
