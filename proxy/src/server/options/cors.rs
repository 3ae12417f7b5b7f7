//! Tells browsers which other origins may call a route (the Fetch standard, "CORS protocol").
//!
//! Invariant: the proxy answers a preflight request itself, so no request without a login reaches a task.

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use proto::model::Cors;

use crate::server::body::Content;
use crate::server::fields::has_token;
use crate::server::refusal::Refusal;
use crate::server::reply;

pub fn is_preflight(head: &Parts) -> bool {
    head.method == Method::OPTIONS
        && head.headers.contains_key(ORIGIN)
        && head.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
}

/// The value of `Access-Control-Allow-Origin`, if the request comes from a page that may read the response.
pub fn allowed_origin(cors: &Cors, request: &HeaderMap) -> Option<HeaderValue> {
    if cors.allows_any_origin() {
        return Some(HeaderValue::from_static(Cors::ANY_ORIGIN));
    }
    request.get(ORIGIN).filter(|origin| cors.origins.iter().any(|allowed| *origin == allowed)).cloned()
}

/// The browser compares the lists with what the page wants. Without a list, it gets what it has asked for.
pub fn answer_preflight(cors: &Cors, request: &HeaderMap) -> Result<Response<Content>, Refusal> {
    allowed_origin(cors, request).ok_or(Refusal::CrossOrigin)?;
    let mut response = reply::text(StatusCode::NO_CONTENT, String::new());
    let headers = response.headers_mut();

    for (name, listed, requested) in [
        (ACCESS_CONTROL_ALLOW_METHODS, &cors.methods, ACCESS_CONTROL_REQUEST_METHOD),
        (ACCESS_CONTROL_ALLOW_HEADERS, &cors.headers, ACCESS_CONTROL_REQUEST_HEADERS),
    ] {
        headers.extend(list(listed).or_else(|| request.get(&requested).cloned()).map(|value| (name, value)));
        headers.append(VARY, requested.into());
    }
    headers.extend(cors.max_age.map(|age| (ACCESS_CONTROL_MAX_AGE, age.as_secs().into())));
    Ok(response)
}

/// Replaces what the task has allowed. Refusals get these headers too, so that a page can read their status.
pub fn apply(cors: &Cors, allowed_origin: Option<HeaderValue>, headers: &mut HeaderMap) {
    headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
    headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
    if !cors.allows_any_origin() && !has_token(headers, &VARY, "origin") {
        headers.append(VARY, HeaderValue::from_static("Origin"));
    }

    let Some(origin) = allowed_origin else { return };
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    if cors.allows_credentials {
        headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
    if let Some(exposed) = list(&cors.exposed_headers) {
        headers.append(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    }
}

fn list(names: &[String]) -> Option<HeaderValue> {
    (!names.is_empty()).then(|| names.join(", ").try_into().expect("a route has only valid names"))
}
