//! Sets and removes the headers that a route names.

use http::header::{HOST, SET_COOKIE, STRICT_TRANSPORT_SECURITY, VARY};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Uri, Version};
use proto::model::{HeaderEdit, Route};

use crate::server::fields::{is_alias, remove_if};

/// The headers of a route, parsed once.
#[derive(Clone)]
pub struct Edits {
    request: Vec<Edit>,
    response: Vec<Edit>,
    hsts: Option<HeaderValue>,
}

#[derive(Clone)]
struct Edit {
    name: HeaderName,
    /// `None` removes the header.
    value: Option<HeaderValue>,
}

/// The changes that the options make to one request on its way to a task.
pub struct RequestChanges<'a> {
    pub edits: &'a Edits,
    /// The headers with which an authentication server has described the user.
    pub identity: HeaderMap,
    pub max_body_bytes: Option<u64>,
}

impl Edits {
    pub fn new(route: &Route) -> Self {
        Self {
            request: route.request_headers.iter().map(Edit::new).collect(),
            response: route.response_headers.iter().map(Edit::new).collect(),
            hsts: route.hsts.map(|hsts| hsts.header_value().try_into().expect("the value is printable")),
        }
    }

    pub const fn is_empty(&self) -> bool {
        self.request.is_empty() && self.response.is_empty() && self.hsts.is_none()
    }

    pub fn apply_to_response(&self, headers: &mut HeaderMap, is_https: bool) {
        for Edit { name, value } in &self.response {
            match value {
                // Replacing these would end the task's sessions, or let a cache mix up its users.
                Some(value) if name == SET_COOKIE || name == VARY => _ = headers.append(name, value.clone()),
                Some(value) => _ = headers.insert(name, value.clone()),
                None => _ = headers.remove(name),
            }
        }

        // RFC 6797, section 7.2, forbids the header in plain HTTP.
        if is_https && let Some(hsts) = &self.hsts {
            headers.insert(STRICT_TRANSPORT_SECURITY, hsts.clone());
        }
    }
}

impl Edit {
    fn new(edit: &HeaderEdit) -> Self {
        Self {
            name: edit.name.parse().expect("a route has only valid names"),
            value: edit.value.as_ref().map(|value| value.parse().expect("a route has only printable values")),
        }
    }
}

impl RequestChanges<'_> {
    /// Call this after `headers::rewrite`, so that the client's `Connection` header cannot undo it.
    pub fn apply(&self, head: &mut Parts) -> http::Result<()> {
        let edits = &self.edits.request;
        if edits.is_empty() && self.identity.is_empty() {
            return Ok(());
        }

        head.headers.extend(self.identity.clone());

        remove_if(&mut head.headers, |name| edits.iter().any(|edit| is_alias(name, edit.name.as_str())));
        head.headers.extend(edits.iter().filter_map(|edit| Some((edit.name.clone(), edit.value.clone()?))));

        if head.version == Version::HTTP_2
            && let Some(host) = head.headers.remove(HOST)
        {
            let mut uri = head.uri.clone().into_parts();
            uri.authority = Some(host.as_bytes().try_into()?);
            head.uri = Uri::from_parts(uri)?;
        }
        Ok(())
    }
}
