//! The parameters and the body of a request.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use proto::model::Signal;
use proto::wire;
use serde_json::Value;
use swarm_client::time;

use crate::error::Error;
use crate::version::Version;

/// The managers take specs of 1 MiB, and JSON is longer than their encoding.
const MAX_BODY_BYTES: usize = 4 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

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

    /// As in Docker, 0 is no time.
    pub fn time(&self, name: &str) -> Result<Option<SystemTime>, Error> {
        let text = Some(self.parameter(name)).filter(|text| !["", "0"].contains(text));
        text.map(|text| time::parse(text).map_err(|error| Error::invalid(format!("invalid {name} {error}"))))
            .transpose()
    }

    pub fn signal(&self) -> Result<Option<Signal>, Error> {
        let name = self.parameter("signal");
        let invalid =
            |_| Error::invalid(format!("invalid signal: {name}: use a name such as SIGTERM, or a number"));
        (!name.is_empty()).then(|| name.parse().map_err(invalid)).transpose()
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
        let Some(body) = self.body.take() else { return Ok(Value::Null) };
        let bytes = read(body).await?;
        let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii();
        if text.is_empty() {
            return Ok(Value::Null);
        }
        if text[..text.len().min(4)].contains(&0) {
            return Err(Error::invalid("invalid JSON: it is not in UTF-8"));
        }
        docker_json::read::check_limits(text)?;
        serde_json::from_slice(text).map_err(|error| Error::invalid(format!("invalid JSON: {error}")))
    }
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
