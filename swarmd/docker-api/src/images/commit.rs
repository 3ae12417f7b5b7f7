//! Makes an image from the files and settings of a container.

use std::time::SystemTime;

use docker_json::answer::common::Created;
use docker_json::answer::to_value;
use docker_json::read::Object;
use engine::Engine;
use engine::image::ImageDetails;
use http::StatusCode;
use serde_json::{Map, Value, json};

use super::{changes, with_tag};
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::{containers, processes};

pub async fn commit(engine: &Engine, mut request: Request) -> Answer {
    let body = request.json().await?;
    let container = containers::find(engine, request.parameter("container")).await?;
    let is_task = containers::is_task(&container);
    let image = if is_task { &container.spec.config.image } else { &container.spec.image_id };
    let parent = engine.images.inspect(image).await.map_err(|error| match Error::from(error) {
        missing if missing.status == StatusCode::NOT_FOUND => {
            let reason = format!(
                "the image {image} of container {} was removed: use \"docker export\"",
                container.name
            );
            Error::new(StatusCode::CONFLICT, reason)
        }
        error => error,
    })?;

    let mut settings = parent.config.clone();
    // The settings of a task belong to its service.
    if !is_task {
        take_settings(&to_value(containers::settings(&container)), &mut settings);
    }
    let mut wanted = read_settings(&Object::new(&body)?)?;
    changes::apply_all(&request, &settings, &mut wanted)?;
    merge(wanted, &mut settings);

    let name = with_tag(request.parameter("repo"), &request);
    let name = Some(name.as_str()).filter(|_| !request.parameter("repo").is_empty());
    // A frozen task would fail its health check and its clients.
    let pause = !is_task && (request.parameter("pause").is_empty() || request.flag("pause"));
    let writer = engine.images.begin_commit(name)?;
    let layer = engine.exec.write_layer(processes::target(&container), writer, pause).await?;
    let command = container.spec.config.args.join(" ");
    let config = configuration(&parent, settings, &command, &request);
    let id = engine.images.commit(&parent.id, layer, config, name).await?;
    Ok(response::created(&Created { id }))
}

const TEXTS: [&str; 3] = ["StopSignal", "User", "WorkingDir"];
const LISTS: [&str; 5] = ["Cmd", "Entrypoint", "Env", "OnBuild", "Shell"];
const MAPS: [&str; 4] = ["ExposedPorts", "Healthcheck", "Labels", "Volumes"];

/// Takes those settings of a container that an image can have. They include what the container has got from its image.
fn take_settings(shown: &Value, settings: &mut Value) {
    for name in TEXTS.into_iter().chain(LISTS).chain(MAPS) {
        // A task does not show the settings that it takes from its image.
        let is_of_image =
            |value: &&Value| value.is_null() && ["StopSignal", "Shell", "Healthcheck"].contains(&name);
        if let Some(value) = shown.get(name).filter(|value| !is_of_image(value)) {
            settings[name] = value.clone();
        }
    }
    // A name alone removes a variable from a container, and is no variable of an image.
    if let Some(variables) = settings["Env"].as_array_mut() {
        variables.retain(|variable| variable.as_str().is_some_and(|variable| variable.contains('=')));
    }
}

/// Reads the settings in the body. Go's clients send empty values for those that they do not set.
fn read_settings(body: &Object<'_>) -> Result<Value, Error> {
    let mut settings = json!({});
    for name in TEXTS {
        if let Some(text) = body.optional::<String>(name)?.filter(|text| !text.is_empty()) {
            settings[name] = text.into();
        }
    }
    for name in LISTS {
        match body.optional::<Value>(name)? {
            Some(Value::String(word)) => settings[name] = json!([word]),
            Some(_) => settings[name] = body.get::<Vec<String>>(name)?.into(),
            None => {}
        }
    }
    for name in MAPS {
        if let Some(members) = body.optional::<Map<String, Value>>(name)? {
            settings[name] = members.into();
        }
    }
    Ok(settings)
}

/// Maps and variables are added to those of the container. As in Docker, a new entrypoint drops its command.
fn merge(wanted: Value, settings: &mut Value) {
    let Value::Object(wanted) = wanted else { return };
    if wanted.get("Entrypoint").and_then(Value::as_array).is_some_and(|words| !words.is_empty()) {
        settings["Cmd"] = Value::Null;
    }
    let name_of =
        |variable: &Value| variable.as_str().and_then(|text| text.split('=').next()).map(str::to_owned);
    for (name, value) in wanted {
        match (&mut settings[&name], value) {
            (Value::Object(members), Value::Object(more)) => members.extend(more),
            (Value::Array(variables), Value::Array(more)) if name == "Env" => {
                variables.retain(|old| more.iter().all(|new| name_of(new) != name_of(old)));
                variables.extend(more);
            }
            (_, Value::Array(words)) if name == "Cmd" && words.is_empty() => {}
            (setting, value) => *setting = value,
        }
    }
}

/// The configuration file of the new image, without `rootfs`.
fn configuration(parent: &ImageDetails, settings: Value, command: &str, request: &Request) -> Value {
    let (now, author) = (docker_json::timestamp(SystemTime::now()), request.parameter("author"));
    let mut history = parent.description.file["history"].as_array().cloned().unwrap_or_default();
    history.push(json!({ "created": now, "created_by": command, "author": author, "comment": request.parameter("comment") }));
    let mut file = json!({ "created": now, "author": author, "config": settings, "history": history });
    for name in ["architecture", "os", "variant"] {
        if let Some(value) = parent.description.file.get(name) {
            file[name] = value.clone();
        }
    }
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_adds_to_the_settings_of_the_container() {
        let mut settings = json!({ "Shell": ["ash"], "Cmd": ["image"], "User": "image" });
        let container = json!({ "Cmd": ["a"], "Env": ["A=1", "B=1", "GONE"], "Labels": { "a": "1" }, "User": "u", "Tty": true });
        take_settings(&container, &mut settings);
        let body =
            json!({ "entrypoint": "e", "Cmd": null, "Env": ["B=2"], "Labels": { "b": "2" }, "User": "" });
        merge(read_settings(&Object::new(&body).unwrap()).unwrap(), &mut settings);
        let expected = json!({
            "Shell": ["ash"], "Entrypoint": ["e"], "Cmd": null, "Env": ["A=1", "B=2"], "Labels": { "a": "1", "b": "2" }, "User": "u",
        });
        assert_eq!(settings, expected);
    }
}
