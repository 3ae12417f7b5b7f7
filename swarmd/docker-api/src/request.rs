//! The parameters and the body of a request.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use http::{HeaderMap, StatusCode, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use proto::model::Signal;
use proto::wire;
use serde::Deserialize as _;
use serde_json::Value;
use swarm_client::time;

use crate::error::Error;
use crate::version::Version;

/// The managers take specs of 1 MiB, and JSON is longer than their encoding.
const MAX_BODY_BYTES: usize = 4 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The seconds of Go's zero time, which clients send for a time that they have not set.
const ZERO_TIME: i64 = -62_135_596_800;

pub struct Request {
    pub api_version: Version,
    /// A name may be there several times.
    pub query: Vec<(String, String)>,
    pub headers: HeaderMap,
    pub body: Option<Incoming>,
}

impl Request {
    pub fn new(api_version: Version, request: http::Request<Incoming>) -> Self {
        let (head, body) = request.into_parts();
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        Self { api_version, query: query.into_owned().collect(), headers: head.headers, body: Some(body) }
    }

    /// A missing parameter is empty.
    pub fn parameter(&self, name: &str) -> &str {
        self.query.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value.trim())
    }

    /// The values of a parameter that may be there several times, without the empty ones.
    pub fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let values = self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str());
        values.filter(|value| !value.is_empty())
    }

    /// As in Docker, all values are true but a few.
    pub fn flag(&self, name: &str) -> bool {
        !["", "0", "no", "false", "none"].iter().any(|no| no.eq_ignore_ascii_case(self.parameter(name)))
    }

    /// As in Docker, 0 and Go's zero time are no time.
    pub fn time(&self, name: &str) -> Result<Option<SystemTime>, Error> {
        let text = self.parameter(name);
        if ["", "0"].contains(&text) {
            return Ok(None);
        }

        match text.split('.').next().and_then(|seconds| seconds.parse::<i64>().ok()) {
            Some(ZERO_TIME) => Ok(None),
            Some(..0) if text.parse::<f64>().is_ok() => Ok(Some(UNIX_EPOCH)),
            _ => {
                time::parse(text).map(Some).map_err(|error| Error::invalid(format!("invalid {name} {error}")))
            }
        }
    }

    pub fn signal(&self) -> Result<Option<Signal>, Error> {
        let name = self.parameter("signal");
        let invalid =
            || Error::invalid(format!("invalid signal: {name}: use a name such as SIGTERM, or a number"));
        (!name.is_empty()).then(|| parse_signal(name).ok_or_else(invalid)).transpose()
    }

    /// The version of the object that an update replaces.
    pub fn object_version(&self) -> Result<wire::Version, Error> {
        let given = self.parameter("version");
        let invalid =
            |_| Error::invalid(format!("invalid version {given:?}: expected Version.Index of the object"));
        Ok(wire::Version { index: given.parse().map_err(invalid)? })
    }

    /// The registry login, encoded as the protocol has it too; empty if there is none.
    pub fn registry_auth(&self) -> &str {
        self.headers.get("x-registry-auth").and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Some clients repeat the parameters in a body, which must not become the input of a process.
    pub async fn discard_body(&mut self) -> Result<(), Error> {
        match self.body.take().filter(|body| body.size_hint().exact().is_some()) {
            Some(body) => read(body).await.map(drop),
            None => Ok(()),
        }
    }

    /// An empty body is `null`.
    pub async fn json(&mut self) -> Result<Value, Error> {
        // A client that is still sending would not see a refusal, so the body is read first.
        let bytes = self.bytes().await?;
        if !bytes.is_empty() {
            self.check_media_type()?;
        }
        parse_json(&bytes)
    }

    /// Unlike in Docker, the header may be missing: managers send none when they forward a request.
    fn check_media_type(&self) -> Result<(), Error> {
        let Some(given) = self.headers.get(header::CONTENT_TYPE) else { return Ok(()) };
        let given = String::from_utf8_lossy(given.as_bytes());

        let media_type = given.split(';').next().unwrap_or_default().trim();
        if media_type.eq_ignore_ascii_case("application/json") {
            return Ok(());
        }
        Err(Error::invalid(format!("unsupported Content-Type header ({given}): must be 'application/json'")))
    }

    /// For the endpoints at which Docker ignores `Content-Type`.
    pub async fn json_of_any_media_type(&mut self) -> Result<Value, Error> {
        parse_json(&self.bytes().await?)
    }

    async fn bytes(&mut self) -> Result<Bytes, Error> {
        match self.body.take() {
            Some(body) => read(body).await,
            None => Ok(Bytes::new()),
        }
    }
}

