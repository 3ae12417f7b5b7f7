//! Builds responses, and gives each the headers that confine it in the browser.

use std::convert::Infallible;

use http::{HeaderValue, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use maud::Markup;
use tonic::{Code, Status};

pub type Response = http::Response<UnsyncBoxBody<Bytes, Infallible>>;

pub const TEXT: &str = "text/plain; charset=utf-8";
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types page; connect-src 'self'";

pub fn with_body(content_type: &'static str, body: UnsyncBoxBody<Bytes, Infallible>) -> Response {
    let mut response = Response::new(body);
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::CACHE_CONTROL, "no-store"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

pub fn ok(content_type: &'static str, body: impl Into<Bytes>) -> Response {
    with_body(content_type, Full::new(body.into()).boxed_unsync())
}

pub fn html(markup: Markup) -> Response {
    ok("text/html; charset=utf-8", markup.into_string())
}

/// Lets the document's script find out which of these origins answer.
pub fn with_origins(mut response: Response, origins: &str) -> Response {
    if let Ok(policy) = HeaderValue::try_from(format!("{POLICY} {origins}").trim_end()) {
        response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
    }
    response
}

/// Gives the response the status of a failed call.
pub fn failed(error: &Status, mut response: Response) -> Response {
    *response.status_mut() = match error.code() {
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::FailedPrecondition | Code::Aborted | Code::AlreadyExists => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    response
}
