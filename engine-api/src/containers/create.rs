//! Turns the request to create a container into its spec.

use docker_json::read::{self, Object};
use engine::local::Local;
use engine::local::containers::{NewContainer, Spec};
use serde_json::{Value, json};

use super::{config, host_config, mounts, networking, resources};
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

pub async fn create(local: &Local, mut request: Request) -> Answer {
    check_platform(request.parameter("platform"))?;
    let body = request.json().await?;
    let json = Object::new(&body)?;
    let (image_name, host): (String, _) = (json.get("Image")?, json.object("HostConfig")?);
    if image_name.is_empty() {
        return Err(json.error("Image", "it is missing").into());
    }
    let image = local.images.inspect(&image_name).await?;
    let mut spec = Spec { image: image_name, image_id: image.id, ..Spec::default() };
    spec.config.image = image.reference;
    read_settings(&json, &image.config, &mut spec)?;
    let declared =
        spec.description["Config"]["Volumes"].as_object().into_iter().flat_map(|targets| targets.keys());
    let mounts = mounts::read(local, &host, declared)?;
    let networking = networking::read(local, &json, &mut spec)?;

    let mut warnings = Vec::new();
    if host.get::<String>("NetworkMode")? == "host" && !networking.ports.is_empty() {
        warnings.push("Published ports are ignored, since the container is on the host's network");
    }
    mounts.create_sources()?;
    spec.config.mounts = mounts.others;
    let new = NewContainer {
        name: request.parameter("name").to_owned(),
        spec,
        networking,
        volumes: mounts.volumes,
    };
    let id = local.containers.create(new).await?;
    Ok(response::created(&json!({ "Id": id, "Warnings": warnings })))
}

/// Reads all settings that name no other object. `image` has the defaults.
pub fn read_settings(json: &Object<'_>, image: &Value, spec: &mut Spec) -> Result<(), read::Error> {
    let host = json.object("HostConfig")?;
    let shown_config = config::read(json, &Object::new(image)?, spec)?;
    host_config::read(&host, spec)?;
    resources::read(&host, spec)?;
    spec.description = json!({ "Config": shown_config, "HostConfig": host_config::describe(&host)? });
    Ok(())
}

/// swarmd keeps only the variant of an image that runs on this machine.
fn check_platform(platform: &str) -> Result<(), Error> {
    let (own, platform) =
        (crate::system::architecture(std::env::consts::ARCH), platform.to_ascii_lowercase());
    match Vec::from_iter(platform.split('/'))[..] {
        ["" | "linux"] => Ok(()),
        ["linux", given, ..] | [given] if crate::system::architecture(given) == own => Ok(()),
        _ => Err(Error::unsupported(&format!("the platform {platform} on linux/{own}"))),
    }
}
