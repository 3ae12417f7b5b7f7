//! The options of a route that let pages of other origins call it (the Fetch standard, "CORS protocol").

use std::time::Duration;

use super::answers::check_header_name;
use super::{AuthUrl, require};
use crate::field::Expected;

/// No browser keeps the answer to a preflight request for longer.
const LONGEST_MAX_AGE: Duration = Duration::from_hours(24);

const ORIGIN: Expected =
    Expected("an origin without a path or a wildcard, as in cors=https://app.example.com, or cors=*");
pub(super) const CORS_MAX_AGE: Expected =
    Expected("a time in whole seconds of at most 24h, as in cors-max-age=10m");

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cors {
    /// Each is spelled as browsers send it, or is [`Self::ANY_ORIGIN`].
    pub origins: Vec<String>,
    /// In upper case. An empty list allows all.
    pub methods: Vec<String>,
    /// The headers that a page may send. An empty list allows all.
    pub headers: Vec<String>,
    /// The headers of a response that a page may read, besides the standard ones.
    pub exposed_headers: Vec<String>,
    /// Browsers add the user's cookies and passwords.
    pub allows_credentials: bool,
    /// The time for which a browser may keep the answer to a preflight request.
    pub max_age: Option<Duration>,
}

impl Cors {
    pub const ANY_ORIGIN: &str = "*";

    pub fn allows_any_origin(&self) -> bool {
        self.origins.iter().any(|origin| origin == Self::ANY_ORIGIN)
    }

    /// Returns the spelling that a browser would send: in lower case, and without a default port or a slash.
    pub(super) fn parse_origin(text: &str) -> Result<String, Expected> {
        if text == Self::ANY_ORIGIN {
            return Ok(text.into());
        }

        // Apps have their own schemes, as in `capacitor://localhost`.
        let text = text.to_ascii_lowercase();
        let (scheme, rest) = text.split_once("://").ok_or(ORIGIN)?;
        let is_scheme = scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));

        let web_scheme = if scheme == "https" { scheme } else { "http" };
        let url: AuthUrl = format!("{web_scheme}://{rest}").parse().map_err(|_| ORIGIN)?;
        require(is_scheme && url.path == "/", ORIGIN)?;
        Ok(format!("{scheme}://{}", url.authority()))
    }

    pub(super) fn check(&self) -> Result<(), Expected> {
        let is_origin = |origin: &String| Self::parse_origin(origin).as_ref() == Ok(origin);
        require(!self.origins.is_empty() && self.origins.iter().all(is_origin), ORIGIN)?;
        require(
            !(self.allows_credentials && self.allows_any_origin()),
            Expected("named origins with cors-credentials, since cors=* would let any site act as the user"),
        )?;

        let is_method = |method: &String| {
            !method.is_empty() && method.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'-')
        };
        require(
            self.methods.iter().all(is_method),
            Expected("a method, as in cors-methods=PUT. Leave the option out to allow all"),
        )?;

        // Pages often ask for the length, which no option may change.
        let names = self.headers.iter().chain(&self.exposed_headers);
        for name in names.filter(|name| !name.eq_ignore_ascii_case("content-length")) {
            check_header_name(name)?;
        }
        require(
            self.max_age.is_none_or(|age| age.subsec_nanos() == 0 && age <= LONGEST_MAX_AGE),
            CORS_MAX_AGE,
        )
    }
}
