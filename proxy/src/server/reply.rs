//! Builds the responses that the proxy gives instead of a task.

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};
use hyper::body::Body as _;

use super::body::Content;
use super::refusal::Refusal;

const BASIC_CHALLENGE: &str = r#"Basic realm="Restricted", charset="UTF-8""#;
const MAINTENANCE_RETRY_SECS: u32 = 300;

pub fn text(status: StatusCode, text: String) -> Response<Content> {
    own(status, "text/plain", text.into())
}

pub fn refuse(refusal: Refusal) -> Response<Content> {
    let mut response = text(refusal.status(), format!("{}\n{refusal}\n", refusal.status()));
    response.headers_mut().extend(match refusal {
        Refusal::Framing => Some((CONNECTION, HeaderValue::from_static("close"))),
        Refusal::Password => Some((WWW_AUTHENTICATE, HeaderValue::from_static(BASIC_CHALLENGE))),
        Refusal::Rate { wait_secs } | Refusal::FailedLogins { wait_secs } => {
            Some((RETRY_AFTER, wait_secs.into()))
        }
        _ => None,
    });
    response
}

pub fn redirect(status: StatusCode, location: String) -> Result<Response<Content>, Refusal> {
    let mut response = text(status, String::new());
    response.headers_mut().insert(LOCATION, location.try_into().map_err(|_| Refusal::Path)?);
    Ok(response)
}

/// The status and `Retry-After` keep search engines from taking the page for the site's content.
pub fn maintenance(page: Bytes) -> Response<Content> {
    let content_type = match page.trim_ascii_start() {
        [b'{', ..] => "application/json",
        _ if str::from_utf8(&page).is_ok() => "text/html; charset=utf-8",
        // The page declares its encoding itself.
        _ => "text/html",
    };

    let mut response = own(StatusCode::SERVICE_UNAVAILABLE, content_type, page);
    response.headers_mut().insert(RETRY_AFTER, MAINTENANCE_RETRY_SECS.into());
    response
}

/// A response to HEAD has no body (RFC 9110, section 9.3.2), but hyper would send it over HTTP/2.
pub fn omit_body(response: &mut Response<Content>) {
    if let Content::Own(body) = response.body_mut() {
        let length = std::mem::take(body).size_hint().lower();
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
}

fn own(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<Content> {
    let mut response = Response::new(Content::Own(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
