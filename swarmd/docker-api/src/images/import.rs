//! Imports the archive of a file system as an image, with the settings that instructions of a Dockerfile give.

use std::time::SystemTime;

use docker_json::answer::image::Message;
use engine::Engine;
use engine::image::Platform;
use serde_json::{Value, json};

use super::{archive, changes, progress, requested_platform, with_tag};
use crate::error::Error;
use crate::request::Request;
use crate::response::Answer;

pub async fn import(engine: &Engine, mut request: Request) -> Answer {
    let (config, name) = (config(&request), with_tag(request.parameter("repo"), &request));
    let name = Some(name.as_str()).filter(|_| !request.parameter("repo").is_empty());
    let importing = archive::receive(&mut request, |archive| async {
        Ok(engine.images.import(Box::new(archive), config?, name).await?)
    });
    let id = Box::pin(importing).await?;
    Ok(progress::lines(futures_util::stream::iter([Message::status(id)])))
}

fn config(request: &Request) -> Result<Value, Error> {
    if request.parameter("fromSrc") != "-" {
        return Err(Error::unsupported("importing from a URL, instead of the body with fromSrc=-,"));
    }
    let platform = requested_platform(request)?.unwrap_or_else(Platform::own);
    if platform.os != Platform::own().os {
        return Err(Error::invalid(format!("{platform}: the operating system is not supported: use linux")));
    }

    let mut settings = json!({});
    changes::apply_all(request, &Value::Null, &mut settings)?;
    let now = docker_json::timestamp(SystemTime::now());
    let comment = request.parameters("message").next().unwrap_or("Imported from -");
    let mut file = json!(platform);
    file["created"] = json!(now);
    file["config"] = settings;
    file["history"] = json!([{ "created": now, "comment": comment }]);
    Ok(file)
}
