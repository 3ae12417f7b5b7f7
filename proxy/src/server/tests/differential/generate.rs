//! Makes a request and its response from a seed.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::message::{Field, Message};

const METHODS: [&str; 10] =
    ["GET", "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "PROPFIND", "QUERY"];

/// `\u{c3}\u{a9}` is a letter in UTF-8, and `\u{e9}` the same one in Latin-1.
const SEGMENTS: [&str; 18] = [
    "a",
    "",
    "A.b",
    "%2F",
    "%2f",
    "%41",
    "%25",
    "a+b",
    "~!$&'()*,=:@",
    ";v=1",
    "...",
    "[1]",
    "{\"a\"}",
    "|^\\",
    "<b>",
    "`",
    "\u{c3}\u{a9}",
    "\u{e9}",
];
const QUERIES: [&str; 12] = [
    "",
    "",
    "?",
    "?a=1&a=2&",
    "?a=%",
    "?/../",
    "?a[]=`|^\\?",
    "?q=up{job=\"a\"}",
    "?q=up>0",
    "?\u{c3}\u{a9}",
    "?\u{e9}",
    "?a#b",
];

/// A name may be chosen several times.
const COMMON_FIELDS: [(&str, &str); 13] = [
    ("X-Plain", "a"),
    ("X-Plain", "b,  c"),
    ("x-lower", "a\tb"),
    ("X-UPPER", "\"a\\\""),
    ("X_Underscore", "a"),
    ("X.Dot", "a"),
    ("X-Empty", ""),
    ("X-Bytes", "\u{c3}\u{a9} \u{e9}"),
    ("Content-Type", "text/Plain;charset=x"),
    ("Content-Encoding", "gzip"),
    ("Cache-Control", "no-cache"),
    ("Via", "1.1 cdn"),
    ("Keep-Alive", "timeout=5"),
];
const REQUEST_FIELDS: [(&str, &str); 15] = [
    ("Accept", "*/*"),
    ("Accept-Encoding", "gzip, br"),
    ("Authorization", "Bearer a"),
    ("Cookie", "a=1"),
    ("Cookie", "b=\"2\"; c"),
    ("Range", "bytes=0-"),
    ("If-Match", "W/\"1\""),
    ("Origin", "null"),
    ("TE", "trailers"),
    ("Proxy-Authorization", "Basic YTpi"),
    ("Proxy", "http://192.0.2.1"),
    ("Forwarded", "for=192.0.2.1"),
    ("X-Forwarded-For", "192.0.2.1"),
    ("X-Forwarded-Host", "other"),
    ("X-Forwarded-Port", "1"),
];
const RESPONSE_FIELDS: [(&str, &str); 9] = [
    ("Set-Cookie", "a=1; Path=/"),
    ("Set-Cookie", "b=2; Domain=web"),
    ("Location", "http://web/a b"),
    ("ETag", "\"1\""),
    ("WWW-Authenticate", "Basic realm=a"),
    ("Server", "task"),
    ("Date", "Thu, 01 Jan 2026 00:00:00 GMT"),
    ("Vary", "*"),
    ("X-Accel-Expires", "1"),
];
const STATUSES: [&str; 10] = [
    "200 OK",
    "200 OK",
    "200 Fine",
    "204 No Content",
    "207 Multi-Status",
    "302 Found",
    "304 Not Modified",
    "404 Not Found",
    "503 Service Unavailable",
    "599 Odd",
];
const BODY_BYTES: [usize; 4] = [0, 1, 300, 40_000];

/// Two servers could read each of these differently.
const AMBIGUITIES: [fn(&mut Message); 8] = [
    |request| add(request, &[("Content-Length", "0"), ("Content-Length", "1")]),
    |request| add(request, &[("Content-Length", "+0")]),
    |request| add(request, &[("Transfer-Encoding ", "chunked")]),
    |request| add(request, &[("Transfer-Encoding", "identity, chunked")]),
    |request| add(request, &[("Host", "other")]),
    |request| add(request, &[("X-Folded", "a\r\n Content-Length: 1")]),
    |request| request.start = "GET /\" HTTP/1.1 /b".into(),
    |request| request.start = "GET /a/%2e%2e/b".into(),
];

pub struct Exchange {
    pub request: Message,
    pub response: Message,
    pub is_http2: bool,
    pub is_ambiguous: bool,
}

pub fn exchange(seed: u64, is_http2: bool) -> Exchange {
    let random = &mut StdRng::seed_from_u64(seed);
    let ambiguity = AMBIGUITIES.get(seed as usize).filter(|_| !is_http2);

    let mut request = request_head(random, is_http2);
    if let Some(spoil) = ambiguity {
        spoil(&mut request);
    } else if !request.start.starts_with("HEAD") && random.random() {
        // The client of HTTP/2 cannot send trailers.
        add_body(random, &mut request, !is_http2);
    }

    let response = response(random, &request);
    Exchange { request, response, is_http2, is_ambiguous: ambiguity.is_some() }
}

fn request_head(random: &mut StdRng, is_http2: bool) -> Message {
    let segments = Vec::from_iter((0..random.random_range(1..4)).map(|_| *SEGMENTS.choose(random).unwrap()));
    let method = METHODS.choose(random).unwrap();
    let start = format!("{method} /{}{}", segments.join("/"), QUERIES.choose(random).unwrap());

    let mut request = Message { start, ..Message::default() };
    add(&mut request, &[("Host", "web")]);
    request.fields.extend(some_fields(random, &REQUEST_FIELDS));
    if is_http2 {
        request.fields.retain(|(name, _)| name != "Keep-Alive");
    } else {
        add(&mut request, &[("Connection", "close, X-Hop"), ("X-Hop", "a")]);
    }
    request
}

fn response(random: &mut StdRng, request: &Message) -> Message {
    let start = (*STATUSES.choose(random).unwrap()).to_owned();
    let is_bodyless =
        request.start.starts_with("HEAD") || start.starts_with("204") || start.starts_with("304");
    let fields = some_fields(random, &RESPONSE_FIELDS);

    let mut response = Message { start, fields, has_hints: random.random_ratio(1, 20), ..Message::default() };
    add(&mut response, &[("Connection", "close")]);
    if !is_bodyless {
        add_body(random, &mut response, true);
    } else if !response.start.starts_with("204") {
        add(&mut response, &[("Content-Length", "300")]);
    }
    response
}

fn some_fields(random: &mut StdRng, special: &[(&str, &str)]) -> Vec<Field> {
    let all = [special, &COMMON_FIELDS].concat();
    let chosen = (0..random.random_range(0..6)).map(|_| *all.choose(random).unwrap());
    chosen.map(|(name, value)| (name.into(), value.into())).collect()
}

fn add_body(random: &mut StdRng, message: &mut Message, may_be_chunked: bool) {
    let length = *BODY_BYTES.choose(random).unwrap();
    message.body = (0..length).map(|_| char::from(random.random::<u8>())).collect();
    if !may_be_chunked || random.random() {
        return add(message, &[("Content-Length", &length.to_string())]);
    }

    add(message, &[("Transfer-Encoding", "chunked")]);
    if random.random() {
        message.trailers = vec![("X-Checksum".into(), "1".into())];
        if random.random() {
            add(message, &[("Trailer", "X-Checksum")]);
        }
    }
}

fn add(message: &mut Message, fields: &[(&str, &str)]) {
    message.fields.extend(fields.iter().map(|(name, value)| ((*name).into(), (*value).into())));
}
