//! Checks the head of a request, and rewrites heads for the next hop (RFC 9110, section 7.6).

use std::borrow::Cow;

use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, EXPECT, HOST, TE, TRANSFER_ENCODING};
use http::request::Parts;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version};
use proto::model::Route;

use super::client::Client;
use super::fields::{has_token, items, remove_if};
use super::forwarding::{self, FORWARDED_PREFIX};
use super::refusal::Refusal;

pub const MAX_HEAD_BYTES: u32 = 64 << 10;

/// Refuses what a task could read differently than the proxy. Returns the host that the request names.
pub fn check<B>(request: &Request<B>) -> Result<Authority, Refusal> {
    let headers = request.headers();
    let path = request.uri().path();

    if headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum::<usize>()
        > MAX_HEAD_BYTES as usize
    {
        return Err(Refusal::HeadTooLarge);
    }

    let mut codings = headers.get_all(TRANSFER_ENCODING).iter();
    if let Some(coding) = codings.next()
        && (!coding.as_bytes().eq_ignore_ascii_case(b"chunked")
            || codings.next().is_some()
            || headers.contains_key(CONTENT_LENGTH))
    {
        return Err(Refusal::Framing);
    }

    if !path.starts_with('/') || request.method() == Method::CONNECT || has_dot_segment(path) {
        return Err(Refusal::Path);
    }

    let has_two_hosts = headers.get_all(HOST).iter().nth(1).is_some();
    authority(request).filter(|it| !has_two_hosts && !it.as_str().contains('@')).ok_or(Refusal::Host)
}

pub fn authority<B>(request: &Request<B>) -> Option<Authority> {
    let named = || Authority::try_from(request.headers().get(HOST)?.as_bytes()).ok();
    request.uri().authority().cloned().or_else(named)
}

/// The name by which a request is routed.
pub fn host_name(authority: &Authority) -> String {
    authority.host().trim_end_matches('.').to_ascii_lowercase()
}

/// Such a segment could lead out of a route's prefix. Some servers split at a backslash, or ignore what follows a semicolon.
fn has_dot_segment(path: &str) -> bool {
    let decoded = Cow::from(percent_encoding::percent_decode_str(path));
    decoded.split(|byte| b"/\\;".contains(byte)).any(|segment| matches!(segment, b"." | b".."))
}

/// gRPC-Web works over HTTP/1.1, and does not count.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    let subtype =
        headers.get(CONTENT_TYPE).and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    subtype.is_some_and(|subtype| !subtype.starts_with(b"-"))
}

pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a [u8]> {
    items(headers, &COOKIE, b';').find_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}

/// Rewrites the head of a client's request for a task that speaks `version`.
pub fn rewrite(
    head: &mut Parts,
    client: &Client,
    route: &Route,
    authority: Authority,
    version: Version,
) -> http::Result<()> {
    let headers = &mut head.headers;
    let host = HeaderValue::from_str(authority.as_str())?;
    let accepts_trailers = has_token(headers, &TE, "trailers");
    remove_hop_by_hop(headers);
    headers.remove(EXPECT);
    if accepts_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    forwarding::add(headers, client, &route.trusted, &route.trusted_headers, &host)?;

    let mut path = origin_form(&head.uri)?;
    if let Some(rest) = path.as_str().strip_prefix(&route.path).filter(|_| route.strips_prefix) {
        path = format!("/{}", rest.trim_start_matches('/')).try_into()?;
        headers.insert(&FORWARDED_PREFIX, route.path.parse()?);
    }
    head.version = version;
    if version == Version::HTTP_2 {
        headers.remove(HOST);
        let scheme = if route.task_tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP };
        head.uri = Uri::builder().scheme(scheme).authority(authority).path_and_query(path).build()?;
    } else {
        headers.insert(HOST, host);
        join_cookies(headers)?;
        head.uri = path.into();
    }
    Ok(())
}

/// The path and the query. An absolute target may have an empty path, which stands for `/`.
pub fn origin_form(target: &Uri) -> http::Result<PathAndQuery> {
    Ok(match target.path_and_query() {
        Some(query) if query.as_str().starts_with('?') => format!("/{}", query.as_str()).try_into()?,
        // An empty one also compares equal to `/`.
        Some(path) if path != "/" => path.clone(),
        _ => PathAndQuery::from_static("/"),
    })
}

pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }

    // Most messages name only `keep-alive`, and parsing that name would allocate.
    let named = items(headers, &CONNECTION, b',').filter(|name| !is_always_hop_by_hop(name));
    for name in Vec::from_iter(named.filter_map(|name| HeaderName::from_bytes(name).ok())) {
        headers.remove(name);
    }
    remove_if(headers, |name| is_always_hop_by_hop(name.as_bytes()));
}

const fn is_always_hop_by_hop(name: &[u8]) -> bool {
    matches!(
        name,
        b"connection"
            | b"keep-alive"
            | b"proxy-authorization"
            | b"proxy-connection"
            | b"te"
            | b"transfer-encoding"
            | b"upgrade"
    )
}

/// HTTP/2 sends each cookie as a field, and HTTP/1.1 allows only one (RFC 9113, section 8.2.3).
pub fn join_cookies(headers: &mut HeaderMap) -> http::Result<()> {
    let cookies = Vec::from_iter(headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes));
    if cookies.len() > 1 {
        headers.insert(COOKIE, cookies.join(&b"; "[..]).try_into()?);
    }
    Ok(())
}
