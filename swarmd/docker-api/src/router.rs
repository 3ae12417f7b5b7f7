//! Passes a request to the handler of its route, or on to the node that runs its task.

use engine::Engine;
use http::{HeaderValue, StatusCode};
use hyper::body::Incoming;
use percent_encoding::percent_decode_str;

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer, Response};
use crate::routes::{self, Handler, Route};
use crate::task_audit::Report;
use crate::tunnel::{remote, restricted};
use crate::{containers, images, system, version};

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
    let Some(daemon) = daemon else { return restricted::answer(engine, method, segments, request).await };
    let (route, name) = routes::find(method, segments).ok_or_else(|| no_route(method, segments))?;
    Box::pin(handle(daemon, engine, route, &name, request)).await
}

async fn handle(daemon: &Daemon, engine: &Engine, route: &Route, name: &str, request: Request) -> Answer {
    match route.handler {
        Handler::Swarm(handler) => handler((daemon, engine, name, request)).await,
        Handler::Machine(_) if route.path == "/_ping" => Ok(system::ping_with_role(daemon).await),
        Handler::Machine(handler) => handler((engine, name, request)).await,
        Handler::Container(handler) => {
            let response = match containers::find(engine, name).await {
                Err(missing) if missing.status == StatusCode::NOT_FOUND && route.is_tunneled => {
                    remote::container(daemon, route, name, request, missing).await?
                }
                Err(error) => return Err(route.first_error(request, error).await),
                Ok(container) => {
                    let report = Report::of(route, &container, &request);
                    let response = handler((engine, &container, request)).await?;
                    if let Some(report) = report {
                        report.send(engine, &container).await;
                    }
                    response
                }
            };
            if route.action() == "json" {
                remote::with_task(daemon, name, response).await
            } else {
                Ok(response)
            }
        }
        Handler::Exec(handler) => match remote::Exec::of(name) {
            Some(exec) if route.is_tunneled => exec.answer(daemon, route, request).await,
            _ => handler((&engine.exec, name, request)).await,
        },
    }
}

/// Tells the endpoints that only Docker has from paths that Docker does not know either.
fn no_route(method: &str, path: &[&str]) -> Error {
    match path.first().copied().unwrap_or_default() {
        "build" | "grpc" | "session" => images::build::no_sessions(),
        "auth" | "commit" | "containers" | "exec" | "images" | "networks" | "plugins" | "system"
        | "volumes" => Error::unsupported_endpoint(method, path),
        _ => Error::new(StatusCode::NOT_FOUND, "page not found"),
    }
}
