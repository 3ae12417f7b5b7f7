//! Reads the parameters of a build, and reports its output. See `docs/guides/builds.md`.

use std::collections::BTreeMap;

use async_stream::stream;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use docker_json::answer::common::Pruned;
use docker_json::answer::image::{Message, Outcome};
use engine::Engine;
use engine::image::{BuildError, BuildOptions, Built, RegistryAuth};
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::mpsc;

use super::build_extensions::{self, AnnouncedSecrets};
use super::{archive, check_platform, progress};
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer, Response};

/// The parameters that BuildKit has no counterpart of, in some or all of its versions.
const REFUSED: [&str; 9] = [
    "cpuperiod",
    "cpuquota",
    "cpusetcpus",
    "cpusetmems",
    "cpushares",
    "memory",
    "memswap",
    "outputs",
    "squash",
];
const QUEUED_LINES: usize = 64;

pub async fn build(engine: &Engine, mut request: Request) -> Answer {
    let options = options(&request);
    let announced = AnnouncedSecrets::of(&request);
    let build = archive::receive(&mut request, |mut body| async move {
        let mut options = options?;
        options.secrets = announced?.read(&mut body).await?;
        Ok(engine.builder.prepare(options, Box::new(body)).await?)
    });
    let (build, is_quiet) = (Box::pin(build).await?, request.flag("q"));
    let (output, mut lines) = mpsc::channel(QUEUED_LINES);
    let mut running = Box::pin(build.run(output));
    let messages = stream! {
        let mut outcome = None;
        loop {
            let line = tokio::select! {
                line = lines.recv() => line,
                ended = &mut running, if outcome.is_none() => {
                    outcome = Some(ended);
                    continue;
                }
            };
            match line {
                Some(_) if is_quiet => {}
                Some(line) => yield Ok(Message::line(&line)),
                None => break,
            }
        }
        let outcome = match outcome {
            Some(outcome) => outcome,
            None => running.await,
        };
        match outcome {
            Ok(built) => for message in summary(&built, is_quiet) {
                yield Ok(message);
            },
            Err(error) => yield Err(Error::from(error)),
        }
    };
    progress::begin(messages).await
}

/// `docker system prune` ends with this request. The cache is emptied as a whole, so a filter spares all of it.
pub async fn prune(engine: &Engine, request: &Request) -> Answer {
    if !["", "{}", "null"].contains(&request.parameter("filters")) {
        return Ok(pruned(0));
    }
    Ok(pruned(engine.builder.prune().await?))
}

fn pruned(bytes: u64) -> Response {
    response::json(&Pruned { caches: Some(Vec::new()), space_reclaimed: Some(bytes), ..Pruned::default() })
}

/// The answer to the endpoints by which clients talk to a BuildKit inside of the daemon.
pub fn no_sessions() -> Error {
    Error::new(
        StatusCode::NOT_IMPLEMENTED,
        "swarmd does not serve BuildKit's own protocol: build with DOCKER_BUILDKIT=0, or connect buildx to buildkitd with \
         \"docker buildx create --use --driver remote <address>\" and build with --load",
    )
}

/// Clients find the id in `aux`, or by Docker's words.
fn summary(Built { id, tags }: &Built, is_quiet: bool) -> Vec<Message> {
    let outcome = Outcome { id: id.clone(), ..Outcome::default() };
    let mut messages = vec![Message { aux: Some(outcome), ..Message::default() }];
    if is_quiet {
        messages.push(Message::line(id));
    } else {
        messages.push(Message::line(&format!("Successfully built {:.12}", id.trim_start_matches("sha256:"))));
        messages.extend(tags.iter().map(|tag| Message::line(&format!("Successfully tagged {tag}"))));
    }
    messages
}

fn options(request: &Request) -> Result<BuildOptions, Error> {
    if request.parameter("version") == "2" {
        return Err(no_sessions());
    }
    check_platform(request)?;
    let is_set = |name: &&str| request.flag(name) && !["null", "[]"].contains(&request.parameter(name));
    if let Some(name) = REFUSED.into_iter().find(is_set) {
        return Err(Error::unsupported(&format!("the parameter {name} of a build")));
    }
    // An argument without a value keeps the default of the Dockerfile.
    let args: BTreeMap<String, Option<String>> = parameter(request, "buildargs")?;
    let network = match request.parameter("networkmode") {
        "" | "default" | "bridge" => "",
        mode @ ("host" | "none") => mode,
        other => return Err(Error::unsupported(&format!("a build on the network {other}"))),
    };
    let host = |host: &str| if host.contains('=') { host.to_owned() } else { host.replacen(':', "=", 1) };
    let ulimit = |limit: &Value| {
        format!("{}={}:{}", limit["Name"].as_str().unwrap_or_default(), limit["Soft"], limit["Hard"])
    };
    Ok(BuildOptions {
        tags: request.parameters("t").map(str::to_owned).collect(),
        dockerfile: request.parameter("dockerfile").to_owned(),
        remote: request.parameter("remote").to_owned(),
        args: args.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(),
        labels: parameter(request, "labels")?,
        target: request.parameter("target").to_owned(),
        pull: request.flag("pull"),
        is_for_deploy: request.flag("swarmd.deploy"),
        no_cache: request.flag("nocache"),
        cache_from: parameter(request, "cachefrom")?,
        network: network.to_owned(),
        extra_hosts: request.parameters("extrahosts").map(host).collect(),
        cgroup_parent: request.parameter("cgroupparent").to_owned(),
        shm_size: request.parameter("shmsize").trim_start_matches('0').to_owned(),
        ulimits: parameter::<Vec<Value>>(request, "ulimits")?.iter().map(ulimit).collect(),
        contexts: build_extensions::contexts(request)?,
        secrets: BTreeMap::new(),
        logins: logins(request)?,
    })
}

/// Reads a parameter in JSON.
fn parameter<T: DeserializeOwned + Default>(request: &Request, name: &str) -> Result<T, Error> {
    match request.parameter(name) {
        "" | "null" => Ok(T::default()),
        text => {
            serde_json::from_str(text).map_err(|error| Error::invalid(format!("invalid {name}: {error}")))
        }
    }
}

fn logins(request: &Request) -> Result<BTreeMap<String, RegistryAuth>, Error> {
    let header = request.headers.get("x-registry-config").and_then(|value| value.to_str().ok());
    let Some(header) = header.filter(|header| !header.is_empty()) else { return Ok(BTreeMap::new()) };
    let json = URL_SAFE_NO_PAD.decode(header.trim_end_matches('=').replace('+', "-").replace('/', "_"));
    let given =
        json.ok().and_then(|json| serde_json::from_slice::<Option<BTreeMap<String, Value>>>(&json).ok());
    let given =
        given.ok_or_else(|| Error::invalid("invalid X-Registry-Config: expected base64 of a JSON object"))?;
    let mut logins = BTreeMap::new();
    for (address, login) in given.into_iter().flatten() {
        logins.extend(RegistryAuth::parse(&login.to_string())?.map(|login| (address, login)));
    }
    Ok(logins)
}

impl From<BuildError> for Error {
    fn from(error: BuildError) -> Self {
        let status = match error {
            BuildError::Runtime(error) => return error.into(),
            BuildError::NoBuilder(_) => StatusCode::NOT_IMPLEMENTED,
            BuildError::Context(_) | BuildError::NoDockerfile(_) | BuildError::EmptyDockerfile(_) => {
                StatusCode::BAD_REQUEST
            }
            BuildError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error.to_string())
    }
}
