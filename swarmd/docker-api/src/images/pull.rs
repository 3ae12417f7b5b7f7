//! Pulls an image, with a line of progress for each layer.

use docker_json::answer::image::Message;
use engine::Engine;
use engine::image::{PullPhase, PullProgress, Pulled, RegistryAuth, repository_of, short_name};
use http::StatusCode;
use tokio::sync::watch;

use super::progress::{self, LayerLines};
use super::{check_platform, with_tag};
use crate::error::Error;
use crate::request::Request;
use crate::response::Answer;

/// The image that buildx runs when the daemon has no BuildKit built in.
const BUILDX_IMAGE: &str = "moby/buildkit";

pub async fn pull(engine: &Engine, request: Request) -> Answer {
    check_platform(&request)?;
    let name = match request.parameter("fromImage") {
        "" => return Err(Error::invalid("invalid fromImage: it is missing")),
        image => with_tag(image, &request),
    };
    let repository = repository_of(&name);
    let Some(tag) = name.get(repository.len() + 1..) else {
        return Err(Error::unsupported(&format!("pulling all tags of {name}, without the parameter tag,")));
    };
    let heading =
        Message { id: tag.into(), ..Message::status(format!("Pulling from {}", short_name(repository))) };
    let mut report = Report { heading: Some(heading), waits_for: None, layers: LayerLines::default() };
    let (images, auth) = (engine.images.clone(), RegistryAuth::parse(request.registry_auth())?);
    let (sender, receiver) = watch::channel(PullProgress::default());
    let work = async move {
        let pulled = images.pull(&name, auth.as_ref(), &sender).await;
        pulled.map(summary).map_err(|error| explain(error, &name))
    };
    progress::answer(receiver, move |progress| report.messages(progress), work).await
}

struct Report {
    /// It is sent when the registry has answered.
    heading: Option<Message>,
    waits_for: Option<String>,
    layers: LayerLines,
}

impl Report {
    fn messages(&mut self, progress: &PullProgress) -> Vec<Message> {
        let mut messages = Vec::from_iter(self.heading.take_if(|_| progress.phase != PullPhase::Resolving));
        if self.waits_for != progress.waits_for {
            self.waits_for.clone_from(&progress.waits_for);
            messages
                .extend(self.waits_for.iter().map(|reason| Message::status(format!("Retrying: {reason}"))));
        }
        for (index, layer) in progress.by_layer.iter().enumerate() {
            let (status, bytes) = match progress.phase {
                _ if layer.existed => ("Already exists", None),
                PullPhase::Done => ("Pull complete", None),
                PullPhase::Extracting if index < progress.layers_done => ("Pull complete", None),
                PullPhase::Extracting if index == progress.layers_done => ("Extracting", None),
                _ if layer.done_bytes == layer.size_bytes => ("Download complete", None),
                _ if layer.done_bytes == 0 => ("Pulling fs layer", None),
                _ => ("Downloading", Some((layer.done_bytes, layer.size_bytes))),
            };
            messages.extend(self.layers.update(index, &layer.digest, status, bytes));
        }
        messages
    }
}

fn summary(Pulled { name, digest, is_new }: Pulled) -> Vec<Message> {
    let outcome = if is_new { "Downloaded newer image" } else { "Image is up to date" };
    [format!("Digest: {digest}"), format!("Status: {outcome} for {name}")].map(Message::status).into()
}

/// docker-py and other clients recognize a missing image by Docker's words.
fn explain(error: engine::Error, name: &str) -> Error {
    let message = match &error {
        engine::Error::NoSuchImage { image } => {
            format!("manifest for {} not found: manifest unknown", short_name(image))
        }
        engine::Error::Denied { image, answer } => format!(
            "pull access denied for {}, repository does not exist or may require 'docker login'{}",
            short_name(repository_of(image)),
            answer.as_ref().map(|answer| format!(": {answer}")).unwrap_or_default()
        ),
        _ if short_name(repository_of(name)) == BUILDX_IMAGE => {
            let Error { status, message } = error.into();
            let hint =
                "buildx needs this image for a builder of its own; set DOCKER_BUILDKIT=0 to use swarmd's";
            return Error::new(status, format!("{message} ({hint})"));
        }
        _ => return error.into(),
    };
    Error::new(StatusCode::NOT_FOUND, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buildx_learns_how_to_build_without_its_image() {
        let message = |name: &str| {
            explain(engine::Error::Pull { image: name.into(), reason: "no route".into(), retry: false }, name)
                .message
        };
        assert!(message("docker.io/moby/buildkit:buildx-stable-1").contains("DOCKER_BUILDKIT=0"));
        assert!(!message("registry.example/shop:1").contains("buildx"));
    }
}