fn parse_json(bytes: &[u8]) -> Result<Value, Error> {
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii();
    if text.is_empty() {
        return Ok(Value::Null);
    }
    if text[..text.len().min(4)].contains(&0) {
        return Err(Error::invalid("invalid JSON: it is not in UTF-8"));
    }
    docker_json::read::check_limits(text)?;

    let mut parser = serde_json::Deserializer::from_slice(text);
    let json = Value::deserialize(&mut parser).map_err(|error| syntax_error(text, &error))?;
    parser.end().map_err(|error| Error::invalid(format!("unexpected content after JSON: {error}")))?;
    Ok(json)
}

/// The usual cause is a shell that has removed the quotes.
fn syntax_error(text: &[u8], error: &serde_json::Error) -> Error {
    let first_key = text.strip_prefix(b"{").and_then(|rest| rest.trim_ascii_start().first());
    let reason = match first_key {
        Some(byte) if !b"\"}".contains(byte) => format!(
            "invalid character '{}' looking for beginning of object key string: put each key in double quotes",
            byte.escape_ascii()
        ),
        _ => error.to_string(),
    };
    Error::invalid(format!("invalid JSON: {reason}"))
}

/// Docker has no names such as `SIG42`. Stored specs may contain them, so [`Signal`] itself still reads them.
pub fn parse_signal(name: &str) -> Option<Signal> {
    let is_prefixed_number =
        name.to_ascii_uppercase().strip_prefix("SIG").is_some_and(|rest| rest.parse::<u8>().is_ok());
    name.parse().ok().filter(|_| !is_prefixed_number)
}

async fn read(body: Incoming) -> Result<Bytes, Error> {
    let too_large = || {
        Error::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the request has more than {} MiB", MAX_BODY_BYTES >> 20),
        )
    };
    if body.size_hint().lower() > MAX_BODY_BYTES as u64 {
        return Err(too_large());
    }
    match tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY_BYTES).collect()).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large()),
        Ok(Err(error)) => Err(Error::invalid(format!("cannot read the request: {error}"))),
        Err(_) => Err(Error::new(
            StatusCode::REQUEST_TIMEOUT,
            format!("the request did not arrive within {BODY_TIMEOUT:?}"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, value: &str) -> Request {
        let query = vec![(name.to_owned(), value.to_owned())];
        Request { api_version: crate::version::NEWEST, query, headers: HeaderMap::new(), body: None }
    }

    #[test]
    fn a_time_may_be_before_1970() {
        let since = |text| with("since", text).time("since").map_err(|error| error.status);

        assert_eq!(since("-62135596800.000000000"), Ok(None));
        assert_eq!(since("-5.25"), Ok(Some(UNIX_EPOCH)));
        assert_eq!(since("7"), Ok(Some(UNIX_EPOCH + Duration::from_secs(7))));
        assert_eq!(since("-5.x"), Err(StatusCode::BAD_REQUEST));
    }

    #[test]
    fn a_signal_is_a_name_or_a_number() {
        for (name, is_valid) in [("42", true), ("sigusr1", true), ("SIGRTMIN+8", true), ("SIG42", false)] {
            assert_eq!(with("signal", name).signal().is_ok(), is_valid, "{name}");
        }
    }

    #[test]
    fn faulty_json_is_refused_in_dockers_words() {
        for (text, words) in [
            ("{ Image: web }", "invalid character 'I' looking for beginning of object key string"),
            ("{} {}", "unexpected content after JSON"),
            (r#"{"Image""#, "invalid JSON: EOF"),
        ] {
            assert!(parse_json(text.as_bytes()).unwrap_err().message.contains(words), "{text}");
        }
    }

    #[test]
    fn json_needs_its_media_type_or_none() {
        let mut request = with("", "");
        request.check_media_type().unwrap();

        for (media_type, is_valid) in [("Application/JSON; charset=utf-8", true), ("text/plain", false)] {
            request.headers.insert(header::CONTENT_TYPE, media_type.parse().unwrap());
            assert_eq!(request.check_media_type().is_ok(), is_valid, "{media_type}");
        }
    }
}
