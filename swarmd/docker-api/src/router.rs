//! Finds the handler of a request.

use engine::Engine;
use http::{HeaderValue, StatusCode};
use hyper::body::Incoming;
use percent_encoding::percent_decode_str;
use proto::model::DataKind;

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer, Response};
use crate::tunnel::{remote, restricted};
use crate::{
    containers, data, events, images, logs, networks, nodes, processes, services, swarm, system, tasks,
    version, volumes,
};

/// The first segments of Docker's paths of which some or all are not served.
const UNSUPPORTED: [&str; 2] = ["plugins", "system"];

/// A request that comes through a tunnel has no `daemon`.
pub async fn answer(daemon: Option<&Daemon>, engine: &Engine, request: http::Request<Incoming>) -> Response {
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    let mut response =
        dispatch(daemon, engine, method.as_str(), &path, request).await.unwrap_or_else(response::error);
    tracing::debug!(%method, path, status = response.status().as_u16(), "answered a request of Docker's API");
    let headers = response.headers_mut();
    // Clients negotiate the version by this header, also after an error.
    headers
        .insert("api-version", HeaderValue::try_from(version::NEWEST.to_string()).expect("digits and a dot"));
    headers.insert("docker-experimental", HeaderValue::from_static("false"));
    headers.insert("ostype", HeaderValue::from_static("linux"));
    response
}

async fn dispatch(
    daemon: Option<&Daemon>,
    engine: &Engine,
    method: &str,
    path: &str,
    request: http::Request<Incoming>,
) -> Answer {
    let path = percent_decode_str(path).decode_utf8_lossy();
    let segments = Vec::from_iter(path.split('/').filter(|segment| !segment.is_empty()));
    let (version, segments) = version::split(&segments)?;
    let request = Request::new(version, request);
    match daemon {
        Some(daemon) => Box::pin(route(daemon, engine, method, segments, request)).await,
        None => Box::pin(restricted::route(engine, method, segments, request)).await,
    }
}

async fn route(
    daemon: &Daemon,
    engine: &Engine,
    method: &str,
    segments: &[&str],
    request: Request,
) -> Answer {
    match (method, segments) {
        ("GET" | "HEAD", ["_ping"]) => Ok(system::ping()),
        ("GET", ["version"]) => system::version(daemon, engine).await,
        ("GET", ["info"]) => system::info(daemon, engine).await,
        ("GET", ["events"]) => events::events(engine, &request),
        ("GET", ["system", "df"]) => system::disk_usage(engine).await,
        ("GET", ["distribution", image @ .., "json"]) => {
            system::distribution(daemon, &image.join("/"), request).await
        }
        ("GET", ["swarm"]) => swarm::inspect(daemon).await,
        ("POST", ["swarm", "init"]) => swarm::init(daemon, request).await,
        ("POST", ["swarm", "join"]) => swarm::join(daemon, request).await,
        ("POST", ["swarm", "leave"]) => swarm::leave(daemon, request).await,
        ("POST", ["swarm", "update"]) => swarm::update(daemon, request).await,
        ("GET", ["swarm", "unlockkey"]) => swarm::unlock_key(daemon).await,
        ("POST", ["swarm", "unlock"]) => swarm::unlock(daemon, request).await,
        ("GET", ["nodes"]) => nodes::list(daemon, request).await,
        ("GET", ["nodes", name]) => nodes::inspect(daemon, name).await,
        ("DELETE", ["nodes", name]) => nodes::remove(daemon, name, request).await,
        ("POST", ["nodes", name, "update"]) => nodes::update(daemon, name, request).await,
        ("GET", ["services"]) => services::list(daemon, request).await,
        ("POST", ["services", "create"]) => services::create(daemon, engine, request).await,
        ("GET", ["services", name]) => services::inspect(daemon, engine, name, request).await,
        ("DELETE", ["services", name]) => services::remove(daemon, name).await,
        ("POST", ["services", name, "update"]) => services::update(daemon, engine, name, request).await,
        ("GET", ["services", name, "logs"]) => logs::of_service(daemon, name, request).await,
        ("GET", ["tasks"]) => tasks::list(daemon, request).await,
        ("GET", ["tasks", name]) => tasks::inspect(daemon, name).await,
        ("GET", ["tasks", name, "logs"]) => logs::of_task(daemon, name, request).await,
        (_, ["containers", path @ ..]) => {
            Box::pin(containers::route(daemon, engine, method, path, request)).await
        }
        ("POST", ["networks", name, "connect"]) => containers::connect(engine, name, request).await,
        ("POST", ["networks", name, "disconnect"]) => containers::disconnect(engine, name, request).await,
        (_, ["networks", ..]) => networks::route(daemon, engine, method, segments, request).await,
        (_, ["images" | "auth" | "build" | "commit" | "grpc" | "session", ..]) => {
            images::route(engine, method, segments, request).await
        }
        (_, ["volumes", ..]) => volumes::route(engine, method, segments, request).await,
        (_, ["exec", id, action]) if let Some(exec) = remote::Exec::of(method, id, action) => {
            Box::pin(exec.answer(daemon, method, action, request)).await
        }
        (_, ["exec", ..]) => processes::route(engine, method, segments, request).await,
        (_, ["secrets", path @ ..]) => data::route(daemon, DataKind::Secret, method, path, request).await,
        (_, ["configs", path @ ..]) => data::route(daemon, DataKind::Config, method, path, request).await,
        // Portainer lists them before it offers a form for a network, a volume or a service.
        ("GET", ["plugins"]) => Ok(response::list([])),
        (_, [first, ..]) if UNSUPPORTED.contains(first) => Err(Error::unsupported_endpoint(method, segments)),
        _ => Err(Error::new(StatusCode::NOT_FOUND, "page not found")),
    }
}
