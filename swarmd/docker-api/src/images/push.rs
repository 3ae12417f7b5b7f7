//! Pushes images, with a line of progress for each layer, and checks logins.

use docker_json::answer::image::{Login, Message, Outcome, Progress};
use docker_json::read::Object;
use engine::Engine;
use engine::image::{LayerProgress, Pushed, RegistryAuth, RegistryError, repository_of};
use http::StatusCode;
use tokio::sync::watch;

use super::progress::{self, LayerLines};
use super::{check_platform, with_tag};
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

pub async fn push(engine: &Engine, name: &str, request: Request) -> Answer {
    check_platform(&request)?;
    let name = with_tag(name, &request);
    let mut heading =
        Some(Message::status(format!("The push refers to repository [{}]", repository_of(&name))));
    let mut lines = LayerLines::default();
    let report = move |layers: &Vec<LayerProgress>| {
        let layers = layers.iter().enumerate().filter_map(|(index, layer)| {
            let (status, bytes) = match layer.done_bytes {
                _ if layer.existed => ("Layer already exists", None),
                0 => ("Preparing", None),
                done if done == layer.size_bytes => ("Pushed", None),
                done => ("Pushing", Some((done, layer.size_bytes))),
            };
            lines.update(index, &layer.digest, status, bytes)
        });
        heading.take().into_iter().chain(layers).collect()
    };
    let (images, auth) = (engine.images.clone(), RegistryAuth::parse(request.registry_auth())?);
    let (sender, receiver) = watch::channel(Vec::new());
    let work = async move {
        Ok(images.push(&name, auth.as_ref(), &sender).await?.iter().flat_map(summary).collect())
    };
    progress::answer(receiver, report, work).await
}

/// A line for people, and the same for programs.
fn summary(Pushed { name, digest, size_bytes }: &Pushed) -> [Message; 2] {
    let tag = name.rsplit(':').next().unwrap_or_default();
    let outcome =
        Outcome { tag: tag.into(), digest: digest.clone(), size: *size_bytes, ..Outcome::default() };
    [
        Message::status(format!("{tag}: digest: {digest} size: {size_bytes}")),
        Message { progress_detail: Some(Progress::default()), aux: Some(outcome), ..Message::default() },
    ]
}

pub async fn login(engine: &Engine, mut request: Request) -> Answer {
    let body = request.json_of_any_media_type().await?;
    Object::new(&body)?;
    let auth = if body.is_null() { None } else { RegistryAuth::parse(&body.to_string())? };
    let auth = auth.ok_or_else(|| Error::invalid("invalid login: it has neither a username nor a token"))?;
    engine.images.check_login(&auth).await?;
    Ok(response::json(&Login { status: "Login Succeeded".into(), identity_token: String::new() }))
}

impl From<RegistryError> for Error {
    fn from(error: RegistryError) -> Self {
        let status = match error {
            RegistryError::Runtime(error) => return error.into(),
            RegistryError::PushDenied { .. } => StatusCode::FORBIDDEN,
            RegistryError::LoginDenied { .. } => StatusCode::UNAUTHORIZED,
            RegistryError::Push { .. } | RegistryError::Login { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error.to_string())
    }
}
