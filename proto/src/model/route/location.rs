//! Reads the host name and the path of a route.

use crate::field::Expected;
use crate::model::HostName;

impl HostName {
    /// Accepts any letter case, and a final dot.
    pub fn parse(text: &str) -> Result<Self, Expected> {
        parse_host(text)
    }

    /// The name of the routes that get the requests for which no other route exists.
    pub const CATCH_ALL: &str = "*";

    pub fn is_catch_all(&self) -> bool {
        self.as_str() == Self::CATCH_ALL
    }

    pub fn is_wildcard(&self) -> bool {
        self.as_str().starts_with("*.")
    }

    /// The wildcard that also matches `host`. As in certificates, it stands for exactly one label.
    pub fn wildcard_for(host: &str) -> Option<Self> {
        host.split_once('.').map(|(_, domain)| format!("*.{domain}").into())
    }

    /// The names whose routes may get a request for `host`, in the order in which the proxy tries them.
    pub fn candidates(host: &str) -> impl Iterator<Item = Self> + use<> {
        [Some(host.into()), Self::wildcard_for(host), Some(Self::CATCH_ALL.into())].into_iter().flatten()
    }

    /// Returns whether some request matches both names. The catch-all overlaps only itself.
    pub fn overlaps(&self, other: &Self) -> bool {
        let covers =
            |wildcard: &Self, host: &Self| Self::wildcard_for(host.as_str()).as_ref() == Some(wildcard);
        self == other || covers(self, other) || covers(other, self)
    }
}

/// The port may stand after the path, or before it as in a URL.
pub(super) fn split_target(text: &str) -> Result<(&str, &str, Option<&str>), Expected> {
    let text = match text.trim().split_once("://") {
        None => text.trim(),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => rest,
        Some(_) => return Err(Expected("a host name without a scheme: plain HTTP is the option tls=none")),
    };
    let (authority, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    Ok(match (authority.split_once(':'), path.split_once(':')) {
        (Some((host, port)), _) => (host, path, Some(port)),
        (None, Some((path, port))) => (authority, path, Some(port)),
        (None, None) => (authority, path, None),
    })
}

pub(super) fn parse_host(text: &str) -> Result<HostName, Expected> {
    if text == HostName::CATCH_ALL {
        return Ok(text.into());
    }
    if !text.is_ascii() {
        return Err(Expected("an international host name in its ASCII form, which begins with xn--"));
    }

    let host = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let domain = host.strip_prefix("*.").filter(|domain| domain.contains('.')).unwrap_or(&host);
    let is_address =
        host.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));

    let is_valid = host.len() <= 253 && domain.split('.').all(is_label) && !is_address;
    is_valid.then(|| host.into()).ok_or(Expected("a host name such as shop.example.com or *.example.com"))
}

pub(super) fn parse_path(text: &str) -> Result<String, Expected> {
    let path = text.strip_suffix("/*").unwrap_or(text).trim_end_matches('/');
    let is_segment = |segment: &str| {
        !["", ".", ".."].contains(&segment)
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~@+".contains(&byte))
    };
    let mut segments = path.split('/');
    let is_valid = segments.next() == Some("") && segments.all(is_segment);
    is_valid
        .then(|| path.into())
        .ok_or(Expected("a path prefix such as /api, of letters, digits and - . _ ~ @ +"))
}

/// Returns whether a URL or a TLS handshake can contain the name. The names of services have underscores.
pub(super) fn is_server_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Returns whether the text is a path with an optional query (RFC 3986, 3.3 and 3.4).
pub(super) fn is_url_path(text: &str) -> bool {
    text.starts_with('/')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~%!$&'()*+,;=:@/?".contains(&byte))
}
