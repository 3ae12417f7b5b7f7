//! Keeps a request from getting around the gates of its host, by its path or by forged headers.

use std::sync::Arc;

use http::header::TRAILER;
use http::{HeaderMap, Request};

use super::gate::Gate;
use super::spelling;
use crate::server::fields::{is_alias, remove_if};
use crate::server::refusal::Refusal;

/// Some frameworks let these replace the path of the request.
const PATH_OVERRIDES: [&str; 2] = ["x-original-url", "x-rewrite-url"];

/// Whoever reads these verifies them, so a client gains nothing by forging them.
const CREDENTIALS: [&str; 3] = ["authorization", "cookie", "proxy-authorization"];

/// `own` are the gates of the request's route, and `neighbours` belong to the host's other routes.
pub fn screen<B>(
    request: &mut Request<B>,
    own: &[Arc<Gate>],
    neighbours: &[Arc<Gate>],
) -> Result<(), Refusal> {
    if neighbours.iter().any(|gate| spelling::evades(request.uri().path(), &gate.settings.path)) {
        return Err(Refusal::AmbiguousPath);
    }

    remove_forgeries(request.headers_mut(), own, neighbours);
    Ok(())
}

/// A task cannot tell through which route of its host a request has come, so the neighbours count too.
fn remove_forgeries(headers: &mut HeaderMap, own: &[Arc<Gate>], neighbours: &[Arc<Gate>]) {
    let gates = own.iter().chain(neighbours);
    let mut auths = gates.filter_map(|gate| gate.forward_auth.as_ref()).peekable();

    let depends_on_path = auths.peek().is_some() || !neighbours.is_empty();
    if depends_on_path {
        remove_if(headers, |name| PATH_OVERRIDES.iter().any(|known| is_alias(name, known)));
    }

    for auth in auths {
        remove_if(headers, |name| auth.reserves(name) && !CREDENTIALS.contains(&name));
        // Some servers merge trailers into the headers. Only announced trailers are forwarded.
        headers.remove(TRAILER);
    }
}
