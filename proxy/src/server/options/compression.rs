//! Decides which responses are compressed, and rewrites their heads. The bodies are left to `gzip`.

use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, VARY,
};
use http::response::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use hyper::body::Body as _;

use crate::server::body::Content;
use crate::server::fields::{has_token, items, remove_if};
use crate::server::gzip::Gzip;

/// A smaller response fits into one packet anyway.
const MIN_BYTES: u64 = 1024;

/// These compress well, as does `text/*`. They also count as suffixes, as in `image/svg+xml`.
const SUBTYPES: [&str; 14] = [
    "javascript",
    "json",
    "otf",
    "toml",
    "ttf",
    "vnd.microsoft.icon",
    "vnd.ms-fontobject",
    "wasm",
    "x-icon",
    "x-javascript",
    "x-ndjson",
    "x-yaml",
    "xml",
    "yaml",
];

/// Ends the entity tag of a compressed response. A weak tag would fail in `If-Match`.
const MARKED_END: &str = "-swarm-gzip\"";

/// `If-Range` keeps the mark, since a range of the task's bytes does not continue a compressed response.
const CONDITIONS: [&str; 3] = ["if-match", "if-none-match", "if"];

/// The client's support for gzip, and the kind of copy that it has cached.
#[derive(Clone, Copy)]
pub struct Negotiation {
    accepts_gzip: bool,
    has_compressed_copy: bool,
}

/// Gives the task its own entity tags back.
pub fn negotiate(request: &mut HeaderMap) -> Negotiation {
    let mut has_compressed_copy = false;
    for (_, value) in request.iter_mut().filter(|(name, _)| CONDITIONS.contains(&name.as_str())) {
        if let Some(tags) = str::from_utf8(value.as_bytes()).ok().filter(|tags| tags.contains(MARKED_END)) {
            *value = tags.replace(MARKED_END, "\"").try_into().expect("the rest is valid in a header");
            has_compressed_copy = true;
        }
    }
    Negotiation { accepts_gzip: is_accepted(request), has_compressed_copy }
}

/// Reads `Accept-Encoding` (RFC 9110, section 12.5.3).
fn is_accepted(request: &HeaderMap) -> bool {
    let verdict_on = |coding: &[u8]| {
        items(request, &ACCEPT_ENCODING, b',').find_map(|item| {
            let mut parts = item.split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
            parts.next()?.eq_ignore_ascii_case(coding).then(|| !parts.any(is_zero_weight))
        })
    };
    verdict_on(b"gzip").or_else(|| verdict_on(b"*")).unwrap_or(false)
}

fn is_zero_weight(parameter: &[u8]) -> bool {
    matches!(parameter, [b'q' | b'Q', b'=', weight @ ..] if weight.iter().all(|byte| b"0.".contains(byte)))
}

pub fn apply(head: &mut Parts, content: &mut Content, negotiation: Negotiation) {
    let Content::Task { body, gzip, .. } = content else { return };
    let headers = &mut head.headers;

    // A 304 has no type, and its `Vary` replaces the one in the cache.
    if head.status != StatusCode::NOT_MODIFIED && !is_compressible(headers) {
        return;
    }
    if !has_token(headers, &VARY, "accept-encoding") {
        headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    }
    if head.status == StatusCode::NOT_MODIFIED && negotiation.has_compressed_copy {
        mark_tag(headers);
    }

    let is_small = body.is_end_stream() || body.size_hint().upper().is_some_and(|bytes| bytes < MIN_BYTES);
    let is_whole = !matches!(
        head.status,
        StatusCode::NO_CONTENT | StatusCode::PARTIAL_CONTENT | StatusCode::NOT_MODIFIED
    );
    if negotiation.accepts_gzip
        && is_whole
        && !is_small
        && let Some(reserved) = Gzip::reserve()
    {
        *gzip = Some(reserved);
        describe_as_compressed(headers);
    }
}

fn is_compressible(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    content_type.is_some_and(is_compressible_type)
        && !headers.contains_key(CONTENT_ENCODING)
        && !has_token(headers, &CACHE_CONTROL, "no-transform")
}

fn is_compressible_type(content_type: &str) -> bool {
    let essence = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    match essence.split_once('/') {
        // Events would hold an encoder for hours.
        None | Some(("text", "event-stream")) => false,
        Some(("text", _)) => true,
        // These protocols compress each message themselves.
        Some((_, subtype)) if subtype.starts_with("grpc") || subtype.starts_with("connect+") => false,
        Some((_, subtype)) => subtype.rsplit('+').next().is_some_and(|suffix| SUBTYPES.contains(&suffix)),
    }
}

/// Lengths, ranges, digests and strong tags all refer to the task's bytes.
fn describe_as_compressed(headers: &mut HeaderMap) {
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    remove_if(headers, |name| matches!(name, "content-digest" | "content-md5" | "digest" | "repr-digest"));
    mark_tag(headers);
}

fn mark_tag(headers: &mut HeaderMap) {
    if let Some(tag) = headers.get_mut(ETAG)
        && let [start @ .., b'"'] = tag.as_bytes()
        && start.starts_with(b"\"")
    {
        *tag = [start, MARKED_END.as_bytes()].concat().try_into().expect("both parts are valid in a header");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_decides_whether_it_gets_gzip() {
        let accepts =
            |value: &str| is_accepted(&HeaderMap::from_iter([(ACCEPT_ENCODING, value.parse().unwrap())]));

        for value in ["gzip", "br, GZIP ; q=0.01", "*", "*;q=0, gzip"] {
            assert!(accepts(value), "{value}");
        }
        for value in ["", "identity", "br, zstd", "gzip;q=0", "*, gzip; Q=0.000"] {
            assert!(!accepts(value), "{value}");
        }
    }

    #[test]
    fn only_text_and_its_like_are_compressed() {
        for kind in ["Text/HTML; charset=utf-8", "application/json", "image/svg+xml"] {
            assert!(is_compressible_type(kind), "{kind}");
        }
        for kind in ["", "image/png", "text/event-stream", "application/grpc+json"] {
            assert!(!is_compressible_type(kind), "{kind}");
        }
    }
}
