//! Builds on the machine of the daemon, through its Engine API.

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::Result;
use docker_json::answer::image::Message;
use translate::{Build, BuildSource, NamedContext};

use super::output::Output;
use super::secrets;
use super::sources::{DOCKERFILE, Sources, place_of_context};
use crate::client::body;
use crate::client::engine_api::EngineApi;
use crate::input::registry_auth;

/// `bases` has a reference with a digest for each of [`Build::bases`]. The daemon's own tag may be outdated, if another
/// manager has built the base since.
pub async fn build(
    api: &EngineApi,
    build: &Build,
    bases: &BTreeMap<&str, String>,
    is_quiet: bool,
) -> Result<()> {
    let secrets = secrets::read(build)?;
    let sources = Sources::list(build)?;
    let mut output = Output::new(&secrets, is_quiet);

    let mut request = api.post(&["build"]).query("t", &build.image).query("swarmd.deploy", "1");
    request = request.header("X-Registry-Config", &registry_auth::all());
    request = match &build.source {
        BuildSource::Folder { .. } => request.query("dockerfile", DOCKERFILE),
        BuildSource::Remote { url, dockerfile } => {
            request.query("remote", url).query("dockerfile", dockerfile)
        }
    };
    for (name, value) in &build.parameters {
        request = request.query(name, value);
    }
    for (name, source) in named_contexts(build, bases) {
        request = request.query("swarmd.context", format!("{name}={source}"));
    }
    for (id, content) in &secrets {
        request = request.query("swarmd.secret", format!("{id}={}", content.expose().len()));
    }

    let write = move |body: &mut dyn Write| {
        for content in secrets.values() {
            body.write_all(content.expose())?;
        }
        sources.map_or(Ok(()), |sources| sources.write(body))
    };
    let answer = body::send(write, |parts| request.archive(parts).send()).await?;

    let show = |message: Message| {
        message.stream.lines().for_each(|line| output.show(line));
        if message.error.is_empty() { Ok(()) } else { Err(output.failure(&message.error)) }
    };
    answer.for_each_line(show).await
}

fn named_contexts<'a>(build: &'a Build, bases: &BTreeMap<&'a str, String>) -> BTreeMap<&'a str, String> {
    let mut sources = BTreeMap::new();
    for (position, (name, context)) in build.contexts.iter().enumerate() {
        let source = match context {
            NamedContext::Image(image) => format!("docker-image://{image}"),
            NamedContext::Folder(_) => place_of_context(position),
            NamedContext::Url(url) => url.clone(),
        };
        sources.insert(name.as_str(), source);
    }

    for (name, reference) in bases {
        sources.insert(name, format!("docker-image://{reference}"));
    }
    sources
}
