//! Checks the head of a request, and rewrites heads for the next hop (RFC 9110, section 7.6).
//!
//! Invariant: a task sees only forwarding headers that this proxy or a trusted load balancer has written.

use std::borrow::Cow;

use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, EXPECT, HOST, TE, TRANSFER_ENCODING};
use http::request::Parts;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version};
use proto::model::Route;

use super::client::Client;
use super::refusal::Refusal;

pub const MAX_HEAD_BYTES: u32 = 64 << 10;

static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Refuses what a task could read differently than the proxy. Returns the host that the request names.
pub fn check<B>(request: &Request<B>) -> Result<Authority, Refusal> {
    let (headers, path) = (request.headers(), request.uri().path());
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
    let mut hosts = headers.get_all(HOST).iter();
    let named = hosts.next().and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let authority = request.uri().authority().cloned().or(named);
    authority.filter(|it| hosts.next().is_none() && !it.as_str().contains('@')).ok_or(Refusal::Host)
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

/// Returns whether a trusted load balancer has received the request over TLS.
pub fn was_https(client: &Client, route: &Route, headers: &HeaderMap) -> bool {
    is_trusted(client, route) && has_token(headers, &FORWARDED_PROTO, "https")
}

fn is_trusted(client: &Client, route: &Route) -> bool {
    route.trusted.iter().any(|net| net.contains(&client.address))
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
    add_forwarding(headers, client, route, &host)?;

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
fn origin_form(target: &Uri) -> http::Result<PathAndQuery> {
    Ok(match target.path_and_query() {
        Some(query) if query.as_str().starts_with('?') => format!("/{}", query.as_str()).try_into()?,
        // An empty one also compares equal to `/`.
        Some(path) if path != "/" => path.clone(),
        _ => PathAndQuery::from_static("/"),
    })
}

fn add_forwarding(
    headers: &mut HeaderMap,
    client: &Client,
    route: &Route,
    host: &HeaderValue,
) -> http::Result<()> {
    let is_https = client.has_tls || was_https(client, route, headers);
    let earlier_hops = items(headers, &FORWARDED_FOR, b',').filter(|_| is_trusted(client, route));
    let earlier_hops: Vec<HeaderValue> =
        earlier_hops.map(HeaderValue::from_bytes).collect::<Result<_, _>>()?;
    remove_if(headers, is_forwarding);

    headers.insert(&REAL_IP, earlier_hops.last().unwrap_or(&client.address_header).clone());
    headers.insert(&FORWARDED_HOST, host.clone());
    headers.insert(&FORWARDED_PROTO, HeaderValue::from_static(if is_https { "https" } else { "http" }));
    let hops = earlier_hops.iter().chain([&client.address_header]).map(HeaderValue::as_bytes);
    headers.insert(&FORWARDED_FOR, Vec::from_iter(hops).join(&b", "[..]).try_into()?);
    Ok(())
}

/// CGI and WSGI do not tell underscores from hyphens. `Proxy` would become the variable `HTTP_PROXY` there.
fn is_forwarding(name: &str) -> bool {
    let mut words = name.split(['-', '_']);
    matches!(
        [words.next(), words.next(), words.next()],
        [Some("forwarded" | "proxy"), None, _]
            | [Some("x"), Some("forwarded"), _]
            | [Some("x"), Some("real"), Some("ip")]
    )
}

pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let mut named = Vec::from_iter(
        items(headers, &CONNECTION, b',').filter_map(|name| HeaderName::from_bytes(name).ok()),
    );
    named.extend(headers.contains_key(TRANSFER_ENCODING).then_some(CONTENT_LENGTH));
    named.iter().for_each(|name| _ = headers.remove(name));
    remove_if(headers, |name| {
        matches!(
            name,
            "connection"
                | "keep-alive"
                | "proxy-authorization"
                | "proxy-connection"
                | "te"
                | "transfer-encoding"
                | "upgrade"
        )
    });
}

fn remove_if(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    for name in Vec::from_iter(headers.keys().filter(|name| is_unwanted(name.as_str())).cloned()) {
        headers.remove(name);
    }
}

/// HTTP/2 sends each cookie as a field, and HTTP/1.1 allows only one (RFC 9113, section 8.2.3).
fn join_cookies(headers: &mut HeaderMap) -> http::Result<()> {
    let cookies = Vec::from_iter(headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes));
    if cookies.len() > 1 {
        headers.insert(COOKIE, cookies.join(&b"; "[..]).try_into()?);
    }
    Ok(())
}

fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    items(headers, name, b',').any(|item| item.eq_ignore_ascii_case(token.as_bytes()))
}

pub fn items<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
    separator: u8,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let values = headers.get_all(name).into_iter();
    values
        .flat_map(move |value| value.as_bytes().split(move |byte| *byte == separator))
        .map(<[u8]>::trim_ascii)
}
